// Package nodeconfig turns the settings of `paxbench serve` into a running node of the built-in state machines.
package nodeconfig

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/diskkv"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/faultdisk"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// minGroupLogBytes is the minimum log budget of a group. A smaller one would cause too many snapshots, each of which
// costs a file and two syncs.
const minGroupLogBytes = 256 << 10

// share returns one group's share of a node-wide log budget.
func (s *Settings) share(total int64) int64 {
	if s.Groups < 2 {
		return total
	}
	return max(total/int64(s.Groups), min(total, minGroupLogBytes))
}

// NodeConfig is the configuration of one node. It corresponds to the flags of `paxbench serve`.
type NodeConfig struct {
	Node    wire.NodeID
	Cluster wire.ClusterID
	Listen  string
	// Peers lists all members, including this node. For a joining node, it lists the node itself and the nodes that may
	// contact it.
	Peers     map[wire.NodeID]string
	PeerAddrs map[wire.NodeID]string // addresses for dialing peers, if they differ from Peers
	Dir       string
	Bootstrap bool // initialize an empty data directory

	AcceptTornTail bool            // see engine.Config
	StrictTornTail bool            // see engine.Config
	HoldUpgrade    bool            // see engine.Config
	WarnOnly       bool            // see engine.Config.ShortageWarnOnly
	Rejoin         bool            // see engine.Config
	RebuildStore   bool            // see engine.Config
	Join           bool            // see engine.Config
	JoinVia        []string        // see engine.Config
	JoinAsReplica  bool            // see engine.Config
	Unattended     bool            // see engine.Config
	Prefer         wire.NodeID     // see engine.Config
	TLS            string          // path prefix of the node's certificate files (see certs.Beside), or "" for no TLS
	PlainToo       bool            // see engine.Config
	Insecure       bool            // see engine.Config
	Disk           *faultdisk.Disk // optional fault layer between the node and its files
	Settings       Settings

	ClientsMax, ClientsPerAddrMax int // see engine.Config

	// SnapshotBytesGiven makes Settings.SnapshotBytes an explicit limit even if it equals the default.
	SnapshotBytesGiven bool
}

// Protocols and Backoffs list the valid values of Settings.Mode and Settings.Backoff.
var (
	Protocols = []string{paxos.ModeMulti.String(), paxos.ModeBasic.String(), paxos.ModeFast.String()}
	Backoffs  = []string{paxos.BackoffRandom.String(), paxos.BackoffNone.String(), paxos.BackoffDistinguished.String()}
)

// These functions validate the string fields of Settings. Each returns its input unchanged.
var (
	ParseLearn     = checked(paxos.ParseLearn)
	ParseQuorums   = checked(paxos.ParseQuorums)
	ParseAuxiliary = checked(paxos.ParseAuxiliary)
	ParseFsync     = checked(wal.ParsePolicy)
)

func checked[T any](parse func(string) (T, error)) func(string) (string, error) {
	return func(text string) (string, error) {
		_, err := parse(text)
		return text, err
	}
}

// protocol parses the protocol settings into c. An empty setting keeps the default.
func (s *Settings) protocol(c *engine.Config) (err error) {
	var errs [5]error
	if s.Mode != "" {
		c.Mode, errs[0] = paxos.ParseMode(s.Mode)
	}
	if s.Backoff != "" {
		c.Backoff, errs[1] = paxos.ParseBackoff(s.Backoff)
	}
	if s.Learn != "" {
		c.Learn, errs[2] = paxos.ParseLearn(s.Learn)
	}
	if s.Quorums != "" {
		c.Quorums, errs[3] = paxos.ParseQuorums(s.Quorums)
	}
	if s.Auxiliary != "" {
		c.Auxiliary, errs[4] = paxos.ParseAuxiliary(s.Auxiliary)
	}
	return errors.Join(errs[:]...)
}

// AuxiliaryNodes returns the node IDs in Auxiliary, or nil if it cannot be parsed.
func (s *Settings) AuxiliaryNodes() []wire.NodeID {
	nodes, _ := paxos.ParseAuxiliary(s.Auxiliary)
	return nodes
}

