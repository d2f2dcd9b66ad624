package etcd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/paxbench/paxbench/bench/system"
	"github.com/paxbench/paxbench/bench/systems/internal/login"
	"github.com/paxbench/paxbench/internal/units"
)

// Every write adds a revision to the database, and a cluster that exceeds its quota refuses the writes of all its users
// until an operator steps in. The load therefore stops writing to a running cluster well before that.
const (
	spaceShare = 0.7
	// stopShare is where the load stops for good. The last bytes below spaceShare would be admitted ever more slowly.
	stopShare = 0.65
	// settleTime is how long an acknowledged write may be missing from the size of the database. By default, etcd
	// commits to the file every 100 ms.
	settleTime = 500 * time.Millisecond
	// unlimited is the quota that the load keeps to if the cluster's is turned off. It is etcd's default.
	unlimited = 2 << 30
)

// cost returns a generous estimate of the space that a write takes, in pages that are half full.
func cost(key string, value []byte) int64 { return 2 * int64(len(key)+len(value)+128) }

// tombstoneOverhead is the space, besides the key, that the removal of a key takes.
const tombstoneOverhead = 56

// guard admits the writes of one process. It charges each write when it is sent, and forgets it only once the size of
// the database must include it. A write with an unknown outcome may land at any time, so it is never forgotten.
type guard struct {
	cluster system.Cluster
	nodes   []*clientv3.Client // one for each target, because each node has a file and a quota of its own
	quota   int64              // the smallest quota
	stop    context.CancelFunc
	users   int // guarded by guards

	sizes   []int64 // of each node's database at the last check; only check uses it
	settled int64   // the argument of the last check

	mu      sync.Mutex
	charged int64         // the cost of all admitted writes
	ended   int64         // the cost of those whose outcome is known
	room    int64         // this process's share of the free space, at the last check
	limit   int64         // charged must not exceed it
	checked chan struct{} // closed by the next check
	// The clean-up adds a tombstone for each key. Any write may have been to a new key, until there are Cluster.Keys.
	keys       int
	tombstones int64
}

// guards holds the guard that this process's clients share, for each namespace.
var guards struct {
	sync.Mutex
	open map[string]*guard
}

// openGuard returns the guard for c. It fails if the cluster's quota is unknown.
func openGuard(ctx context.Context, c system.Cluster) (*guard, error) {
	guards.Lock()
	defer guards.Unlock()
	key := fmt.Sprint(c.Namespace, c.Nodes)
	g := guards.open[key]
	if g == nil {
		g = &guard{cluster: c, quota: math.MaxInt64, checked: make(chan struct{})}
		if err := g.start(ctx); err != nil {
			g.disconnect()
			return nil, err
		}
		if guards.open == nil {
			guards.open = map[string]*guard{}
		}
		guards.open[key] = g
	}
	g.users++
	return g, nil
}

func (g *guard) release() {
	guards.Lock()
	defer guards.Unlock()
	if g.users--; g.users == 0 {
		delete(guards.open, fmt.Sprint(g.cluster.Namespace, g.cluster.Nodes))
		g.stop()
		g.disconnect()
	}
}

func (g *guard) disconnect() {
	for _, node := range g.nodes {
		node.Close()
	}
}

func (g *guard) start(ctx context.Context) error {
	for _, addr := range g.cluster.Addrs(0) {
		node, err := connect(ctx, g.cluster, addr)
		if err != nil {
			return err
		}
		g.nodes = append(g.nodes, node)
		quota, err := quotaOf(ctx, g.cluster, node)
		if err != nil {
			return err
		}
		g.quota = min(g.quota, quota)
	}
	if err := g.check(ctx, 0); err != nil {
		return err
	}
	ctx, g.stop = context.WithCancel(context.Background())
	go func() {
		for ctx.Err() == nil {
			g.mu.Lock()
			ended := g.ended
			g.mu.Unlock()
			time.Sleep(settleTime)
			_ = g.check(ctx, ended) // without an answer, the limit stays
		}
	}()
	return nil
}

