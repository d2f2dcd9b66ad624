// Package etcd is the adapter for etcd.
package etcd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"

	"github.com/paxbench/paxbench/bench/system"
)

// install builds the server in a temporary module. "go install" refuses it, because its go.mod has replace directives.
const install = `(cd "$(mktemp -d)" && go mod init etcd && go get go.etcd.io/etcd/server/v3@v3.7.4 && ` +
	`go build -o "$(go env GOPATH)/bin/etcd" go.etcd.io/etcd/server/v3)`

const (
	keepAlive        = 10 * time.Second // the shortest that gRPC allows
	keepAliveTimeout = 2 * time.Second
	// reconnectPause replaces gRPC's backoff, which starts at a second and grows, and would be measured as an outage.
	reconnectPause = 100 * time.Millisecond
)

// The indexes of a node's addresses.
const (
	clientPort = iota
	peerPort
)

// System implements system.System.
type System struct{}

func (System) Info() system.Info {
	return system.Info{Name: "etcd", Ports: 2, Options: []system.Option{
		{Name: "fsync", Default: "always", Server: true, Check: system.OneOf("always", "never"),
			Help: "always, or never for --unsafe-no-fsync"},
		{Name: "election-timeout", Default: "1s", Server: true, Check: system.CheckDuration,
			Help: "etcd's --election-timeout; the heartbeat interval is a tenth of it"},
		system.Routing,
	}}
}

func (System) Find() ([]string, error) {
	path, err := system.LookPath("etcd", install)
	return []string{path}, err
}

func (System) Command(c system.Cluster, n system.Node) (system.Command, error) {
	election := c.Duration("election-timeout").Milliseconds()
	if election < 10 || election > 50_000 {
		return system.Command{}, errors.New("--system-option election-timeout: etcd needs 10ms to 50s")
	}
	var members []string
	for i, addrs := range c.Nodes {
		members = append(members, fmt.Sprintf("node%d=http://%s", i+1, addrs[peerPort]))
	}
	clients, peers := "http://"+c.Nodes[n.Index][clientPort], "http://"+c.Nodes[n.Index][peerPort]
	var env []string
	if arch := os.Getenv("ETCD_UNSUPPORTED_ARCH"); arch != "" { // some builds do not start without it
		env = []string{"ETCD_UNSUPPORTED_ARCH=" + arch}
	}
	return system.Command{CleanEnv: true, Env: env, Args: []string{n.Files[0],
		fmt.Sprintf("--name=node%d", n.Index+1), "--data-dir=" + n.DataDir,
		"--listen-client-urls=" + clients, "--advertise-client-urls=" + clients,
		"--listen-peer-urls=" + peers, "--initial-advertise-peer-urls=" + peers,
		"--initial-cluster=" + strings.Join(members, ","), "--initial-cluster-token=" + c.Namespace,
		fmt.Sprint("--election-timeout=", election), fmt.Sprint("--heartbeat-interval=", election/10),
		fmt.Sprint("--unsafe-no-fsync=", c.Options["fsync"] == "never"),
		// Without compaction, a long run would fill the quota with old revisions.
		"--quota-backend-bytes=8589934592", "--auto-compaction-retention=1m",
		// A saturated node would otherwise log every request as slow.
		"--log-level=error",
	}}, nil
}

func connect(addrs []string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{
		Endpoints: addrs, Logger: zap.NewNop(), DialKeepAliveTime: keepAlive, DialKeepAliveTimeout: keepAliveTimeout,
		DialOptions: []grpc.DialOption{grpc.WithNoProxy(), grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: reconnectPause, Multiplier: 1, MaxDelay: reconnectPause},
			MinConnectTimeout: time.Second,
		})},
	})
}

// status asks any of the given nodes. Unlike clientv3.Client.Status, it fails at once if they are all down.
func status(ctx context.Context, addrs []string) (*etcdserverpb.StatusResponse, error) {
	conn, err := connect(addrs)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return etcdserverpb.NewMaintenanceClient(conn.ActiveConnection()).Status(ctx, &etcdserverpb.StatusRequest{})
}

func (System) Prepare(ctx context.Context, c system.Cluster) (system.Description, error) {
	s, err := status(ctx, c.Addrs(0))
	if err != nil {
		return system.Description{}, err
	}
	if s.Leader == 0 {
		return system.Description{}, rpctypes.ErrNoLeader
	}
	if err := checkSpace(s); err != nil && c.Running {
		return system.Description{}, err
	}
	d := system.Description{Version: s.Version, Linearizable: true}
	if !c.Running {
		sync := "sync: never (--unsafe-no-fsync)"
		if d.Durable = c.Options["fsync"] == "always"; d.Durable {
			sync = "sync: before every acknowledgement"
		}
		election := c.Duration("election-timeout")
		d.Settings = []string{sync, fmt.Sprintf("election timeout: %s, heartbeat %s", election, election/10),
			"storage: quota 8 GiB, compaction every minute"}
	}
	reads := "reads: linearizable"
	if c.StaleReads {
		reads = "reads: serializable"
	}
	nodes := "round-robin over all nodes"
	if c.ToLeader() {
		nodes = "the leader, or all nodes while it is disconnected"
	}
	d.Settings = append(d.Settings, reads, fmt.Sprintf("client: %s, keep-alive %s + %s, reconnect pause %s", nodes,
		keepAlive, keepAliveTimeout, reconnectPause))
	return d, nil
}