// CheckAuxiliary validates the auxiliary nodes for a cluster whose node IDs are 1 to nodes.
func (s *Settings) CheckAuxiliary(nodes int) error {
	var c engine.Config
	if err := s.protocol(&c); err != nil {
		return err
	}
	pc := paxos.Config{Mode: c.Mode, Learn: c.Learn, Quorums: c.Quorums, Auxiliary: c.Auxiliary, Lease: int64(s.Lease)}
	for i := range nodes {
		pc.Nodes = append(pc.Nodes, wire.NodeID(i+1))
	}
	return pc.CheckAuxiliary()
}

// Check validates the protocol settings for a cluster of the given size.
func (s *Settings) Check(nodes int) error {
	var c engine.Config
	if err := s.protocol(&c); err != nil {
		return err
	}
	return c.Quorums.CheckIn(c.Mode, nodes)
}

// Args returns the `paxbench serve` flags that are equivalent to c.
func (c NodeConfig) Args() []string {
	args := []string{
		"--node", strconv.FormatUint(uint64(c.Node), 10),
		"--cluster-id", strconv.FormatUint(uint64(c.Cluster), 10),
		"--listen", c.Listen,
		"--peers", admin.FormatPeers(c.Peers),
		"--data-dir", c.Dir,
	}
	switch {
	case c.Unattended && c.Bootstrap:
		args = append(args, "--start", "alone")
	case c.Unattended:
		args = append(args, "--start", "auto")
	case c.Bootstrap:
		args = append(args, "--bootstrap")
	}
	if c.Join {
		args = append(args, "--join")
	}
	if len(c.JoinVia) > 0 {
		args = append(args, "--join-via", strings.Join(c.JoinVia, ","))
	}
	if c.JoinAsReplica {
		args = append(args, "--join-as-replica")
	}
	if c.PlainToo {
		args = append(args, "--plain-too")
	}
	if c.Insecure {
		args = append(args, "--insecure")
	}
	add := func(name, value string, zero bool) {
		if !zero {
			args = append(args, "--"+name, value)
		}
	}
	add("prefer", fmt.Sprint(c.Prefer), c.Prefer == 0)
	add("tls", c.TLS, c.TLS == "")
	add("peer-addrs", admin.FormatPeers(c.PeerAddrs), len(c.PeerAddrs) == 0)
	add("max-clients", strconv.Itoa(c.ClientsMax), c.ClientsMax == 0)
	add("max-clients-per-addr", strconv.Itoa(c.ClientsPerAddrMax), c.ClientsPerAddrMax == 0)
	for _, s := range Table(&c.Settings) {
		if on, ok := s.Value.(*bool); ok && *on { // such a flag takes no separate value
			args = append(args, "--"+s.Name)
			continue
		}
		value := fmt.Sprint(s.Variable())
		add(s.Name, value, s.Variable().IsZero() || value == fmt.Sprint(s.Default) ||
			s.Name == "snapshot-bytes" && c.stretchLog())
	}
	return args
}

// stretchLog reports whether the snapshot interval follows the state's size, because the user has not limited it.
func (c NodeConfig) stretchLog() bool {
	return !c.SnapshotBytesGiven && c.Settings.SnapshotBytes == DefaultSettings().SnapshotBytes
}

// Open starts a benchmark's replica in this process.
func (c NodeConfig) Open(logger *slog.Logger) (*engine.Node, error) {
	return Serve(c, adminapi.Command{Benchmark: true}, logger)
}

// Serve is like NodeConfig.Open, for a node whose reports include those of the serve command.
func Serve(c NodeConfig, command adminapi.Command, logger *slog.Logger) (*engine.Node, error) {
	machine, err := c.Settings.stateMachine()
	if err != nil {
		return nil, err
	}
	return Open(c, logger, func(config *engine.Config) {
		config.NewStateMachine = machine
		*hidden.In(config) = command
	})
}

