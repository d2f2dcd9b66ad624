package ops

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv/kvclient"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/faultdisk"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/internal/machine"
	"github.com/paxbench/paxbench/internal/offline"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/paxbench/paxbench/internal/ops/serve"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/wire"
)

// serveConfig holds the flags of the serve command.
type serveConfig struct {
	nodeconfig.NodeConfig
	peerDomain string
	start      string // "", "auto" or "alone"
	procs      int
	ready      string
	logFormat  string
	http       string
	kvHTTP     string
	kvHosts    []string
	kvQuota    int64
	kvCompact  bool
	pprof      string
	withParent bool
	withDisk   bool

	flags         serveFlags
	listenByPeers bool // --listen was not given, so listen was taken from --peers
}

// Values of --start.
const (
	startAuto  = "auto"
	startAlone = "alone"
)

func newServe(a *app) *cobra.Command {
	c := &serveConfig{ready: "text", logFormat: "text"}
	c.Settings = nodeconfig.DefaultSettings()
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run one node of a cluster",
		Long: `serve runs one node until it receives SIGTERM or SIGINT. It prints one line to standard output once it
is listening, and logs to standard error. SIGHUP does not stop the node: it reloads the files of --tls and logs the
result. The node also checks those files once a second.

EVERY START. Use the same command each time. A node that has data continues with it. A node with an empty directory
recovers from its peers, as with --rejoin. So does a node with a corrupt log, if enough intact peers answer. If there is no
cluster yet, the node waits, and is not ready: start all nodes in --peers, and run 'paxbench init' once. Remove --rejoin
and --accept-torn-tail once the node has started.

FOR TRIALS AND TESTS. These flags create a cluster without 'paxbench init', also after all nodes have lost their
directories. --start auto does so whenever all members are empty, and --start alone whenever the only member is. Once
that cluster has other nodes, add --join-via with the addresses of all voters. --bootstrap needs only a majority of empty
members, and is for the first start only. If that start is interrupted, run the same command again.

TORN LOG. If the last write in the log is incomplete, the node may have lost a vote, so it starts in recovery (status
shows it as "suspect"). It serves chosen values, but only votes again once it has heard from a majority of the cluster,
not counting itself: 2 other nodes in a cluster of 3, and 3 in a cluster of 4 or 5. A --quorum below a majority raises
that number. In a cluster of 2, the other node is enough. After a power loss it is also enough to hear from all
members, so no flag is needed. If one of them stays dead, status and the log say how to go on without it.

LOST DATA. A node that cannot use its data refuses to start, and prints its remedy. With --rejoin, it keeps an unusable
log as *.lost, and recovers as after a torn log. Use that flag too if you know that the directory is an older copy.
Recover one node at a time. These are the common remedies:
` + remedy.Help() + `
ADDING A NODE. Give a new node an ID that the cluster has never used, its own address in --listen, and any member's
address in --join-via. It takes the settings that it was not given from the cluster, and asks to be added. It votes once
it has caught up and every running voter reaches it. With --join instead, the node waits for 'paxbench
members add'. Where nodes can join, any member can keep --join-via for all starts, also after a lost disk or a restore.
List all nodes there, and give the first one --start alone too: it then bootstraps only if all the others answer that
they are empty.

MOVING A NODE. If a node comes back at a new address, update its own entry in --peers, and inform the others with
'paxbench members move'.`,
		Example: `  paxbench serve --node 1 --cluster-id 7 --data-dir data/1 \
    --peers 1=127.0.0.1:7001,2=127.0.0.1:7002,3=127.0.0.1:7003
  paxbench serve --node 1 --cluster-id 7 --data-dir /var/lib/paxbench \
    --tls certs/node-1 --peers 1=10.0.0.1:7001,2=10.0.0.2:7001,3=10.0.0.3:7001
  paxbench serve --node 4 --cluster-id 7 --data-dir data/4 --listen 127.0.0.1:7004 \
    --join-via 127.0.0.1:7001`,
		Args: cli.NoArgs,
	}
	cli.Common(cmd, "node cluster-id peers data-dir join-via listen tls http config")
	fs := cmd.Flags()
	cli.Add(fs, setting.In("Node", setting.Table{
		{Name: "node", Value: (*uint32)(&c.Node), Usage: "ID of this node, starting at 1"},
		{Name: "cluster-id", Value: setting.Parsed((*uint64)(&c.Cluster), cli.ParseClusterID), Kind: "id",
			Usage: "ID of the cluster, the same on all nodes"},
		{Name: "peers", Value: setting.Parsed(&c.Peers, admin.ParsePeers), Kind: "peers", List: true,
			Usage: "initial members: 1=host:port,2=host:port,...; includes this node. A joining node needs only its " +
				"own entry, which defaults to --listen"},
		{Name: "data-dir", Value: &c.Dir, Kind: setting.Dir,
			Usage: "directory for this node's log, snapshots and identity"},
		{Name: "listen", Value: &c.Listen,
			Usage: "address to listen on, as in 0.0.0.0:7001; defaults to this node's address in --peers"},
		{Name: "kv-http", Value: &c.kvHTTP,
			Usage: "address for the key-value store's HTTP API; as in 127.0.0.1:8001. With --tls it uses HTTPS and " +
				"requires client certificates"},
		{Name: "peer-addrs", Value: setting.Parsed(&c.PeerAddrs, admin.ParsePeers), Kind: "peers", List: true,
			Usage: "addresses at which this node reaches other nodes, if they differ from those that clients use; " +
				"same format as --peers, and overrides 'members move'"},
		{Name: "peer-domain", Value: &c.peerDomain,
			Usage: "full domain of the nodes, so that clients outside it can resolve them: with db.prod.svc, the host " +
				"a.db in --peers becomes a.db.prod.svc. Hosts that are not of the form NAME.db stay as they are"},
		{Name: "procs", Value: &c.procs, Range: setting.Between(0, machine.ProcsMax, "0 lets the Go runtime choose"),
			Usage: "GOMAXPROCS of this node; 0 means the GOMAXPROCS environment variable, or else all cores"},
		{Name: "shortage-warn-only", Value: &c.WarnOnly,
			Usage: "warn if this node is short of memory or disk space, but tell the cluster that it has room; it may run out"},
	}), setting.In("Starting and recovery", setting.Table{
		{Name: "start", Value: &c.start, Choices: []string{startAuto, startAlone},
			Usage: "for trials and tests: create a cluster without 'paxbench init'; auto does so whenever all " +
				"members are empty, and alone is for a single-node cluster"},
		{Name: "bootstrap", Value: &c.Bootstrap, Usage: "for trials and tests: create a cluster with a majority of empty members (first start only)"},
		{Name: "join", Value: &c.Join,
			Usage: "wait until 'paxbench members add' makes this node a member or a read replica; required on every " +
				"start if --peers lists other nodes"},
		{Name: "join-via", Value: setting.Parsed(&c.JoinVia, cli.ParseTargets), Kind: "addresses", List: true,
			Usage: "ask the cluster at these addresses to add this node; one member is enough. The node " +
				"takes settings that are not given from the cluster"},
		{Name: "join-as-replica", Value: &c.JoinAsReplica,
			Usage: "with --join-via, become a read replica instead of a voter"},
		{Name: "rejoin", Value: &c.Rejoin,
			Usage: "recover from a lost, corrupt or outdated log; the node does not vote until it has recovered from " +
				remedy.RecoveryQuorum},
		{Name: "rebuild-store", Value: &c.RebuildStore,
			Usage: "check the whole store, and replace a damaged or missing one with the state of another node"},
		{Name: "accept-torn-tail", Value: &c.AcceptTornTail,
			Usage: "discard a damaged or unfinished last write, or end a stuck recovery from it; use it for one start, and only " +
				"after a power loss, or acknowledged writes may be lost. A copied directory still asks its peers first, " +
				"and an empty one is refused"},
		{Name: "strict-torn-tail", Value: &c.StrictTornTail,
			Usage: "treat a last write that looks unfinished as damage, so that a power loss can need --accept-torn-tail"},
		{Name: "hold-upgrade", Value: &c.HoldUpgrade,
			Usage: "keep the cluster from raising its level, so that it can be rolled back after every node is upgraded"},
	}), setting.In("Security", setting.Table{
		{Name: "tls", Value: &c.TLS, Kind: setting.File,
			Usage: "require TLS, using this certificate; reads `PREFIX`.crt, PREFIX.key, and ca.crt from the same " +
				"directory ('paxbench cert' creates them). Only the cluster's own certificates are accepted"},
		{Name: "insecure", Value: &c.Insecure,
			Usage: "allow --listen, --kv-http and --pprof without TLS on addresses other than loopback; anyone who " +
				"reaches the node can then read, write and change the members"},
		{Name: "kv-http-hosts", Value: setting.Parsed(&c.kvHosts, parseHosts), Kind: "names", List: true,
			Usage: "without --tls, further host names, without wildcards, by which clients may call --kv-http; IP addresses, localhost " +
				"and the names in this node's other flags are always accepted"},
		{Name: "plain-too", Value: &c.PlainToo,
			Usage: "with --tls, also accept unencrypted connections; for migrating a running cluster to TLS"},
		{Name: "max-clients", Value: &c.ClientsMax,
			Range: setting.Between(0, 1<<24, "0 is the default"),
			Usage: "maximum number of client connections; 0 means 65536, or fewer if --memory-budget is below 1GiB. " +
				"The limit of open files (ulimit -n) also applies"},
		{Name: "max-clients-per-addr", Value: &c.ClientsPerAddrMax,
			Range: setting.Between(0, 1<<24, "0 sets no separate limit"),
			Usage: "maximum number of client connections from one IP address; 0 for no separate limit, which suits " +
				"clients behind NAT or a load balancer"},
	}), setting.In("Monitoring", setting.Table{
		{Name: "http", Value: &c.http,
			Usage: "address for /metrics, /healthz and /readyz; as in 0.0.0.0:7002. Metrics are in Prometheus " +
				"format, and there is no authentication"},
		{Name: "log-format", Value: &c.logFormat, Choices: []string{"text", "json"},
			Usage: "format of the log on standard error"},
		{Name: "ready", Value: &c.ready, Choices: []string{"text", "json"},
			Usage: "format of the line printed once the node is listening"},
		{Name: "pprof", Value: &c.pprof, Usage: "address for pprof profiles over HTTP; as in 127.0.0.1:6060"},
	}), setting.In("Key-value store", setting.Table{
		{Name: "kv-quota", Value: &c.kvQuota, Kind: setting.Size,
			Usage: "refuse writes that would take the key-value store beyond this size; 0 for no limit. The leader's " +
				"setting applies, but a node that joins without this flag keeps the cluster's quota"},
		{Name: "kv-auto-compact", Value: &c.kvCompact,
			Usage: "purge deleted keys from the key-value store, as 'kv compact' does. The leader's setting applies"},
	}), nodeconfig.Table(&c.Settings), setting.Table{
		{Name: "prefer", Value: (*uint32)(&c.Prefer), Section: setting.Cluster,
			Usage: "ID of the preferred leader, the same on all nodes; 0 for no preference"},
		{Name: "with-parent", Value: &c.withParent, Usage: "exit when standard input is closed"},
		{Name: "with-disk-control", Value: &c.withDisk,
			Usage: "read disk fault commands from standard input, and reply on standard output"},
	})
	cli.HideFlags(fs, "with-parent", "with-disk-control")
	a.ConfigFlags(cmd, func() error {
		c.SnapshotBytesGiven = fs.Changed("snapshot-bytes")
		c.flags = serveFlags{fs}
		return runNode(a, c)
	})
	return cmd
}

