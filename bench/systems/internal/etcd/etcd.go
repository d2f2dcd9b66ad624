// Package etcd is the adapter for etcd.
package etcd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"

	"github.com/paxbench/paxbench/bench/system"
	"github.com/paxbench/paxbench/bench/systems/internal/login"
)

// install builds the server in a temporary module. "go install" refuses it, because its go.mod has replace directives.
const install = `(cd "$(mktemp -d)" && go mod init etcd && go get go.etcd.io/etcd/server/v3@v3.7.5 && ` +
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
	return system.Info{Name: "etcd", Ports: 2, Advertises: true, Scans: true, Options: append([]system.Option{
		{Name: "fsync", Default: "always", Server: true, Check: system.OneOf("always", "never"),
			Help: "always, or never for --unsafe-no-fsync"},
		{Name: "election-timeout", Default: "1s", Server: true, Check: system.CheckDuration,
			Help: "etcd's --election-timeout; the heartbeat interval is a tenth of it"},
		system.Routing,
	}, login.Options(login.Prefix, system.Option{Name: "quota", Running: true, Check: login.CheckSize,
		Help: "the nodes' --quota-backend-bytes, if they do not report it"})...)}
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
	for i := range c.Nodes {
		members = append(members, fmt.Sprintf("node%d=http://%s", i+1, c.PeerAddr(i, peerPort)))
	}
	clients, peers := "http://"+c.Nodes[n.Index][clientPort], "http://"+c.Nodes[n.Index][peerPort]
	var env []string
	if arch := os.Getenv("ETCD_UNSUPPORTED_ARCH"); arch != "" { // some builds do not start without it
		env = []string{"ETCD_UNSUPPORTED_ARCH=" + arch}
	}
	return system.Command{CleanEnv: true, Env: env, Args: []string{n.Files[0],
		fmt.Sprintf("--name=node%d", n.Index+1), "--data-dir=" + n.DataDir,
		"--listen-client-urls=" + clients, "--advertise-client-urls=" + clients,
		"--listen-peer-urls=" + peers, "--initial-advertise-peer-urls=http://" + c.PeerAddr(n.Index, peerPort),
		"--initial-cluster=" + strings.Join(members, ","), "--initial-cluster-token=" + c.Namespace,
		fmt.Sprint("--election-timeout=", election), fmt.Sprint("--heartbeat-interval=", election/10),
		fmt.Sprint("--unsafe-no-fsync=", c.Options["fsync"] == "never"),
		// Without compaction, a long run would fill the quota with old revisions.
		fmt.Sprint("--quota-backend-bytes=", quotaGiB(c)<<30), "--auto-compaction-retention=1m",
		// A saturated node would otherwise log every request as slow.
		"--log-level=error",
	}}, nil
}

// quotaGiB returns the quota of a new cluster: 8 GiB for the old revisions between two compactions, and room for a large
// store in pages that are half full. It is limited, because etcd maps as much address space.
func quotaGiB(c system.Cluster) int64 { return min(8+(2*c.Bytes)>>30, 100) }

func connect(ctx context.Context, c system.Cluster, addrs ...string) (*clientv3.Client, error) {
	secure, err := login.Config(c)
	if err != nil {
		return nil, err
	}
	config := clientv3.Config{
		Endpoints: addrs, Logger: zap.NewNop(), DialKeepAliveTime: keepAlive, DialKeepAliveTimeout: keepAliveTimeout,
		TLS: secure, Username: c.Options["user"], Password: c.Options["password"],
		DialOptions: []grpc.DialOption{grpc.WithNoProxy(), grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: reconnectPause, Multiplier: 1, MaxDelay: reconnectPause},
			MinConnectTimeout: time.Second,
		})},
	}
	if secure != nil && secure.ServerName != "" { // gRPC would otherwise replace the name with the address
		config.DialOptions = append(config.DialOptions, grpc.WithAuthority(secure.ServerName))
	}
	if deadline, ok := ctx.Deadline(); ok { // New logs in, and takes no context for that
		config.DialTimeout = max(time.Until(deadline), 1)
	}
	conn, err := clientv3.New(config)
	return conn, explain(c, err)
}

// explain adds the remedy to an error about the login.
func explain(c system.Cluster, err error) error {
	switch err := rpctypes.Error(err); err {
	case rpctypes.ErrUserEmpty, rpctypes.ErrAuthFailed:
		return login.Denied(c, err, "")
	case rpctypes.ErrPermissionDenied:
		return system.Refusef("%w; the user must be allowed to read the nodes' status, and to read and write under %s; "+
			"--system-option prefix=/PATH moves the keys", err, prefix(c))
	}
	return err
}

// statusOf asks any of a client's nodes. Unlike clientv3.Client.Status, it fails at once if they are all down.
func statusOf(ctx context.Context, conn *clientv3.Client) (*etcdserverpb.StatusResponse, error) {
	return etcdserverpb.NewMaintenanceClient(conn.ActiveConnection()).Status(ctx, &etcdserverpb.StatusRequest{})
}

func status(ctx context.Context, c system.Cluster, addrs ...string) (*etcdserverpb.StatusResponse, error) {
	conn, err := connect(ctx, c, addrs...)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	s, err := statusOf(ctx, conn)
	return s, explain(c, err)
}

