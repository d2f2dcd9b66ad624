package nodeconfig

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/wire"
)

// Settings are the engine settings that all nodes of a cluster share. A zero number means the engine's default.
type Settings struct {
	Mode string `json:"mode"` // protocol: "multi" (the default), "basic" or "fast"
	// Backoff is how dueling proposers back off in leaderless modes: "random", "none" or "distinguished".
	Backoff string `json:"backoff"`
	Learn   string `json:"learn"`   // which learners acceptors notify: "one", "all" or "set:N"
	Quorums string `json:"quorums"` // "majority" or "p1=N,p2=M"
	// Auxiliary lists the IDs of the acceptor-only nodes, as in "4,5". It is empty or "none" if there are none.
	Auxiliary     string        `json:"auxiliary,omitempty"`
	StateMachine  string        `json:"sm"`    // "kv" or "null"
	Fsync         string        `json:"fsync"` // "always", "never" or "interval=10ms"
	BatchBytes    int           `json:"batch_bytes"`
	BatchDelay    time.Duration `json:"batch_delay_ns"`
	Window        int           `json:"window"`         // slots in flight
	Compress      string        `json:"compress"`       // "none" or "s2"
	SnapshotBytes int64         `json:"snapshot_bytes"` // log bytes written between snapshots
	RetainBytes   int64         `json:"retain_bytes"`   // log bytes kept before a snapshot for lagging followers
	SegmentBytes  int64         `json:"segment_bytes"`  // maximum size of a log segment
	Lease         time.Duration `json:"lease_ns"`       // leader lease duration; 0 disables leases
	// Groups is the number of replicated logs that keys are sharded over (see kv.GroupOf). Zero means one.
	Groups int `json:"groups,omitempty"`
	// Store is "disk" if the key-value store keeps its state on disk, and empty if it keeps it in memory.
	Store string `json:"store,omitempty"`
	// ElectionTimeout sets a fixed election timeout. If it is 0, the timeout adapts to the network.
	ElectionTimeout time.Duration `json:"election_timeout_ns,omitempty"`
	// KeepSlowLeader keeps a degraded leader from handing over.
	KeepSlowLeader bool `json:"keep_slow_leader,omitempty"`
	// MemoryBudget is the memory that a node may use beside its state. If it is 0, serve derives it from its limit.
	MemoryBudget int64 `json:"memory_budget,omitempty"`
	// BatchInterval is the least time between two small batches, such as "2ms". If it is empty, it follows the CPU limit.
	BatchInterval string `json:"batch_interval,omitempty"`
}

// DefaultSettings returns the settings that the benchmark uses by default. They are the engine's defaults, spelled out
// so that a recorded configuration still says what ran after those defaults change.
func DefaultSettings() Settings {
	return Settings{
		Mode: "multi", Backoff: "random", Learn: "one", Quorums: "majority", Auxiliary: "none", StateMachine: "kv",
		Fsync: "always", BatchBytes: 1 << 20, Window: 32, Compress: "none",
		SnapshotBytes: 64 << 20, RetainBytes: 64 << 20, SegmentBytes: 64 << 20,
	}
}

// LeaseDefault is the lease duration used when lease reads are requested without one. It is shorter than the minimum
// election timeout of 300 ms, so an election never has to wait for a lease to expire.
const LeaseDefault = 200 * time.Millisecond