func (c *serveConfig) check() error {
	c.completeJoin()
	switch {
	case c.Node == 0:
		return cli.Usagef("serve needs --node: this node's ID, starting at 1")
	case c.Cluster == 0:
		return cli.Usagef("serve needs --cluster-id: a number that all nodes of the cluster share")
	case len(c.Peers) == 0 && c.Join:
		return cli.Usagef("a joining node needs --listen: the address at which the members reach it")
	case c.JoinAsReplica && len(c.JoinVia) == 0 && !engine.HasJoined(c.Dir):
		return cli.Usagef("--join-as-replica needs --join-via: the address of any member")
	case c.start == startAlone && c.Join && (len(c.JoinVia) == 0 || c.JoinAsReplica):
		return cli.Usagef("--start alone is for a single-node cluster, but this node joins one: leave it out")
	case len(c.Peers) == 0:
		return cli.Usagef("serve needs --peers: all nodes as 1=host:port,2=host:port,...")
	case c.Peers[c.Node] == "":
		return cli.Usagef("--node %d is not among --peers %s", c.Node, admin.FormatPeers(c.Peers))
	case c.Rejoin && (c.Bootstrap || c.AcceptTornTail):
		return cli.Usagef("--rejoin recovers a lost log, --bootstrap is for a first start, and --accept-torn-tail " +
			"asserts that no vote was lost: give only one, and remove any that is left from an earlier start")
	case c.start != "" && c.Bootstrap && !c.Join: // for a joining node, both mean the same on an empty directory
		return cli.Usagef("--start %s detects a first start automatically: leave out --bootstrap", c.start)
	case c.start == startAlone && len(c.Peers) > 1:
		return cli.Usagef("--start alone is for a single-node cluster, but --peers lists %d nodes: use --start auto, "+
			"which asks the other nodes", len(c.Peers))
	case c.Rejoin && len(c.Peers) == 1 && !c.Join:
		return cli.Usagef("--rejoin needs other members to recover from. If the cluster has grown, %s",
			remedy.Case{}.Text(remedy.JoinAgain))
	case c.Join:
		if err := c.checkJoin(); err != nil {
			return err
		}
	}
	switch {
	case c.PlainToo && c.TLS == "":
		return cli.Usagef("--plain-too requires --tls: without it, all connections are unencrypted")
	case c.withDisk && !c.withParent:
		return cli.Usagef("--with-disk-control requires --with-parent")
	case c.Dir == "":
		return cli.Usagef("serve needs --data-dir: a directory that only this node uses")
	}
	if err := c.checkSettings(); err != nil {
		return err
	}
	if err := admin.AddDomain(c.Peers, c.peerDomain); err != nil {
		return cli.Usagef("--peer-domain: %v", err)
	}
	if c.Listen == "" {
		c.Listen, c.listenByPeers = c.Peers[c.Node], true
	}
	for _, f := range []struct{ flag, addr string }{
		{"--listen", c.Listen}, {"--http", c.http}, {"--kv-http", c.kvHTTP}, {"--pprof", c.pprof},
	} {
		if err := admin.CheckAddr(f.addr); f.addr != "" && err != nil {
			return cli.Usagef("%s: %v", f.flag, err)
		}
	}
	return c.checkHTTPExposure()
}

