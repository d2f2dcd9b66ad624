package result

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/engine"
)

// SchemaVersion is the version of the JSON form. Within a version, fields may be added but are never removed.
const SchemaVersion = 1

// Result is the record of one run. Its JSON form is the contract of `paxbench --format json`. Durations are integer
// nanoseconds, and points in time are measured from the end of warm-up.
type Result struct {
	SchemaVersion int       `json:"schema_version"`
	Partial       bool      `json:"partial"` // the run was interrupted; the numbers cover the time until then
	Voided        bool      `json:"voided,omitempty"`
	Name          string    `json:"name,omitempty"` // the subcommand that made the run
	Started       time.Time `json:"started,omitzero"`
	Config        Config    `json:"config"`
	Env           env.Info  `json:"env"`
	Seed          uint64    `json:"seed"`
	// SeedText repeats a seed above 2^53, which many JSON tools round. Decoding restores Seed from it.
	SeedText string `json:"seed_text,omitempty"`

	// Timeout is how long a client waited for the outcome of an operation. It is 0 in old records.
	Timeout int64 `json:"timeout_ns,omitempty"`

	System *System    `json:"system,omitempty"` // the promises and settings of the system under test; nil in old records
	Hosts  []env.Host `json:"hosts,omitempty"`  // nil if everything ran directly on this machine
	// Program is the source of the user's own node program or adapter. It is nil if the run used neither, and in old
	// records.
	Program *Program `json:"program,omitempty"`
	// Programs is what bench.Config.Programs returned before the run. Only a sweep sets it, to know when to measure again.
	Programs []string `json:"programs,omitempty"`

	Validity   Validity   `json:"validity"`
	Safety     Safety     `json:"safety"`
	Throughput Throughput `json:"throughput"`
	Latency    Latencies  `json:"latency_ns"`
	Store      *Store     `json:"store,omitempty"` // nil for the null state machine and in old records
	Stages     Stages     `json:"stages_ns"`
	Cost       Cost       `json:"cost_per_op"`
	Link       *Link      `json:"busiest_link,omitempty"` // nil unless the network was shaped
	Nodes      []Node     `json:"nodes,omitempty"`
	Instances  *Instances `json:"instances,omitempty"` // nil in modes that have a leader
	Takeovers  *Takeovers `json:"takeovers,omitempty"` // nil in modes without a leader
	Stale      uint64     `json:"stale,omitempty"`     // messages rejected because of a promise to a higher ballot
	Faults     []Fault    `json:"faults"`
	Limits     Limits     `json:"limits"`
	SLOs       []SLO      `json:"slos,omitempty"`
	Errors     []Error    `json:"errors,omitempty"`
	Intervals  []Interval `json:"intervals"`

	// Gaps holds the longest times without an acknowledgement. It is nil if none lasted 100 ms, and in old records.
	Gaps []Gap `json:"gaps,omitempty"`

	Streams   []Stream  `json:"streams,omitempty"`  // nil if the load has only the writes of one group, from one place
	Classes   []Class   `json:"classes,omitempty"`  // nil unless operations have names, or clients have places
	Workload  *Workload `json:"workload,omitempty"` // nil unless a user's program supplied the operations
	Breakdown Breakdown `json:"write_latency_ns,omitzero"`
	// ReadBreakdown has no batch and no disk, unless the reads went through the log.
	ReadBreakdown Breakdown  `json:"read_latency_ns,omitzero"`
	Bottleneck    Bottleneck `json:"bottleneck,omitzero"`
	// Tail names what the slowest operations waited for. It is zero unless p99 is at least ten times p50.
	Tail Bottleneck `json:"tail,omitzero"`
	// ClientRoundTrip is the mean round trip that the network added between placed clients and the nodes that served them.
	ClientRoundTrip int64 `json:"client_round_trip_ns,omitempty"`
	// GeneratorCores is the load generator's CPU time in cores. It is 0 if the generator ran on other hosts or in the
	// nodes' process, and in old records.
	GeneratorCores float64 `json:"generator_cores,omitempty"`

	// Pauses is nil if the machine's pauses were not measured, and in old records.
	Pauses *Pauses `json:"machine_pauses,omitempty"`
	// Throttling has an entry for each node that is known to have a CPU limit.
	Throttling []Throttling `json:"throttling,omitempty"`

	// Figures holds the numbers that only the notes state, for objectives. A list has an entry for each generator,
	// node or fault. docs/benchmark/gating.md lists the names.
	Figures map[string][]float64 `json:"figures,omitempty"`

	// Histograms holds the full distributions. It is nil in old records and if the run violated safety.
	Histograms *Histograms `json:"histograms,omitempty"`
}

