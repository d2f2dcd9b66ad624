package engine

import (
	"runtime"
	"runtime/metrics"
	"time"

	"github.com/paxbench/paxbench/engine/internal/duty"
	"github.com/paxbench/paxbench/engine/internal/measure"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// Metrics holds a group's counters and latency histograms. Counters start at zero when the node starts. Histograms
// cover the time since the last reset, and are shared by all groups if the node has more than 16. The fields from
// Fsyncs on describe the node and are the same for all its groups. The "metrics" admin operation returns a Metrics as
// JSON; fields are never removed.
type Metrics struct {
	Node  wire.NodeID  `json:"node"`
	Group wire.GroupID `json:"group"`

	// Latency of each pipeline stage, in nanoseconds. Every replica records WAL; only the leader records the others.
	Queue  Latency `json:"queue"`  // per batch: how long its first block waited before the batch was built
	Batch  Latency `json:"batch"`  // per batch: time to build the frame
	WAL    Latency `json:"wal"`    // per set of log records: time from submission until synced to disk
	Quorum Latency `json:"quorum"` // per slot: from proposal until it and all earlier slots are chosen
	Apply  Latency `json:"apply"`  // per slot: from being chosen until all its blocks are answered

	// Learn is the time from submitting a vote to the log until this replica knows that the slot and all earlier slots
	// are chosen. Every replica records it for the slots in which it voted.
	Learn Latency `json:"learn"`

	Slots         uint64 `json:"slots"`              // slots applied, including no-ops
	Noops         uint64 `json:"noops"`              // applied slots without commands
	Blocks        uint64 `json:"blocks"`             // blocks in applied slots, including duplicates
	Commands      uint64 `json:"commands"`           // commands executed
	Repeats       uint64 `json:"repeats"`            // duplicate blocks answered from the session table
	Refused       uint64 `json:"refused"`            // chosen blocks rejected: session gone, fenced, or invalid
	Malformed     uint64 `json:"malformed"`          // slots whose value could not be decoded
	Queries       uint64 `json:"queries"`            // queries answered
	LeaseReads    uint64 `json:"lease_reads"`        // queries answered under the leader's lease
	LeaseLapses   uint64 `json:"lease_lapses"`       // lease reads that fell back to a quorum
	Busy          uint64 `json:"busy"`               // proposals and queries rejected as busy
	Expired       uint64 `json:"expired"`            // proposals and queries that timed out in a queue
	PeerFrames    uint64 `json:"peer_frames"`        // peer frames processed
	PeerDropped   uint64 `json:"peer_dropped"`       // peer frames dropped: queue full or log unreadable
	PeerInvalid   uint64 `json:"peer_invalid"`       // peer frames that were malformed or misaddressed
	ClientInvalid uint64 `json:"client_invalid"`     // client connections closed after a malformed frame
	Elections     uint64 `json:"elections"`          // elections won by this node
	LossesOfLead  uint64 `json:"losses"`             // times this node lost leadership
	Handovers     uint64 `json:"handovers"`          // times it gave up leadership because it was degraded
	Engaged       uint64 `json:"engaged"`            // times this leader asked the auxiliary nodes to vote
	Suspicions    uint64 `json:"suspicions"`         // recoveries started because votes may have been lost
	Heals         uint64 `json:"heals"`              // recoveries completed
	Snapshots     uint64 `json:"snapshots"`          // snapshots written
	Reloaded      uint64 `json:"reloaded,omitempty"` // slots reread from disk for peers or subscribers
	SnapInstalls  uint64 `json:"snap_installs"`      // snapshots received from a peer and installed
	SnapSent      uint64 `json:"snap_sent"`          // snapshots fully sent to a peer

	// Timed counts the commands that this replica proposed and applied. The next three fields sum the time that they
	// spent until their batch was proposed, until it was chosen, and until it was answered. Unlike the histograms, they
	// give each command the same weight, whatever the size of its batch.
	Timed       uint64 `json:"timed_commands"`
	BatchNanos  uint64 `json:"batch_total_ns"`
	QuorumNanos uint64 `json:"quorum_total_ns"`
	ApplyNanos  uint64 `json:"apply_total_ns"`
	// These sum the time that Queries waited for a quorum to confirm the leader, and then for their answers.
	ConfirmNanos uint64 `json:"confirm_total_ns"`
	AnswerNanos  uint64 `json:"answer_total_ns"`

	// If the counters are summed over all groups, Activity describes the group in which requests spent the most time.
	Activity Activity `json:"activity"`
	Tuning   Tuning   `json:"tuning"`

	CPULimit           CPULimit `json:"cpu_limit,omitzero"`
	BatchIntervalNanos int64    `json:"batch_interval_ns,omitempty"` // the current one; see Config.BatchInterval

	PerCommand CommandStages `json:"per_command"`

	Instances *Instances `json:"instances,omitempty"` // nil in multi mode
	Takeovers *Takeovers `json:"takeovers,omitempty"` // nil in basic mode, which has no leader
	Leads     bool       `json:"leads,omitempty"`     // this replica believes that it is the leader
	// messages rejected because this replica had promised a higher ballot
	Stale uint64 `json:"stale"`

	Fsyncs       uint64  `json:"fsyncs"`
	Fsync        Latency `json:"fsync"` // duration of the system call alone
	WALBytes     uint64  `json:"wal_bytes"`
	WALRecords   uint64  `json:"wal_records"`
	LogWaits     uint64  `json:"log_waits"`      // times the log waited for disk space or file descriptors
	LogWaitNanos uint64  `json:"log_wait_ns"`    // total duration of the completed waits
	NetBytesSent uint64  `json:"net_bytes_sent"` // bytes sent to peers and clients
	MessagesSent uint64  `json:"messages_sent"`  // frames sent to peers and clients
	HeapBytes    uint64  `json:"heap_bytes"`     // live objects and garbage not yet collected
	GCCount      uint64  `json:"gc_count"`
	Mallocs      uint64  `json:"mallocs"`    // heap allocations, including tiny ones
	CPUNanos     uint64  `json:"cpu_ns"`     // user and system time of the process
	UptimeNanos  uint64  `json:"uptime_ns"`  // time since the node started
	BuffersHeld  int64   `json:"buffers"`    // wire buffers currently in use
	Goroutines   int     `json:"goroutines"` // goroutines in the process
	Procs        int     `json:"gomaxprocs"` // the value of GOMAXPROCS
	StateHash    string  `json:"state_hash,omitempty"`
}

// Takeovers counts this node's attempts to become leader and the slots that it had to complete after winning.
type Takeovers struct {
	Prepared   uint64 `json:"prepared"`   // ballots started
	Won        uint64 `json:"won"`        // ballots that won the election
	Reproposed uint64 `json:"reproposed"` // slots proposed again with a value found in an earlier vote
	Holes      uint64 `json:"holes"`      // slots filled with no-ops because no vote was found
	// total time from winning an election until the Reproposed and Holes slots were chosen
	FillNanos uint64 `json:"fill_ns"`
}

// Plus returns the field-wise sum, for combining nodes or intervals.
func (t Takeovers) Plus(o Takeovers) Takeovers {
	return Takeovers{t.Prepared + o.Prepared, t.Won + o.Won, t.Reproposed + o.Reproposed, t.Holes + o.Holes,
		t.FillNanos + o.FillNanos}
}

// Minus returns the increase since the earlier reading o.
func (t Takeovers) Minus(o Takeovers) Takeovers {
	return Takeovers{t.Prepared - o.Prepared, t.Won - o.Won, t.Reproposed - o.Reproposed, t.Holes - o.Holes,
		t.FillNanos - o.FillNanos}
}

// Instances counts the outcomes of the Paxos instances that this node proposed in or completed, in the modes where any
// node may propose.
type Instances struct {
	Ballots   uint64 `json:"ballots"`   // single-slot ballots started
	Duels     uint64 `json:"duels"`     // ballots abandoned because of a higher one
	Won       uint64 `json:"won"`       // slots chosen with a batch proposed here
	Displaced uint64 `json:"displaced"` // batches proposed again because another value took their slot
	Holes     uint64 `json:"holes"`     // slots left open by other nodes and completed here
	HoleNanos uint64 `json:"hole_ns"`   // total time that the slots in Holes were inactive before being chosen

	// The remaining fields apply to fast mode. Recovered counts the slots that the coordinator completed with a classic
	// ballot, after a collision or too few votes.
	Fast       uint64 `json:"fast,omitempty"`       // how many of the slots in Won were chosen in a fast round
	Collisions uint64 `json:"collisions,omitempty"` // slots with votes for several values
	Recovered  uint64 `json:"recovered,omitempty"`
}

// Plus returns the field-wise sum, for combining nodes or intervals.
func (i Instances) Plus(o Instances) Instances {
	return Instances{i.Ballots + o.Ballots, i.Duels + o.Duels, i.Won + o.Won, i.Displaced + o.Displaced,
		i.Holes + o.Holes, i.HoleNanos + o.HoleNanos,
		i.Fast + o.Fast, i.Collisions + o.Collisions, i.Recovered + o.Recovered}
}

// Minus returns the increase since the earlier reading o.
func (i Instances) Minus(o Instances) Instances {
	return Instances{i.Ballots - o.Ballots, i.Duels - o.Duels, i.Won - o.Won, i.Displaced - o.Displaced,
		i.Holes - o.Holes, i.HoleNanos - o.HoleNanos,
		i.Fast - o.Fast, i.Collisions - o.Collisions, i.Recovered - o.Recovered}
}

func instances(s *paxos.BasicStats, tick time.Duration) *Instances {
	return &Instances{Ballots: s.Rounds, Duels: s.Duels, Won: s.Won, Displaced: s.Displaced, Holes: s.Holes,
		HoleNanos: s.HoleTicks * uint64(tick)}
}

func fastRounds(s *paxos.FastStats, tick time.Duration) *Instances {
	return &Instances{
		Ballots: s.Prepared, Won: s.Won, Displaced: s.Displaced, Holes: s.Holes, HoleNanos: s.HoleTicks * uint64(tick),
		Fast: s.Fast, Collisions: s.Collisions, Recovered: s.Recovered,
	}
}

// Latency summarizes a histogram. All fields except Count are in nanoseconds. Values above one minute are recorded as
// one minute.
type Latency struct {
	P50   int64 `json:"p50"`
	P90   int64 `json:"p90"`
	P99   int64 `json:"p99"`
	P999  int64 `json:"p999"`
	Max   int64 `json:"max"`
	Mean  int64 `json:"mean"`
	Count int64 `json:"count"`
}

// readProcess fills in the process-wide metrics.
func (m *Metrics) readProcess() {
	samples := []metrics.Sample{
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/gc/cycles/total:gc-cycles"},
		{Name: "/gc/heap/allocs:objects"},
		{Name: "/gc/heap/tiny/allocs:objects"}, // allocs:objects counts each block of tiny allocations as one object
	}
	metrics.Read(samples)
	m.HeapBytes, m.GCCount = samples[0].Value.Uint64(), samples[1].Value.Uint64()
	m.Mallocs = samples[2].Value.Uint64() + samples[3].Value.Uint64()
	m.CPUNanos = measure.CPUNanos()
	m.Goroutines, m.Procs = runtime.NumGoroutine(), runtime.GOMAXPROCS(0)
	m.BuffersHeld = wire.Outstanding()
}

// CommandStages holds the time that the commands of all groups spent in each stage. Each command counts once, whatever
// the size of its batch, so a pause weighs as much as the commands that waited for it. Every replica records Disk; the
// others cover the commands that this node proposed.
type CommandStages struct {
	Batch  Latency `json:"batch"`  // until its batch was proposed
	Disk   Latency `json:"disk"`   // from the submission of this node's vote until the log had written it
	Quorum Latency `json:"quorum"` // from the proposal until it was chosen, which includes a quorum's Disk
	Apply  Latency `json:"apply"`  // from then until it was answered
}

// CPULimit describes the tightest CPU limit of the process's cgroups. It is zero if there is none. The counters are the
// kernel's: they start with the cgroup, and cover all its processes.
type CPULimit struct {
	Cores            float64 `json:"cores"`
	Periods          int64   `json:"periods"`           // in which the cgroup has run; one usually lasts 100 ms
	ThrottledPeriods int64   `json:"throttled_periods"` // in which it has used up its quota
	ThrottledNanos   int64   `json:"throttled_ns"`      // how long it was stopped, summed over all cores
}

func readCPULimit(w *duty.CPUWatch) CPULimit {
	l := w.Limit()
	return CPULimit{l.Cores, l.Periods, l.ThrottledPeriods, int64(l.Throttled)}
}

// readMetrics fills in the node-wide metrics.
func (n *Node) readMetrics(m *Metrics, reset bool) {
	w, t := n.wal.Stats(), n.net.Stats()
	m.Fsyncs, m.WALBytes, m.WALRecords = w.Fsyncs, w.Bytes, w.Records
	m.LogWaits = n.waiting.Times.Load()
	m.LogWaitNanos = n.waiting.Nanos.Load()
	m.Fsync = Latency(n.disk.Fsync.Read(reset))
	m.NetBytesSent = t.BytesSent + t.ClientBytesSent
	m.MessagesSent = t.FramesSent + t.ClientFramesSent
	m.PeerInvalid += n.invalid.Load()
	m.Busy += n.server.Busy.Load()
	m.ClientInvalid = n.server.Invalid.Load()
	m.CPULimit = readCPULimit(&n.cpu)
	m.BatchIntervalNanos = n.gate.Interval()
	m.UptimeNanos = uint64(time.Since(n.started))
}