// checkSettings checks the flags that depend on the engine's settings.
func (c *serveConfig) checkSettings() error {
	switch {
	case c.kvHTTP != "" && c.Settings.StateMachine != "kv":
		return cli.Usagef("--kv-http needs --sm kv")
	case c.kvHTTP != "" && slices.Contains(c.Settings.AuxiliaryNodes(), c.Node):
		return cli.Usagef("--kv-http: node %d is auxiliary and stores no keys; use the flag on the other nodes", c.Node)
	case c.kvQuota != 0 && c.Settings.StateMachine != "kv":
		return cli.Usagef("--kv-quota needs --sm kv")
	}
	if err := c.Settings.CheckStore(); err != nil {
		return cli.Usagef("%v", err)
	}
	if err := c.Settings.CheckMemory(); err != nil {
		return cli.Usagef("%v", err)
	}
	return nil
}

// completeJoin sets the flags that a joining node may leave out, so that the checks and the remedies see them.
func (c *serveConfig) completeJoin() {
	c.Join = c.Join || len(c.JoinVia) > 0 || len(c.Peers) <= 1 && !c.Bootstrap && engine.HasJoined(c.Dir)
	if c.Join && len(c.Peers) == 0 && c.Listen != "" {
		c.Peers = map[wire.NodeID]string{c.Node: c.Listen}
	}
}