// Table describes the fields of s. The flags of serve and of every benchmark, the arguments of a node and the record of
// a run all follow from it. To add a setting, add a field and a row, and use the field in Open.
func Table(s *Settings) setting.Table {
	return slices.Concat(setting.In(setting.Cluster, setting.Table{
		{Name: "mode", Value: &s.Mode, Choices: Protocols, Record: "mode",
			Usage: "protocol variant; multi has a stable leader that prepares once, basic lets every node propose " +
				"and runs both phases for every slot, and fast prepares once and lets every node send values " +
				"directly to the acceptors"},
		{Name: "fsync", Value: setting.Parsed(&s.Fsync, ParseFsync), Kind: "policy",
			Suggest: []string{"always", "interval=10ms", "never"}, Record: "fsync",
			Usage: "when the log is synced: always, interval=10ms or never; with always, an acknowledged write is on " +
				"the disks of a majority"},
		{Name: "groups", Value: &s.Groups, Default: 1, Record: "groups",
			Range: setting.Between(1, engine.GroupsMax, "16 is plenty for most clusters"),
			Usage: "number of independent logs; keys are sharded over them, and each has its own leader. It must be " +
				"the same on all nodes and cannot be changed later"},
		{Name: "sm", Value: &s.StateMachine, Choices: []string{"kv", "null"}, Record: "sm",
			Usage: "state machine; kv is a key-value store, and null only counts commands"},
		{Name: "store", Value: setting.Parsed(&s.Store, parseStore), Default: "memory", Kind: "memory|disk",
			Suggest: []string{"memory", "disk"}, Record: "extra.store",
			Usage: "where the key-value store keeps its state; disk is slower, but holds more than the memory and " +
				"restarts quickly"},
	}), setting.In(setting.Protocol, setting.Table{
		{Name: "quorum", Value: setting.Parsed(&s.Quorums, ParseQuorums), Kind: "sizes",
			Join:    setting.Joined("", ","),
			Suggest: []string{"majority"}, Record: "extra.quorum",
			Usage: "quorum sizes for promises (p1) and votes (p2); majority, or sizes as in p1=4,p2=2. Every p1 " +
				"quorum must intersect every p2 quorum. Fast mode adds a third size, as in p1=3,p2=3,fast=4, and any " +
				"two fast quorums and one p1 quorum must share a node"},
		{Name: "lease", Value: &s.Lease, Record: "extra.lease",
			Range: setting.Between(0, time.Minute, "200ms is typical, and 0s disables leases"),
			Usage: "leader lease for local reads (multi mode only); followers elect no other leader for this long " +
				"after hearing from the leader, even if it has died; 0s for no leases (a run with --read-mode lease " +
				"defaults to " +
				LeaseDefault.String() + ")"},
		{Name: "election-timeout", Value: setting.Parsed(&s.ElectionTimeout, ParseElectionTimeout), Kind: "duration",
			Record: "extra.election_timeout",
			Usage: "how long a follower waits for a silent leader, plus up to as much again at random; 0s adapts it to " +
				"the network, between 100ms and 600ms"},
		{Name: "keep-slow-leader", Value: &s.KeepSlowLeader, Record: "extra.keep_slow_leader",
			Ignored: setting.Unless("mode", "multi", "it applies to --mode multi"),
			Usage: "let a leader stay even if its links, disk or CPU have made it much slower than a peer would be; by " +
				"default it transfers its leadership within seconds (multi mode only)"},
		{Name: "auxiliary", Value: setting.Parsed(&s.Auxiliary, ParseAuxiliary), Kind: "ids", List: true,
			Suggest: []string{"none"}, Record: "extra.auxiliary",
			Usage: "IDs of auxiliary nodes, which keep no state machine and vote only while another node is down; " +
				"for example 3 of three nodes or 4,5 of five, or none (multi mode only)"},
		{Name: "learn", Value: setting.Parsed(&s.Learn, ParseLearn), Kind: "learners",
			Suggest: []string{"one", "all", "set:2"}, Record: "extra.learn",
			Usage: "which nodes count the votes; one (the proposer, which informs the others), all, or set:N"},
		{Name: "backoff", Value: &s.Backoff, Choices: Backoffs, Record: "extra.backoff",
			Ignored: setting.Unless("mode", "basic", "it applies to --mode basic"),
			Usage: "how basic mode resolves duelling proposers; random pauses, none, or a single distinguished " +
				"proposer"},
	}), setting.In(setting.Tuning, setting.Table{
		{Name: "window", Value: &s.Window, Record: "window",
			Range: setting.Between(1, wire.WindowMax, "32 is typical"), Usage: "maximum number of slots in flight"},
		{Name: "batch-bytes", Value: &s.BatchBytes, Kind: setting.Size, Record: "batch_bytes",
			Range: setting.Between(1, wire.BatchBytesMax, "64KiB to 1MiB is typical"),
			Usage: "size at which a batch is closed; a batch is the value of one slot"},
		{Name: "batch-interval", Value: setting.Parsed(&s.BatchInterval, parseBatchInterval), Default: "auto",
			Kind: "duration", Suggest: []string{"auto", "0s", "2ms"}, Record: "extra.batch_interval",
			Usage: "least time between two small batches, which trades latency for CPU time and syncs; the first batch " +
				"after a pause leaves at once. auto is 0s, or up to 8ms on a node that its CPU limit would throttle"},
		{Name: "batch-delay", Value: &s.BatchDelay, Record: "batch_delay",
			Range: setting.Between(0, 10*time.Second, "0s sends immediately, and 1ms is already long"),
			Usage: "how long a batch waits for more commands while other batches are in flight; an idle pipeline " +
				"sends immediately, so on a fast network only --batch-interval gives fewer batches"},
		{Name: "compress", Value: &s.Compress, Choices: []string{"none", "s2"}, Record: "compress",
			Usage: "compression for batches; a batch that does not shrink is left uncompressed"},
		{Name: "memory-budget", Value: &s.MemoryBudget, Kind: setting.Size, Record: "extra.memory_budget",
			Range: setting.Between(int64(0), 1<<40, "64MiB to 1GiB is typical"),
			Usage: "memory that a node may use beside its state, for queues, caches, replies and streams; at least " +
				"64MiB. 0 means half of the cgroup's memory limit or of GOMEMLIMIT, and at most 1GiB"},
		{Name: "snapshot-bytes", Value: &s.SnapshotBytes, Kind: setting.Size, Record: "snapshot_bytes",
			Range: setting.Between(int64(1), 1<<40, "64MiB is the default"),
			Usage: "log growth that triggers a snapshot; up to 4 times as much if snapshots are large, and shared " +
				"among all groups. By default, the log may also grow by twice the size of a state in memory"},
		{Name: "retain-bytes", Value: &s.RetainBytes, Kind: setting.Size, Record: "retain_bytes",
			Range: setting.Between(int64(1), 1<<40, "64MiB is the default; 1B keeps almost nothing"),
			Usage: "amount of log kept behind a snapshot for lagging replicas; grows with the distance between " +
				"snapshots, and is shared among all groups"},
		{Name: "segment-bytes", Value: &s.SegmentBytes, Kind: setting.Size, Record: "extra.segment_bytes",
			Range: setting.Between(1, wal.SegmentBytesMax, "64MiB is the default"),
			Usage: "size of a preallocated log segment; the first segments of a new log are smaller"},
	}))
}