func (System) Status(ctx context.Context, c system.Cluster, index int) (system.Status, error) {
	s, err := status(ctx, c.Addrs(index)[:1])
	if err != nil {
		return system.Status{}, err
	}
	return system.Status{Leader: s.Leader == s.Header.MemberId, Applied: s.RaftAppliedIndex}, nil
}

func prefix(c system.Cluster) string { return "/" + c.Namespace + "/" }

func (System) Remove(ctx context.Context, c system.Cluster) error {
	conn, err := connect(c.Addrs(0))
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.Delete(ctx, prefix(c), clientv3.WithPrefix())
	return err
}

func (System) Dial(ctx context.Context, c system.Cluster, first int) (system.Client, error) {
	conn, err := connect(c.Addrs(first))
	if err != nil {
		return nil, err
	}
	cl := &client{all: conn, first: conn, prefix: prefix(c), guarded: c.Running}
	if c.ToLeader() {
		if cl.first, err = connect(c.Addrs(first)[:1]); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
	}
	// gRPC connects on first use.
	if _, err := cl.first.Get(ctx, cl.prefix+"probe", clientv3.WithSerializable()); err != nil {
		return nil, errors.Join(err, cl.Close())
	}
	return cl, nil
}

type client struct {
	all     *clientv3.Client // uses all nodes in turn
	first   *clientv3.Client // uses only the leader; it is the same as all with stock routing
	prefix  string
	guarded bool // see admit
}

// conn returns the connection for a request. Without its leader, the client behaves like the stock client.
func (c *client) conn() *clientv3.Client {
	switch leader := c.first.ActiveConnection(); leader.GetState() {
	case connectivity.Ready:
		return c.first
	case connectivity.Idle:
		leader.Connect()
	}
	return c.all
}

// Every write adds a revision to the database, and a cluster that exceeds its quota refuses the writes of all its users
// until an operator steps in. The load therefore stops writing to a running cluster well before that.
const (
	quotaDefault = 2 << 30 // for servers before 3.6, which do not report their quota
	spaceShare   = 0.7
	checkEvery   = 2 << 20 // bytes written
	revisionSize = 256     // a generous estimate of a revision's size without its value
)

// space is shared by all clients of the process.
var space struct {
	written atomic.Int64
	full    atomic.Pointer[error]
}

func checkSpace(s *etcdserverpb.StatusResponse) error {
	if quota := cmp.Or(max(s.DbSizeQuota, 0), quotaDefault); float64(s.DbSize) > spaceShare*float64(quota) {
		return fmt.Errorf("the database exceeds %.0f%% of its quota of %d MiB; run etcdctl compact and etcdctl defrag",
			100*spaceShare, quota>>20)
	}
	return nil
}

// admit returns an error if the database is too full for a write of the given size.
func (c *client) admit(ctx context.Context, size int64) error {
	if total := space.written.Add(size); total/checkEvery != (total-size)/checkEvery && space.full.Load() == nil {
		s, err := etcdserverpb.NewMaintenanceClient(c.all.ActiveConnection()).Status(ctx, &etcdserverpb.StatusRequest{})
		if err != nil {
			return err
		}
		if err := checkSpace(s); err != nil {
			space.full.Store(&err)
		}
	}
	if err := space.full.Load(); err != nil {
		return *err
	}
	return nil
}

// Put relies on the library, which repeats a write only if it was never sent. WithRequireLeader makes a node without
// a leader refuse the request instead of holding it.
func (c *client) Put(ctx context.Context, key string, value []byte) error {
	if c.guarded {
		if err := c.admit(ctx, int64(len(value))+revisionSize); err != nil {
			return system.NotExecuted(err)
		}
	}
	_, err := c.conn().Put(clientv3.WithRequireLeader(ctx), c.prefix+key, string(value))
	switch err {
	case rpctypes.ErrNoLeader, rpctypes.ErrTooManyRequests, rpctypes.ErrRequestTooLarge:
		return system.NotExecuted(err) // the node returns these before it proposes
	}
	return err
}

func (c *client) Get(ctx context.Context, key string, stale bool) ([]byte, error) {
	var options []clientv3.OpOption
	if stale {
		options = append(options, clientv3.WithSerializable())
	} else {
		ctx = clientv3.WithRequireLeader(ctx)
	}
	r, err := c.conn().Get(ctx, c.prefix+key, options...)
	if err != nil || len(r.Kvs) == 0 {
		return nil, err
	}
	return r.Kvs[0].Value, nil
}

func (c *client) Close() error {
	if c.first != c.all {
		defer c.first.Close()
	}
	return c.all.Close()
}