// checkJoin rejects settings that are incompatible with --join.
func (c *serveConfig) checkJoin() error {
	switch {
	case c.Settings.Mode != "multi" || c.Settings.Learn != "one":
		return cli.Usagef("--join: in mode %s with --learn %s the members are fixed; the cluster has to run with "+
			"--mode multi --learn one", c.Settings.Mode, c.Settings.Learn)
	case len(c.Settings.AuxiliaryNodes()) > 0:
		return cli.Usagef("--join: in a cluster with --auxiliary nodes the members are fixed")
	}
	return nil
}

func runNode(a *app, c *serveConfig) error {
	if err := c.check(); err != nil {
		return err
	}
	c.kvHosts = append(c.kvHosts, c.ownHosts()...)
	// never block on standard error, which may be a full pipe
	logger := engine.PatientLogger(newLogger(a.Err, c.logFormat))
	slog.SetDefault(logger)
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	defer signal.Stop(signals)
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // the log's reader may exit, which must not end the node
	a.Begin()
	if c.procs > 0 {
		runtime.GOMAXPROCS(c.procs)
	}
	c.Bootstrap, c.Unattended = c.Bootstrap && c.start == "" || c.start == startAlone, c.start != ""
	if c.withDisk {
		c.Disk = faultdisk.New()
	}
	orphaned := c.watchParent(a, logger)
	start, err := serve.Begin(c.NodeConfig, c.start == startAlone, c.flags, logger.With("node", c.Node))
	if err != nil {
		return c.explainOpen(err)
	}
	p := &serveProcess{out: a.Out, logger: logger, start: start, signals: signals, hangups: hangups, orphaned: orphaned}
	if err := p.run(c); err != errReopen {
		return err
	}
	p.out = io.Discard // the addresses stay the same
	return p.run(c)
}