func (System) Identify(ctx context.Context, c system.Cluster, index int) (string, error) {
	try, cancel := context.WithTimeout(ctx, login.TryLimit)
	defer cancel()
	s, err := status(try, c, c.Nodes[index][0])
	if err != nil {
		return "", login.Diagnose(ctx, c, c.Nodes[index][0], err)
	}
	return fmt.Sprintf("cluster ID %x", s.Header.ClusterId), nil
}

func (e System) Prepare(ctx context.Context, c system.Cluster) (system.Description, error) {
	s, err := status(ctx, c, c.Addrs(0)...)
	if err != nil {
		return system.Description{}, err
	}
	if s.Leader == 0 {
		return system.Description{}, rpctypes.ErrNoLeader
	}
	if c.Running { // one write shows that there is space, and that the user may write
		cl, err := e.Dial(ctx, c, 0)
		if err != nil {
			return system.Description{}, err
		}
		defer cl.Close()
		if err := cl.Put(ctx, "probe", nil); err != nil {
			return system.Description{}, explain(c, err)
		}
	}
	d := system.Description{Version: s.Version, Linearizable: true}
	if !c.Running {
		sync := "sync: never (--unsafe-no-fsync)"
		if d.Durable = c.Options["fsync"] == "always"; d.Durable {
			sync = "sync: before every acknowledgement"
		}
		election := c.Duration("election-timeout")
		d.Settings = []string{sync, fmt.Sprintf("election timeout: %s, heartbeat %s", election, election/10),
			fmt.Sprintf("storage: quota %d GiB, compaction every minute", quotaGiB(c))}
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
	s, err := status(ctx, c, c.Nodes[index][0])
	if err != nil {
		return system.Status{}, err
	}
	return system.Status{Leader: s.Leader == s.Header.MemberId, Applied: s.RaftAppliedIndex}, nil
}

func prefix(c system.Cluster) string { return login.Root(c) + "/" }

func (System) Remove(ctx context.Context, c system.Cluster) error {
	conn, err := connect(ctx, c, c.Addrs(0)...)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.Delete(ctx, prefix(c), clientv3.WithPrefix())
	return err
}

func (System) Dial(ctx context.Context, c system.Cluster, first int) (system.Client, error) {
	conn, err := connect(ctx, c, c.Addrs(first)...)
	if err != nil {
		return nil, err
	}
	cl := &client{all: conn, first: conn, prefix: prefix(c)}
	if c.ToLeader() {
		if cl.first, err = connect(ctx, c, c.Nodes[first][0]); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
	}
	// gRPC connects on first use.
	if _, err = cl.first.Get(ctx, cl.prefix+"probe", clientv3.WithSerializable()); err == nil && c.Running {
		cl.guard, err = openGuard(ctx, c)
	}
	if err != nil {
		cl.Close()
		return nil, explain(c, err)
	}
	return cl, nil
}

type client struct {
	all    *clientv3.Client // uses all nodes in turn
	first  *clientv3.Client // uses only the leader; it is the same as all with stock routing
	prefix string
	guard  *guard // nil unless the cluster is running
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

// Put relies on the library, which repeats a write only if it was never sent. WithRequireLeader makes a node without
// a leader refuse the request instead of holding it.
func (c *client) Put(ctx context.Context, key string, value []byte) error {
	if c.guard == nil {
		return c.put(ctx, key, value)
	}
	cost := cost(c.prefix+key, value)
	if err := c.guard.admit(ctx, c.prefix+key, cost); err != nil {
		return system.NotExecuted(err)
	}
	err := c.put(ctx, key, value)
	if err == nil || errors.Is(err, system.ErrNotExecuted) {
		c.guard.end(cost)
	}
	return err
}

func (c *client) put(ctx context.Context, key string, value []byte) error {
	_, err := c.conn().Put(clientv3.WithRequireLeader(ctx), c.prefix+key, string(value))
	switch err {
	case rpctypes.ErrNoLeader, rpctypes.ErrTooManyRequests, rpctypes.ErrRequestTooLarge:
		return system.NotExecuted(err) // the node returns these before it proposes
	}
	return err
}

func (c *client) read(ctx context.Context, key string, stale bool, options ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	if stale {
		options = append(options, clientv3.WithSerializable())
	} else {
		ctx = clientv3.WithRequireLeader(ctx)
	}
	return c.conn().Get(ctx, c.prefix+key, options...)
}

func (c *client) Get(ctx context.Context, key string, stale bool) ([]byte, error) {
	r, err := c.read(ctx, key, stale)
	if err != nil || len(r.Kvs) == 0 {
		return nil, err
	}
	return r.Kvs[0].Value, nil
}

func (c *client) Scan(ctx context.Context, from string, limit int, stale bool, each func(key, value []byte)) error {
	return c.ScanRange(ctx, from, "\xff", limit, stale, each)
}

// ScanRange spares etcd from counting all later keys, which it does whatever the limit.
func (c *client) ScanRange(ctx context.Context, from, end string, limit int, stale bool, each func(key, value []byte)) error {
	r, err := c.read(ctx, from, stale, clientv3.WithRange(c.prefix+end), clientv3.WithLimit(int64(limit)))
	if err != nil {
		return err
	}
	for _, kv := range r.Kvs {
		each(kv.Key[len(c.prefix):], kv.Value)
	}
	return nil
}

func (c *client) Close() error {
	if c.guard != nil {
		c.guard.release()
	}
	if c.first != c.all {
		defer c.first.Close()
	}
	return c.all.Close()
}