// Program identifies the source of a user's program. The fields are empty if the program does not record it.
type Program struct {
	Commit   string `json:"commit,omitempty"`
	Modified bool   `json:"modified,omitempty"` // the source had uncommitted changes
}

// Config holds the settings of a run, named and formatted like the flags. They are enough to repeat the run.
type Config struct {
	Cluster       string   `json:"cluster"`          // "process", "inproc", or "remote" for a cluster that was already running
	System        string   `json:"system,omitempty"` // empty for this project's engine
	Nodes         int      `json:"nodes"`
	Procs         int      `json:"procs,omitempty"` // GOMAXPROCS of each node process; 0 if not recorded
	Mode          string   `json:"mode"`
	Fsync         string   `json:"fsync"`
	BatchBytes    int      `json:"batch_bytes"`
	BatchDelay    int64    `json:"batch_delay_ns"`
	Window        int      `json:"window"`
	Compress      string   `json:"compress"`
	SnapshotBytes int64    `json:"snapshot_bytes,omitempty"`
	RetainBytes   int64    `json:"retain_bytes,omitempty"`
	Clients       int      `json:"clients"`
	Inflight      int      `json:"inflight"` // operations in flight per client
	Generators    int      `json:"generators,omitempty"`
	Groups        int      `json:"groups,omitempty"` // number of groups that the keys were sharded over; 0 means 1
	Rate          float64  `json:"rate"`             // operations per second; 0 means a closed loop
	Arrival       string   `json:"arrival"`
	Duration      int64    `json:"duration_ns"`
	Warmup        int64    `json:"warmup_ns"`
	Settle        int64    `json:"settle_ns,omitempty"` // maximum extension of the warm-up
	Ops           uint64   `json:"ops"`
	ValueSize     string   `json:"value_size"`
	ValueRatio    float64  `json:"value_ratio"`
	Keys          int      `json:"keys"`
	Dist          string   `json:"dist"`
	Reads         float64  `json:"reads"`
	ReadMode      string   `json:"read_mode"`
	SM            string   `json:"sm"`
	API           string   `json:"api"`
	HistoryKeys   int      `json:"history_keys,omitempty"`
	Faults        []string `json:"faults,omitempty"`
	SLOs          []string `json:"slos,omitempty"`

	// Extra holds the settings that have no field of their own.
	Extra map[string]string `json:"extra,omitempty"`
}

// System describes the system under test, so that a reader can judge whether a comparison is fair.
type System struct {
	Name    string `json:"name"`
	Version string `json:"version,omitempty"`
	// Durable is true if the system, as configured, promises that an acknowledged write survives a power loss.
	Durable bool `json:"durable"`
	// DurabilityUnknown is true if the cluster was already running and did not reveal its sync policy.
	DurabilityUnknown bool `json:"durability_unknown,omitempty"`
	// Linearizable is true if the system, as configured, promises linearizable reads.
	Linearizable bool `json:"linearizable"`
	// Settings lists the settings that shape the results, such as "election timeout: 1s".
	Settings []string `json:"settings,omitempty"`
}

// These are the verdicts on a run's validity, objectives and safety.
const (
	Valid   = "valid"
	Invalid = "invalid"
	Missed  = "missed" // an objective was missed

	OK        = "ok"
	Violated  = "violated"
	Unchecked = "unchecked"
	Unknown   = "unknown" // the check ran but was inconclusive
	Stale     = "stale"   // linearizable except for stale reads, which correctly returned earlier states
)

// Validity records whether the run's numbers can be trusted as a measurement.
type Validity struct {
	Verdict string   `json:"verdict"` // Valid or Invalid
	Reasons []string `json:"reasons"`
	// Codes holds the code of each reason. Old records have none, so use All to read the reasons.
	Codes []reason.Code `json:"codes,omitempty"`
	Notes []string      `json:"notes,omitempty"` // remarks that do not make the run invalid

	// Busy is true if other programs were using the machine. An invalid run may then be valid when repeated.
	Busy bool `json:"busy,omitempty"`
}