// serveProcess is the part of the serve command that outlives an open node.
type serveProcess struct {
	out      io.Writer
	logger   *slog.Logger
	start    *serve.Start
	signals  chan os.Signal
	hangups  chan os.Signal
	orphaned <-chan struct{}
}

// errReopen means that the node was closed because it has learned the cluster's settings.
var errReopen = errors.New("the node must be opened again")

// run opens the node and its HTTP servers, and returns when they have stopped.
func (p *serveProcess) run(c *serveConfig) error {
	logger := p.logger
	signals := p.signals
	if err := c.checkSettings(); err != nil { // some may be inherited
		return err
	}
	config := c.NodeConfig
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	nodeconfig.TrackMemory(ctx, &config.Settings, logger.With("node", c.Node))
	var m *serve.Monitor
	if c.http != "" {
		var err error
		if m, err = serve.StartMonitor(c.http, c.Cluster, c.Node); err != nil {
			return err
		}
		defer m.Close()
	}
	if c.RebuildStore { // a rebuild may take long, and is safe to interrupt
		signal.Stop(signals)
	}
	node, err := p.start.Open(config, c.withParent, logger)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	if err != nil {
		return c.explainOpen(err)
	}
	if c.Rejoin {
		logger.Warn(remedy.RejoinWarning, "node", c.Node)
	} else if c.AcceptTornTail {
		logger.Warn(remedy.AcceptTornWarning, "node", c.Node)
	}
	c.warnOfLoopback(node.Addr(), logger)
	if !c.withParent { // a benchmark that starts nodes checks the machine itself
		warnOfMachine(c, logger)
	}
	ready := admin.Ready{Ready: true, Node: uint32(c.Node), Addr: node.Addr().String(), PID: os.Getpid()}
	if m != nil {
		m.Attach(node)
		ready.HTTP = m.Addr
	}
	stopKV := func() {}
	if c.kvHTTP != "" {
		own, err := cli.LoadTLS(c.TLS)
		if err == nil {
			stopKV, ready.KVHTTP, err = serve.ServeKV(c.kvHTTP, c.kvHosts, node, own, m, logger)
		}
		if err != nil {
			return errors.Join(err, node.Close())
		}
		defer stopKV()
	}
	if c.Settings.StateMachine == "kv" {
		policy := kvclient.Policy{Quota: uint64(c.kvQuota), Compact: c.kvCompact}
		*hidden.In(&policy) = p.start.KeepsQuota()
		go kvclient.Maintain(ctx, node, policy)
	}
	if c.pprof != "" {
		stop, addr, err := serve.ServePprof(c.pprof)
		if err != nil {
			return errors.Join(err, node.Close())
		}
		defer stop()
		ready.Pprof = addr
	}
	if err := printReady(p.out, c.ready, ready); err != nil {
		return errors.Join(err, node.Close())
	}
	go reloadOn(ctx, p.hangups, node, c.TLS, logger.With("node", c.Node))
	answered := make(chan error, 1)
	go func() {
		if reopen, err := p.start.Await(ctx, ready.Addr); reopen || err != nil {
			answered <- err
		}
	}()
	failed := make(chan error, 1)
	go func() { failed <- node.Wait() }()
	select {
	case sig := <-signals:
		logger.Info("stopping", "node", c.Node, "signal", sig.String())
	case err := <-answered:
		c.http = ready.HTTP // keep the ports that the system has chosen
		c.kvHTTP = ready.KVHTTP
		c.pprof = ready.Pprof
		stopKV()
		return cmp.Or(err, node.Close(), errReopen)
	case <-p.orphaned:
		logger.Info("stopping: the parent is gone", "node", c.Node)
	case err := <-failed:
		closed := fmt.Errorf("node %d failed: %w", c.Node, node.Close()) // Close returns err too
		if offline.Cause(err) == remedy.StoreDamaged {
			return remedy.For(remedy.Case{Cause: remedy.StoreFailed}).Wrap(closed)
		}
		return closed
	}
	stopKV()
	return node.Close()
}

// watchParent returns a channel that is closed when the parent process closes standard input. If d is not nil, it also
// executes the disk fault commands that the parent sends. Without --with-parent the channel is never closed.
func (c *serveConfig) watchParent(a *app, logger *slog.Logger) <-chan struct{} {
	orphaned := make(chan struct{})
	if !c.withParent {
		return orphaned
	}
	go func() {
		defer close(orphaned)
		if c.Disk != nil {
			if err := c.Disk.Serve(a.In, a.Out); err != nil {
				logger.Error("reading disk fault commands failed", "node", c.Node, "err", err)
			}
		}
		io.Copy(io.Discard, a.In)
	}()
	return orphaned
}

func newLogger(w io.Writer, format string) *slog.Logger {
	if format == "json" {
		return slog.New(slog.NewJSONHandler(cli.JSONWriter{W: w}, nil))
	}
	return slog.New(slog.NewTextHandler(w, nil))
}

func printReady(w io.Writer, format string, r admin.Ready) error {
	if format == "json" {
		return json.NewEncoder(w).Encode(r)
	}
	_, err := fmt.Fprintf(w, "ready: node %d listens on %s, process %d\n", r.Node, r.Addr, r.PID)
	return err
}
