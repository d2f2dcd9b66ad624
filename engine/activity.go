package engine

import (
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// Activity says how busy the serial resources of one group were, with what, and why its commands waited. Like the
// histograms of Metrics, it covers the time since the last reset. Times are in nanoseconds, and include waiting for a core.
type Activity struct {
	Group    wire.GroupID `json:"group"`
	Elapsed  uint64       `json:"elapsed_ns"`
	Requests uint64       `json:"requests_ns"` // the total time that commands and queries spent in this replica

	Loop    uint64       `json:"loop_ns"` // running the protocol and building batches
	Applier ApplierTimes `json:"applier_ns"`

	Batches     uint64     `json:"batches"`
	FullBatches uint64     `json:"full_batches"` // batches that left commands behind, because of Config.BatchBytes
	Waits       BatchWaits `json:"batch_waits_ns"`

	// All groups of a node share the log. One write of it includes the sync, if the policy waits for that.
	Log        uint64 `json:"log_ns"`
	LogWrites  uint64 `json:"log_writes"`
	LogBytes   uint64 `json:"log_bytes"`
	LogFastest uint64 `json:"log_fastest_ns"` // the shortest write since the node started

	RoundTrip uint64 `json:"round_trip_ns"` // to the nearest quorum, or 0 if the transport does not measure it
}

// ApplierTimes divides the busy time of the goroutine that runs a state machine.
type ApplierTimes struct {
	Apply    uint64 `json:"apply"`
	Query    uint64 `json:"query"`    // without the queries that run in the background
	Commit   uint64 `json:"commit"`   // DiskStateMachine.Commit
	Snapshot uint64 `json:"snapshot"` // StateMachine.Snapshot and Restore
	Other    uint64 `json:"other"`    // sessions, replies, hashes and checks
}

// BatchWaits sums, by reason, the time that blocks of commands waited to be proposed.
type BatchWaits struct {
	Window   uint64 `json:"window"`             // Config.Window slots were in flight
	Pipeline uint64 `json:"pipeline"`           // fewer were, but the leader expected no gain from more
	Link     uint64 `json:"link"`               // the links to a quorum were full
	Delay    uint64 `json:"delay"`              // Config.BatchDelay
	Clients  uint64 `json:"clients"`            // the leader waited for the clients of the previous batch
	Disk     uint64 `json:"disk"`               // the log had too long a queue
	Applier  uint64 `json:"applier"`            // the state machine had too long a queue
	Memory   uint64 `json:"memory"`             // Config.MemoryBudget was used up
	LogFull  uint64 `json:"log_full"`           // only a snapshot could free space in the log
	Protocol uint64 `json:"protocol"`           // the protocol took no batch, as during a leadership transfer
	Interval uint64 `json:"interval,omitempty"` // Config.BatchInterval, or the interval under a CPU limit
}

// Tuning holds the settings that shape a node's performance, with their defaults filled in. See Config.
type Tuning struct {
	Window     int           `json:"window"`
	BatchBytes int           `json:"batch_bytes"`
	BatchDelay time.Duration `json:"batch_delay_ns"`
	Compress   bool          `json:"compress"`
	Fsync      string        `json:"fsync"`
	OnDisk     bool          `json:"on_disk"` // the state machine is a DiskStateMachine

	BatchInterval string `json:"batch_interval,omitempty"` // such as "2ms", or empty if it follows the CPU limit
}

func (g *Group) tuning() Tuning {
	c := &g.node.c
	t := Tuning{Window: c.Window, BatchBytes: c.BatchBytes, BatchDelay: c.BatchDelay, Compress: c.Compress,
		Fsync: c.Fsync.String(), OnDisk: g.view.Store != nil}
	if gate := &g.node.gate; gate.Fixed() {
		t.BatchInterval = time.Duration(gate.Interval()).String()
	}
	return t
}

// activityBase holds a group's counters as of the last reset.
type activityBase struct {
	mu sync.Mutex
	at Activity
}

func (a *Activity) counters() [24]*uint64 {
	t, w := &a.Applier, &a.Waits
	return [...]*uint64{&a.Elapsed, &a.Requests, &a.Loop, &a.Batches, &a.FullBatches, &a.Log, &a.LogWrites, &a.LogBytes,
		&t.Apply, &t.Query, &t.Commit, &t.Snapshot, &t.Other,
		&w.Window, &w.Pipeline, &w.Link, &w.Delay, &w.Clients, &w.Disk, &w.Applier, &w.Memory, &w.LogFull, &w.Protocol,
		&w.Interval}
}

// activity returns the group's activity without RoundTrip.
func (g *Group) activity(reset bool) Activity {
	g.base.mu.Lock()
	defer g.base.mu.Unlock()
	c, l, w, n := &g.applier.Count, &g.loop.Count, &g.loop.Count.Waits, g.node
	now := Activity{
		Group: g.id, Elapsed: uint64(time.Since(n.started)),
		Requests: c.BatchNanos.Load() + c.QuorumNanos.Load() + c.ApplyNanos.Load() + c.ConfirmNanos.Load() +
			c.AnswerNanos.Load(),
		Loop: l.BusyNanos.Load(), Applier: ApplierTimes(g.applier.Times()),
		Batches: l.Batches.Load(), FullBatches: l.FullBatches.Load(),
		Waits: BatchWaits{w.Window.Load(), w.Pipeline.Load(), w.Link.Load(), w.Delay.Load(), w.Clients.Load(),
			w.Disk.Load(), w.Applier.Load(), w.Memory.Load(), w.LogFull.Load(), w.Protocol.Load(), w.Interval.Load()},
		Log: n.disk.Nanos.Load(), LogWrites: n.disk.Writes.Load(), LogFastest: n.disk.Fastest.Load(),
		LogBytes: n.wal.Stats().Bytes,
	}
	since, base := now, g.base.at.counters()
	for i, counter := range since.counters() {
		*counter -= *base[i]
	}
	if reset {
		g.base.at = now
	}
	return since
}

// busiest returns the activity of the group in which requests spent the most time.
func (n *Node) busiest(groups []*Group, reset bool) (most Activity) {
	for i, g := range groups {
		if a := g.activity(reset); i == 0 || a.Requests > most.Requests {
			most = a
		}
	}
	var trips []time.Duration
	voters := n.Group(most.Group).loop.Members().Voters
	for _, id := range voters {
		if id == n.c.Node {
			trips = append(trips, 0)
		} else if d, ok := n.roundTrip(id); ok {
			if d > receiptSlack { // roundTrip may have deducted it
				d = max(d, n.links.State(id, n.nanotime()).RoundTrip)
			}
			trips = append(trips, d)
		}
	}
	if len(trips) > 0 {
		slices.Sort(trips)
		most.RoundTrip = uint64(trips[min(n.c.Quorums.Of(len(voters)).Accept, len(trips))-1])
	}
	return most
}