// Safety records whether the cluster kept every acknowledged write and behaved linearizably.
type Safety struct {
	Verdict      string `json:"verdict"` // OK, Violated or Unchecked
	Acked        uint64 `json:"acked"`   // acknowledged writes that the audit checked
	Lost         uint64 `json:"lost"`
	Duplicated   uint64 `json:"duplicated"`
	Linearizable string `json:"linearizable"` // OK, Violated, Unknown, Stale or Unchecked

	// keys or sessions that contradict the acknowledgements in another way
	Wrong    uint64   `json:"wrong,omitempty"`
	Unknown  uint64   `json:"unknown,omitempty"`  // writes with an unknown outcome, which may or may not be present
	Replicas int      `json:"replicas,omitempty"` // number of replicas that were read back
	Diverged bool     `json:"diverged,omitempty"` // replicas or their logs contradict each other
	Details  []string `json:"details,omitempty"`  // a description of each violation

	// Incomplete is true if the audit could not rule out that writes with an unknown outcome were applied twice.
	Incomplete bool `json:"incomplete,omitempty"`

	// Rejected counts the results that the workload's own check rejected.
	Rejected uint64 `json:"rejected,omitempty"`
	// NotChecked lists what the audit could not check about a workload.
	NotChecked []string `json:"not_checked,omitempty"`
	// CommandsFrom says where a user's program made its commands: "client", or "apply" in a record of v0.5.0.
	CommandsFrom string `json:"commands_from,omitempty"`
	// Unread lists the members that could not be read back, so their state is unknown.
	Unread []Unread `json:"not_read_back,omitempty"`

	// Apart explains why the replicas that the run started did not converge on the same state, in which case their logs
	// were not compared. It is empty if they converged.
	Apart string `json:"apart,omitempty"`

	History *History `json:"history,omitempty"` // the evidence for the Linearizable verdict
}

// Unread describes a member of the cluster that could not be read back.
type Unread struct {
	Node   int    `json:"node"`
	Addr   string `json:"addr,omitempty"`
	Reason string `json:"reason"`
}

// History describes how much of a run's operation history was recorded and checked.
type History struct {
	File string `json:"file,omitempty"` // path of the history file, if it was kept

	Calls     int `json:"calls"`               // blocks and queries whose log order was checked against real time
	Ops       int `json:"ops"`                 // operations on sampled keys that were replayed in log order
	Keys      int `json:"keys"`                // sampled keys that the porcupine checker reached a verdict on
	Undecided int `json:"undecided,omitempty"` // sampled keys that porcupine did not finish in time
	Stale     int `json:"stale,omitempty"`     // stale reads; each matched the state at the slot that it reported
	Behind    int `json:"behind,omitempty"`    // stale reads that missed a write acknowledged before they were sent

	Dropped uint64 `json:"dropped,omitempty"` // calls that are missing from the history
	// Cut is set if the history filled up. Operations on sampled keys that were sent after this time were not checked.
	Cut *int64 `json:"cut_ns,omitempty"`
}

// Throughput counts operations. Ops counts the operations acknowledged within the measurement window. Failed, Unknown
// and Unsent count operations that were due within it.
type Throughput struct {
	Ops       uint64  `json:"ops"`
	OpsPerSec float64 `json:"ops_per_s"`
	Failed    uint64  `json:"failed"`  // operations that were certainly not executed
	Unknown   uint64  `json:"unknown"` // operations that may have been executed
	Unsent    uint64  `json:"unsent,omitempty"`
	Expired   uint64  `json:"expired,omitempty"` // operations that the generator dropped before sending
	Resent    uint64  `json:"resent,omitempty"`  // blocks that the clients sent again, including during warm-up
	Busy      uint64  `json:"busy,omitempty"`    // times a client was rejected because a queue was full
	Window    int64   `json:"window_ns"`
	Drained   uint64  `json:"drained,omitempty"` // operations acknowledged after the window

	// WarmupUnanswered counts the operations that were due in the warm-up and never acknowledged. No other figure does.
	WarmupUnanswered uint64 `json:"warmup_unanswered,omitempty"`

	// FailedReads and FailedWrites divide Failed + Unknown by kind. Both are 0 without Result.Streams, and in old records.
	FailedReads  uint64 `json:"failed_reads,omitempty"`
	FailedWrites uint64 `json:"failed_writes,omitempty"`

	// LongestGap is the longest time without an acknowledgement, which may end after the window. It is 0 if it was not
	// recorded.
	// GapOf names the operations that waited, such as "writes of group 2". It is empty if the gap concerned all.
	LongestGap int64  `json:"longest_gap_ns,omitempty"`
	GapAt      int64  `json:"longest_gap_at_ns,omitempty"`
	GapOf      string `json:"longest_gap_of,omitempty"`
}