// tick is the engine's default unit of time.
const tick = 10 * time.Millisecond

// ParseElectionTimeout parses a value of --election-timeout.
func ParseElectionTimeout(text string) (time.Duration, error) {
	d, err := time.ParseDuration(text)
	if err != nil || d != 0 && (d < 10*tick || d > time.Minute || d%tick != 0) {
		return 0, errors.New("give 100ms to 1m in steps of 10ms, or 0s for a timeout that adapts")
	}
	return d, nil
}

// parseStore converts a value of --store to Settings.Store.
func parseStore(text string) (string, error) {
	if text != "memory" && text != "disk" {
		return "", errors.New("choose from memory, disk")
	}
	return strings.TrimPrefix(text, "memory"), nil
}

// parseBatchInterval converts a value of --batch-interval to Settings.BatchInterval.
func parseBatchInterval(text string) (string, error) {
	d, err := batchInterval(text)
	return formatBatchInterval(d), err
}

// batchInterval converts Settings.BatchInterval, or the flag's value, to the engine's field.
func batchInterval(text string) (*time.Duration, error) {
	if text == "" || text == "auto" {
		return nil, nil
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 || d > time.Second {
		return nil, errors.New("give 0s to 1s, such as 2ms, or auto for an interval that follows the CPU limit")
	}
	return &d, nil
}

func formatBatchInterval(d *time.Duration) string {
	if d == nil {
		return ""
	}
	return d.String()
}