// quotaOf returns a node's quota. Before 3.6 a node reports it only among its metrics, which may be on another port.
func quotaOf(ctx context.Context, c system.Cluster, node *clientv3.Client) (int64, error) {
	s, err := statusOf(ctx, node)
	if err != nil {
		return 0, err
	}
	quota := s.DbSizeQuota
	if quota == 0 {
		quota = quotaMetric(ctx, c, node.Endpoints()[0])
	}
	if given, _ := units.ParseBytes(c.Options["quota"]); given > 0 && (quota <= 0 || given < quota) {
		quota = given
	}
	if quota == 0 {
		return 0, system.Refusef("etcd %s does not report its quota, which the load must stay under; give the nodes' "+
			"--quota-backend-bytes with --system-option quota=SIZE (etcd's default is 2GiB)", s.Version)
	} else if quota < 0 {
		quota = unlimited
	}
	return quota, nil
}

// quotaMetric returns the quota in a node's metrics, or 0 if it cannot read them.
func quotaMetric(ctx context.Context, c system.Cluster, addr string) int64 {
	config, _ := login.Config(c) // connect has checked it
	url := "http://" + addr + "/metrics"
	if config != nil {
		url = "https://" + addr + "/metrics"
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0
	}
	response, err := (&http.Transport{TLSClientConfig: config, DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return 0
	}
	defer response.Body.Close()
	for lines := bufio.NewScanner(response.Body); lines.Scan(); {
		if text, ok := strings.CutPrefix(lines.Text(), "etcd_server_quota_backend_bytes "); ok {
			quota, _ := strconv.ParseFloat(text, 64)
			return int64(quota)
		}
	}
	return 0
}

// check sets the limit from the largest database. settled is the cost of the writes that its size includes.
func (g *guard) check(ctx context.Context, settled int64) error {
	if g.sizes == nil {
		g.sizes = make([]int64, len(g.nodes))
	}
	var errs []error
	for i, node := range g.nodes {
		asking, cancel := context.WithTimeout(ctx, 2*time.Second)
		s, err := statusOf(asking, node)
		if cancel(); err == nil {
			g.sizes[i] = s.DbSize
		} else { // a silent node may be the fullest, and it gets every write
			g.sizes[i] += (settled - g.settled) * int64(max(g.cluster.Generators, 1))
			errs = append(errs, err)
		}
	}
	if g.settled = settled; len(errs) == len(g.nodes) {
		return errors.Join(errs...)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	size := slices.Max(g.sizes) + g.tombstones
	g.room = (int64(spaceShare*float64(g.quota)) - size) / int64(max(g.cluster.Generators, 1))
	if float64(size) > stopShare*float64(g.quota) {
		g.room = 0
	}
	g.limit = settled + g.room
	close(g.checked)
	g.checked = make(chan struct{})
	return nil
}

// admit charges a write. If only unsettled writes stand in its way, it waits for them.
func (g *guard) admit(ctx context.Context, key string, cost int64) error {
	for {
		g.mu.Lock()
		fits, full, checked := g.charged+2*cost <= g.limit, 2*cost > g.room, g.checked // the file grows in larger steps
		if fits {
			g.charged += cost
			n := min(max(g.cluster.Generators, 1), g.cluster.Keys-g.keys) // the other processes write as much
			g.keys, g.tombstones = g.keys+n, g.tombstones+int64(n*(len(key)+tombstoneOverhead))
		}
		g.mu.Unlock()
		if fits {
			return nil
		} else if full {
			return system.Refusef("the database is close to %.0f%% of its quota of %d MiB, or above; run etcdctl compact "+
				"and etcdctl defrag", 100*spaceShare, g.quota>>20)
		}
		select {
		case <-checked:
		case <-ctx.Done():
			return fmt.Errorf("earlier writes may have used up the load's share of the quota: %w", ctx.Err())
		}
	}
}

// end notes that the outcome of an admitted write is known.
func (g *guard) end(cost int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ended += cost
}