// Latency summarizes a distribution of durations in nanoseconds.
type Latency struct {
	P50   int64 `json:"p50"`
	P90   int64 `json:"p90"`
	P99   int64 `json:"p99"`
	P999  int64 `json:"p999"`
	Max   int64 `json:"max"`
	Mean  int64 `json:"mean"`
	Count int64 `json:"count"`
}

// Latencies summarizes the acknowledged operations that were due in the measurement window. Response is the time from
// due to acknowledged, Service from sent to acknowledged, and Lag from due to sent. In a closed loop an operation is
// due when it is sent, so Lag is empty.
type Latencies struct {
	Response Latency  `json:"response"`
	Service  Latency  `json:"service"`
	Lag      Latency  `json:"lag"`
	Reads    *Latency `json:"reads,omitempty"`  // response times of reads, which Response also includes
	Writes   *Latency `json:"writes,omitempty"` // response times of writes; nil unless the load also has reads
}

// Stages holds the time that batches spend in each stage inside the cluster.
type Stages struct {
	Queue  Latency `json:"queue"`
	Batch  Latency `json:"batch"`
	WAL    Latency `json:"wal"`
	Quorum Latency `json:"quorum"`
	Apply  Latency `json:"apply"`
}

// Cost is the cost of one operation, summed over all nodes of the cluster.
type Cost struct {
	CPU      float64 `json:"cpu_ns"` // rounded to an integer in the record of a run
	WALBytes float64 `json:"wal_bytes"`
	NetBytes float64 `json:"net_bytes"`
	Fsyncs   float64 `json:"fsyncs"`
	Messages float64 `json:"messages"`
	Allocs   float64 `json:"allocs"`
}

// Link describes the direction between two nodes that carried the most bytes in the measurement window. The proxy
// counts the payload of TCP, without headers.
type Link struct {
	From        int     `json:"from"`
	To          int     `json:"to"`
	BytesPerSec float64 `json:"bytes_per_s"`
	// Utilization is BytesPerSec as a fraction of the bandwidth. It is 0 if the bandwidth was unlimited.
	Utilization float64 `json:"utilization,omitempty"`
	// Amplification is the number of bytes that all links carried, per follower and byte of acknowledged values, or 0 if
	// there were none. It includes the warm-up and the drain, so that writes in flight at the window's ends do not skew it.
	Amplification float64 `json:"bytes_per_written_byte,omitempty"`
	// RoundTrip is the median round trip of an idle link with the same settings, measured during the load. It is 0 in
	// old records, and if the load was too short.
	RoundTrip int64 `json:"idle_round_trip_ns,omitempty"`
}

// Instances counts the outcomes of slots in which any node may propose. Takeovers counts the outcomes of slots that a
// previous leader left unfinished.
type (
	Instances = engine.Instances
	Takeovers = engine.Takeovers
)

// Never is the value of a time in a Fault if the event did not happen during the run.
const Never = -1

// Observed is the Kind of a fault that a running cluster suffered. Its Target is "downtime" if its Nodes did not answer,
// and "stall" if only the acknowledgements ceased.
const Observed = "observed"

// Injected reports whether the run injected a fault.
func (r *Result) Injected() bool {
	return slices.ContainsFunc(r.Faults, func(f Fault) bool { return f.Kind != Observed })
}

