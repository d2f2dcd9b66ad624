package cli

import (
	"cmp"
	"strings"

	"github.com/paxbench/paxbench/internal/nodeconfig"
	"github.com/spf13/pflag"
)

// EngineFlags adds the flags for the settings that all nodes of a cluster share. The current values in s are the
// defaults.
func EngineFlags(fs *pflag.FlagSet, s *nodeconfig.Settings) {
	fs.Var(&Choice{Value: &s.Mode, Choices: nodeconfig.Protocols}, "mode",
		"protocol variant; multi has a stable leader that prepares once, basic lets every node propose and runs "+
			"both phases for every slot, and fast prepares once and lets every node send values directly to the "+
			"acceptors")
	fs.Var(&Choice{Value: &s.Backoff, Choices: nodeconfig.Backoffs}, "backoff",
		"how basic mode resolves duelling proposers; random pauses, none, or a single distinguished proposer")
	fs.Var(&Parsed[string]{Text: s.Learn, Kind: "learners", Value: &s.Learn, Parse: nodeconfig.ParseLearn}, "learn",
		"which nodes count the votes; one (the proposer, which informs the others), all, or set:N")
	fs.Var(&Parsed[string]{Text: s.Quorums, Kind: "sizes", Value: &s.Quorums, Parse: nodeconfig.ParseQuorums}, "quorum",
		"quorum sizes for promises (p1) and votes (p2); majority, or sizes as in p1=4,p2=2. Every p1 quorum must "+
			"intersect every p2 quorum. Fast mode adds a third size, as in p1=3,p2=3,fast=4, and any two fast quorums "+
			"and one p1 quorum must share a node")
	fs.Var(&Parsed[string]{Text: s.Auxiliary, Kind: "ids", Value: &s.Auxiliary, Parse: nodeconfig.ParseAuxiliary},
		"auxiliary",
		"IDs of auxiliary nodes, which keep no state machine and vote only while another node is down; for "+
			"example 3 of three nodes or 4,5 of five, or none (multi mode only)")
	fs.Var(&Choice{Value: &s.StateMachine, Choices: []string{"kv", "null"}}, "sm",
		"state machine; kv is a key-value store, and null only counts commands")
	fs.Var(&Parsed[string]{Text: cmp.Or(s.Store, stores[0]), Kind: "memory|disk", Value: &s.Store, Parse: parseStore,
		Names: stores}, "store",
		"where the key-value store keeps its state; disk is slower, but holds more than the memory and restarts quickly")
	fs.Var(&Parsed[string]{Text: s.Fsync, Kind: "policy", Value: &s.Fsync, Parse: nodeconfig.ParseFsync}, "fsync",
		"when the log is synced: always, interval=10ms or never; with always, an acknowledged write is on the "+
			"disks of a majority")
	fs.Var(Size[int]{Value: &s.BatchBytes}, "batch-bytes",
		"size at which a batch is closed; a batch is the value of one slot")
	fs.DurationVar(&s.BatchDelay, "batch-delay", s.BatchDelay,
		"how long a batch waits for more commands while other batches are in flight; an idle pipeline sends "+
			"immediately")
	fs.IntVar(&s.Window, "window", s.Window, "maximum number of slots in flight")
	fs.Var(&Choice{Value: &s.Compress, Choices: []string{"none", "s2"}}, "compress",
		"compression for batches; a batch that does not shrink is left uncompressed")
	fs.Var(Size[int64]{Value: &s.SnapshotBytes}, "snapshot-bytes",
		"log growth that triggers a snapshot; up to 4 times as much if snapshots are large, and shared among all "+
			"groups")
	fs.Var(Size[int64]{Value: &s.RetainBytes}, "retain-bytes",
		"amount of log kept behind a snapshot for lagging replicas; up to 4 times as much if snapshots are large, "+
			"and shared among all groups")
	fs.DurationVar(&s.Lease, "lease", s.Lease,
		"leader lease for local reads (multi mode only); followers elect no other leader for this long after "+
			"hearing from the leader, even if it has died; 0s for no leases (a run with --read-mode lease defaults to "+
			nodeconfig.LeaseDefault.String()+")")
	fs.IntVar(&s.Groups, "groups", 1,
		"number of independent logs; keys are sharded over them, and each has its own leader. It must be the same "+
			"on all nodes and cannot be changed later")
	fs.Var(Size[int64]{Value: &s.SegmentBytes}, "segment-bytes",
		"size of a preallocated log segment; the first segments of a new log are smaller")
}

var stores = []string{"memory", "disk"}

// parseStore converts a value of --store to Settings.Store.
func parseStore(text string) (store string, err error) {
	err = (&Choice{Value: &store, Choices: stores}).Set(text)
	return strings.TrimPrefix(store, "memory"), err
}