// Open starts the replica in this process, after configure has completed its configuration.
func Open(c NodeConfig, logger *slog.Logger, configure func(*engine.Config)) (*engine.Node, error) {
	policy, err := wal.ParsePolicy(c.Settings.Fsync)
	if err != nil {
		return nil, err
	}
	config := engine.Config{
		Node: c.Node, Cluster: c.Cluster, Members: c.Peers, PeerAddrs: c.PeerAddrs, Listen: c.Listen, Dir: c.Dir,
		Bootstrap: c.Bootstrap, AcceptTornTail: c.AcceptTornTail, Rejoin: c.Rejoin, Join: c.Join,
		StrictTornTail: c.StrictTornTail, HoldUpgrade: c.HoldUpgrade, JoinVia: c.JoinVia, JoinAsReplica: c.JoinAsReplica,
		Unattended: c.Unattended, Prefer: c.Prefer, ClientsMax: c.ClientsMax, ClientsPerAddrMax: c.ClientsPerAddrMax,
		StateMachineName: cmp.Or(c.Settings.StateMachine, "kv"), RebuildStore: c.RebuildStore,
		Fsync: policy, Window: c.Settings.Window, BatchBytes: c.Settings.BatchBytes,
		BatchDelay: c.Settings.BatchDelay, Compress: c.Settings.Compress == "s2",
		SnapshotBytes: c.Settings.share(c.Settings.SnapshotBytes),
		StretchLog:    c.stretchLog(),
		RetainBytes:   c.Settings.share(c.Settings.RetainBytes),
		Groups:        c.Settings.Groups, GroupsFixed: true,
		SegmentBytes: c.Settings.SegmentBytes, Lease: c.Settings.Lease, Logger: logger, Version: version(),
		ElectionTicks: int(c.Settings.ElectionTimeout / tick), MemoryBudget: c.Settings.MemoryBudget,
		KeepSlowLeader: c.Settings.KeepSlowLeader, ShortageWarnOnly: c.WarnOnly, Insecure: c.Insecure,
	}
	if config.BatchInterval, err = batchInterval(c.Settings.BatchInterval); err != nil {
		return nil, fmt.Errorf("batch interval %q: %w", c.Settings.BatchInterval, err)
	}
	if err := c.Settings.protocol(&config); err != nil {
		return nil, err
	}
	if c.TLS != "" {
		if config.TLS, err = certs.Beside(c.TLS).Load(); err != nil {
			return nil, fmt.Errorf("--tls %s: %w", c.TLS, err)
		}
		config.PlainToo = c.PlainToo
	}
	if c.Disk != nil {
		// The engine creates this directory only when it uses the real file system, so create it here.
		if err := vfs.OS().MkdirAll(filepath.Join(c.Dir, "snap")); err != nil {
			return nil, fmt.Errorf("cluster: %w", err)
		}
		log := vfs.OS() // wrap the file system that the engine would use by default
		if policy.Mode == wal.Always {
			log = vfs.Direct()
		}
		config.FS, config.SnapshotFS = c.Disk.Log(log), c.Disk.Snapshots(snapshot.OS())
	}
	configure(&config)
	return engine.Open(config)
}

// Examine returns the situation of the stopped node; see engine.Examine.
func (c NodeConfig) Examine() engine.Situation {
	config := engine.Config{Node: c.Node, Cluster: c.Cluster, Members: c.Peers, Join: c.Join, Dir: c.Dir}
	_ = c.Settings.protocol(&config) // invalid settings leave the defaults
	return engine.Examine(config)
}

// CheckStore validates Store.
func (s *Settings) CheckStore() error {
	switch {
	case s.Store != "" && s.Store != "disk":
		return fmt.Errorf("--store %s: choose memory or disk", s.Store)
	case s.Store != "" && s.StateMachine == "null":
		return errors.New("--store disk needs --sm kv")
	}
	return nil
}

func (s *Settings) stateMachine() (func(wire.GroupID) engine.StateMachine, error) {
	if err := s.CheckStore(); err != nil {
		return nil, err
	}
	switch s.StateMachine {
	case "kv", "":
		if s.Store != "" {
			return func(wire.GroupID) engine.StateMachine { return diskkv.New() }, nil
		}
		return func(wire.GroupID) engine.StateMachine { return kv.New().Concurrent() }, nil
	case "null":
		return func(wire.GroupID) engine.StateMachine { return kv.NewNull() }, nil
	}
	return nil, fmt.Errorf("cluster: unknown state machine %q; there are kv and null", s.StateMachine)
}

// verifyInMemoryMax is the size of the largest state that Verifier loads into memory.
const verifyInMemoryMax = 128 << 20

// Verifier is an engine.RefoundConfig.Verify for the built-in state machines. It returns nil for any other.
func Verifier(b engine.Backup, stateBytes int64) engine.StateMachine {
	s := Settings{StateMachine: b.StateMachine}
	if s.StateMachine == "kv" && stateBytes > verifyInMemoryMax {
		s.Store = "disk"
	}
	machine, err := s.stateMachine()
	if err != nil || b.StateMachine == "" {
		return nil
	}
	return machine(b.Group)
}