// Fault describes a fault and its effects. Durations are in nanoseconds. Everything that happens until the
// next fault, or until the end of the measurement, is attributed to this fault.
type Fault struct {
	Kind   string `json:"kind"`
	Target string `json:"target"`
	Params string `json:"params,omitempty"` // the fault's parameters, as the user typed them
	Nodes  []int  `json:"nodes,omitempty"`  // the affected nodes
	At     int64  `json:"at_ns"`
	Healed int64  `json:"healed_ns"` // when the fault was repaired, or Never

	// LeaderBefore is the leader when the fault was injected, and LeaderAfter is the leader when it was repaired. Each
	// is 0 if unknown.
	LeaderBefore int `json:"leader_before,omitempty"`
	LeaderAfter  int `json:"leader_after,omitempty"`

	// CaughtUp is when the affected nodes had applied everything that the cluster had learned by the time of the
	// repair. It is 0 if that was not measured, and Never if they had not caught up by the end of the run.
	CaughtUp int64 `json:"caught_up_ns,omitempty"`

	// Outage is the longest time without an acknowledgement that began between At and Healed, and OutageAt is when it
	// began. The first such time is Unavailable; a later one is longer if the fault took a while to take effect. Outage
	// is Never if it did not end, and 0 in old records: use Result.Outage to read both.
	Outage   int64 `json:"outage_ns,omitempty"`
	OutageAt int64 `json:"outage_at_ns,omitempty"`
	// Outage, Unavailable and LongestGap describe the kind of operation and the group that fared worst. OutageOf names
	// them, as in "writes of group 2". It is empty if the outage concerned all operations.
	OutageOf string `json:"outage_of,omitempty"`

	// Writes and Reads are nil if the load had no such operations, and in old records.
	Writes *Phases `json:"writes,omitempty"`
	Reads  *Phases `json:"reads,omitempty"`

	// Unavailable is the time from At to the first acknowledgement of an operation that was due after At.
	// UnavailableAfterHeal is measured in the same way from Healed. Recovered is the time from At until throughput is
	// back to 95% of its earlier level. It is never less than Unavailable. It is Never if RateBefore is 0.
	Unavailable          int64 `json:"unavailable_ns"`
	Recovered            int64 `json:"recovered_95pct_ns"`
	UnavailableAfterHeal int64 `json:"unavailable_after_heal_ns"`

	LongestGap int64   `json:"longest_gap_ns"` // longest time without any acknowledgement
	GapAt      int64   `json:"longest_gap_at_ns"`
	RateBefore float64 `json:"rate_before_ops_per_s"`

	*FaultCost // nil in old records and if the run violated safety

	Notes []string `json:"notes,omitempty"` // other observed effects of the fault
}

// FaultCost describes how a fault affected operations.
type FaultCost struct {
	// RecoveredAfterHeal is the time from Healed until throughput is back to 95%. It is 0 if throughput recovered
	// before the repair.
	RecoveredAfterHeal int64 `json:"recovered_95pct_after_heal_ns"`

	// Failed and Unknown count the operations that ended with those outcomes before the next fault, or by the end of
	// the run. Lost writes are counted only in Safety.Lost, because the audit cannot attribute them to one fault.
	Failed  uint64 `json:"failed"`
	Unknown uint64 `json:"unknown"`

	// EndedDuring counts the operations of Phases.During, whenever they ended. FailedDuring counts the unanswered ones
	// among them. Without phases, both cover the operations that ended during the fault or its outage, or are 0.
	EndedDuring  uint64 `json:"ended_during,omitempty"`
	FailedDuring uint64 `json:"failed_during,omitempty"`

	// ExtraLatency is the total waiting time that the fault added, in nanoseconds. For example, two operations that are
	// each delayed by 2 s add 4 s. It is never negative.
	//
	// It sums the response time above the baseline over all operations acknowledged from the start of the fault until
	// at most areaAfterHeal after its repair. The baseline is the median of the intervals' mean response times, within
	// areaBefore before the fault.
	//
	// In an open loop this is the delay that users would experience. A closed loop sends less while it waits, so it
	// understates the delay.
	ExtraLatency int64 `json:"extra_latency_ns"`
}

// areaBefore is the period before a fault that sets the baseline for FaultCost.ExtraLatency. areaAfterHeal is how long
// after the repair extra latency is still counted.
const (
	areaBefore    = int64(5 * time.Second)
	areaAfterHeal = int64(5 * time.Second)
)

// Limits holds baseline measurements of the machine, taken alongside the run. A field is 0 if it was not measured.
type Limits struct {
	FsyncP50       int64   `json:"fsync_p50_ns"`
	FsyncP99       int64   `json:"fsync_p99_ns"`
	LoopbackRTTP50 int64   `json:"loopback_rtt_p50_ns"`
	PipeOpsPerSec  float64 `json:"pipe_ops_per_s"` // throughput of replication without a protocol
}

// Error counts the operations that ended with one error message.
type Error struct {
	Text  string `json:"text"`
	Count uint64 `json:"count"`
}

// Interval summarizes the operations that completed in one period of the run, regardless of when they were due.
type Interval struct {
	Start       int64  `json:"start_ns"`
	Length      int64  `json:"length_ns"`
	Ops         uint64 `json:"ops"`
	P50         int64  `json:"p50"`
	P99         int64  `json:"p99"`
	Max         int64  `json:"max"`
	Mean        int64  `json:"mean"`
	Failed      uint64 `json:"failed,omitempty"`
	Unknown     uint64 `json:"unknown,omitempty"`
	Outstanding int    `json:"outstanding"`
	Waiting     uint64 `json:"waiting,omitempty"` // operations that were due but not yet sent
}

// Shown returns the result in the form that reports may show. If the run violated safety, that is a copy with Voided
// set and the performance numbers removed. Otherwise it is r itself.
func (r *Result) Shown() *Result {
	if !r.Violates() {
		return r
	}
	v := *r
	v.Voided = true
	v.Throughput, v.Latency, v.Stages, v.Cost = Throughput{Window: r.Throughput.Window}, Latencies{}, Stages{}, Cost{}
	v.Intervals, v.SLOs, v.Nodes, v.Histograms, v.Figures = []Interval{}, nil, nil, nil, nil
	v.Store, v.Link, v.Breakdown, v.Bottleneck = nil, nil, Breakdown{}, Bottleneck{}
	v.Tail = Bottleneck{}
	v.Gaps = nil
	v.Streams = nil
	v.Classes = nil
	v.ReadBreakdown = Breakdown{}
	v.Faults = make([]Fault, len(r.Faults))
	for i, f := range r.Faults {
		v.Faults[i] = Fault{
			Kind: f.Kind, Target: f.Target, Params: f.Params, Nodes: f.Nodes, At: f.At, Healed: f.Healed,
			CaughtUp:     f.CaughtUp,
			LeaderBefore: f.LeaderBefore, LeaderAfter: f.LeaderAfter, Notes: f.Notes,
		}
	}
	return &v
}

// Validate returns an error that lists the inconsistencies in the result. Decode uses it to reject files that were
// truncated, edited or written by another program.
func (r *Result) Validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf("result: "+format, args...)) }
	if r.SchemaVersion != SchemaVersion {
		bad("schema_version %d: this program reads %d", r.SchemaVersion, SchemaVersion)
	}
	oneOf := func(field, got string, of ...string) {
		if !slices.Contains(of, got) {
			bad("%s is %q, not one of %q", field, got, of)
		}
	}
	oneOf("validity.verdict", r.Validity.Verdict, Valid, Invalid)
	oneOf("safety.verdict", r.Safety.Verdict, OK, Violated, Unchecked)
	oneOf("safety.linearizable", r.Safety.Linearizable, OK, Violated, Unknown, Stale, Unchecked)
	if r.Validity.Verdict == Invalid && len(r.Validity.Reasons) == 0 {
		bad("invalid without a reason")
	}
	if r.Safety.Verdict == OK && (r.Safety.Lost > 0 || r.Safety.Duplicated > 0 || r.Safety.Wrong > 0 ||
		r.Safety.Diverged) {
		bad("safety is ok with %d lost, %d duplicated, %d wrong", r.Safety.Lost, r.Safety.Duplicated, r.Safety.Wrong)
	}
	if v := r.Throughput.OpsPerSec; v < 0 || math.IsNaN(v) || math.IsInf(v, 0) {
		bad("throughput.ops_per_s is %v", v)
	}
	ordered := func(part, name string, l Latency) {
		if !l.ordered() {
			bad("%s.%s: percentiles are not in order: %+v", part, name, l)
		}
	}
	all, _ := r.series()
	for _, name := range Series {
		if l := all[name]; l != nil {
			ordered("latency_ns", name, *l)
		}
	}
	for _, s := range r.Stages.Each() {
		ordered("stages_ns", s.Name, s.Latency)
	}
	for i, v := range r.Intervals {
		if i > 0 && v.Start < r.Intervals[i-1].Start {
			bad("intervals[%d] starts before the previous entry", i)
			break
		}
	}
	r.checkHistograms(bad)
	return errors.Join(errs...)
}

func (l *Latency) ordered() bool {
	return l.Count >= 0 && l.P50 >= 0 && l.P50 <= l.P90 && l.P90 <= l.P99 && l.P99 <= l.P999 && l.P999 <= l.Max &&
		l.Mean <= l.Max
}
