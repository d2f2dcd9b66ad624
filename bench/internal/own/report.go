package own

import (
	"cmp"
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench/internal/fault"
	"github.com/paxbench/paxbench/bench/internal/launch"
	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// Report implements runner.Subject.
func (r *Subject) Report(out *result.Result) {
	c := r.config
	r.describeStore(out)
	out.System, out.Stages = r.describe(), r.spent.stages
	out.Throughput.Resent, out.Throughput.Busy = r.traffic.Resent, r.traffic.Busy
	out.Nodes = r.spent.nodes
	if len(out.Throttling) == 0 { // the runner reads the cgroups only of processes that it has started
		out.Throttling = r.spent.throttling
	}
	for i := range out.Nodes {
		out.Nodes[i].Auxiliary = r.isAuxiliary(wire.NodeID(out.Nodes[i].Node))
	}
	out.ClientRoundTrip = r.clientTrip(out)
	if c.engineSyncTime() > 0 && (c.Engine.Store != "" || c.NodeBinary != "") {
		runner.Note(out, "--sync-time slowed the log and the snapshots, but not the files of the state machine")
	}
	if p50 := out.Limits.FsyncP50; c.engineSyncTime() > 0 && p50 > int64(c.SyncTime) {
		runner.Note(out, "this disk's own syncs take %s, which is more than --sync-time", result.Duration(p50))
	}
	if s := &r.spent; s.answerNanos > 0 {
		out.SetReadBreakdown(int64(s.confirmNanos/max(s.queries, 1)), int64(s.answerNanos/max(s.queries, 1)))
	}
	r.recordSettings(out)
	r.addShapedTrips(out.Nodes)
	out.Stale = r.spent.stale
	if r.spent.chosen > 0 {
		runner.Figure(out, "chosen_slots", r.spent.chosen)
	}
	if i := r.spent.instances; i != (result.Instances{}) {
		out.Instances = &i
	}
	if t := r.spent.takeovers; t != (result.Takeovers{}) {
		out.Takeovers = &t
	}
	r.safety(out)
	r.describeProgram(out)
	r.assess(out)
	if l := r.duels.livelock; l != nil {
		l.addTo(out)
	}
}

func (r *Subject) isAuxiliary(id wire.NodeID) bool {
	if r.cluster != nil {
		return slices.Contains(r.config.Engine.AuxiliaryNodes(), id)
	}
	return slices.ContainsFunc(r.members, func(m admin.Replica) bool { return m.Node == id && m.Auxiliary })
}

// addShapedTrips raises each node's round trip to a quorum to the time that the proxies add. A node measures short round
// trips only as far as its proxy.
func (r *Subject) addShapedTrips(nodes []result.Node) {
	c := r.config
	quorums, _ := paxos.ParseQuorums(c.Engine.Quorums) // "" gives the zero value, a majority
	for i := range nodes {
		n := &nodes[i]
		if !c.Network.Shaped() || n.Activity.Elapsed == 0 {
			continue
		}
		trips := []time.Duration{0}
		for peer := 1; peer <= c.Nodes; peer++ {
			if peer != n.Node {
				trips = append(trips, c.Network.Between(n.Node, peer))
			}
		}
		slices.Sort(trips)
		n.Activity.RoundTrip = max(n.Activity.RoundTrip, uint64(trips[quorums.Of(c.Nodes).Accept-1]))
	}
}

// describe returns the engine's promises and timeouts. They are unknown for a running cluster.
func (r *Subject) describe() *result.System {
	c := r.config
	if c.Running {
		return nil
	}
	policy, _ := wal.ParsePolicy(c.Engine.Fsync)
	election := "adapts between 100 and 600 ms"
	if t := c.Engine.ElectionTimeout; t > 0 {
		election = t.String()
	}
	state := cmp.Or(c.Engine.Store, "memory")
	if r.spent.tuning.OnDisk {
		state = "disk"
	} else if c.NodeBinary != "" {
		state = "memory"
	}
	silentNode := "a silent node is left after 250 ms"
	if hidden.In(&c.Load).Duel {
		silentNode = "each client stays at its node"
	}
	return &result.System{
		Name: "paxbench", Durable: policy.Mode == wal.Always, Linearizable: c.Load.ReadMode != load.ReadStale,
		Settings: []string{
			"fsync: " + cmp.Or(c.Engine.Fsync, "always"),
			"state: " + state,
			"election timeout: " + election + "; none if the leader's connections close",
			"client reconnect pause: 2 to 100 ms; " + silentNode,
			"request timeout: " + c.Timeout.String(),
			"retries: until the request timeout",
		},
	}
}

// Degraded implements runner.Degraded.
func (r *Subject) Degraded() bool { return r.cluster == nil && len(r.spent.downtimes) > 0 }

// Downtimes implements runner.Degraded.
func (r *Subject) Downtimes() []runner.Downtime { return r.spent.periods }

func (r *Subject) safety(out *result.Result) {
	v := &r.verdict
	for _, rec := range r.recordings {
		rec.deliver(r.config)
	}
	out.SetSafety(v.findings, len(v.diverged)+len(v.log.Findings) > 0)
	out.Safety.Details = append(out.Safety.Details, v.diverged...)
	out.Safety.Details = append(out.Safety.Details, v.log.Findings...)
	out.Safety.Lost = max(out.Safety.Lost, uint64(v.log.Lost))
	out.Safety.Unread, out.Safety.Apart = v.unread, v.apart
	for _, rec := range r.recordings {
		rec.addVerdict(out)
	}
}

// ampleMemory is the GOMEMLIMIT from which a node has its full default memory budget.
const ampleMemory = 2 << 30

// assess adds the notes and invalidity reasons that only this engine's counters and audits reveal.
func (r *Subject) assess(out *result.Result) {
	note := func(format string, args ...any) { runner.Note(out, format, args...) }
	if r.cluster != nil && r.config.Engine.Fsync != "always" {
		note("fsync policy %s: an acknowledged write may not survive a power loss", r.config.Engine.Fsync)
	}
	if i := r.spent.instances; r.config.Engine.Mode == paxos.ModeFast.String() && i.Won > 0 {
		note("fast rounds: %d batches, %d of them chosen by a fast quorum; collisions in %d slots; %d slots recovered by the coordinator (%d of them with a prepare phase, %d with a no-op); %d batches displaced to another slot",
			i.Won, i.Fast, i.Collisions, i.Recovered, i.Ballots, i.Holes, i.Displaced)
	} else if i.Won > 0 {
		note("every slot was a separate Paxos instance: %d ballots for %d batches (%.2f each), %d duels, %d batches displaced to another slot, %d abandoned slots finished, on average %s after their last activity",
			i.Ballots, i.Won, runner.Figure(out, "ballots_per_batch", float64(i.Ballots)/float64(i.Won)), i.Duels, i.Displaced,
			i.Holes, runner.Figure(out, "hole_ns", time.Duration(i.HoleNanos/max(i.Holes, 1))).Round(time.Millisecond))
	}
	if n := r.spent.handovers; n > 0 {
		note("handovers by a leader whose links, disk or CPU were slow: %d", n)
	}
	if t := r.spent.takeovers; t.Won > 0 {
		note("leaders: %d elections won in %d ballots; new leaders re-proposed %d slots and filled %d holes with no-ops, in %s per takeover",
			t.Won, t.Prepared, t.Reproposed, t.Holes,
			runner.Figure(out, "takeover_ns", time.Duration(t.FillNanos/t.Won)).Round(10*time.Microsecond))
	}
	if r.guard.tripped != nil {
		out.Validity.Add(reason.NearQuota.New("%v", r.guard.tripped))
	}
	if r.cluster == nil {
		for _, s := range r.spent.downtimes {
			note("%s", s)
		}
		if out.Safety.Verdict == result.Unchecked && r.loaded != nil && r.loaded.Ledger.Acked > 0 && !r.unaudited() {
			out.Validity.Add(reason.NotReadBack.New("no replica could be read back: it is unknown whether the %d "+
				"acknowledged writes survived", r.loaded.Ledger.Acked))
		}
	}
	for _, n := range out.Nodes {
		if ops := r.spent.ops; n.Auxiliary && ops > 0 {
			note("node %d is an auxiliary node: %d fsyncs and %s of log while %d operations were acknowledged (%.4f fsyncs each); leaders engaged auxiliary nodes %d times",
				n.Node, n.Fsyncs, result.Bytes(float64(n.WALBytes)), ops,
				runner.Figure(out, "auxiliary_fsyncs_per_op", float64(n.Fsyncs)/float64(ops)),
				runner.Figure(out, "auxiliary_engaged", r.spent.engaged))
		}
	}
	if ByLease(&r.config.Load) {
		note("%d reads were answered by lease; %d times the lease expired during the read, which then fell back to a quorum",
			runner.Figure(out, "lease_reads", r.spent.leaseReads), runner.Figure(out, "lease_lapses", r.spent.leaseLapses))
	}
	if why := r.verdict.apart; why != "" {
		out.Validity.Add(reason.LogsNotCompared.New("%s; the nodes' logs were not compared", why))
	} else if r.verdict.complete && r.program != nil && (r.logsAreHere() || r.unaudited()) {
		note("all nodes were restarted from disk; their logs were compared in %d slots, and hold %d acknowledged "+
			"submissions at the right positions (%d more are covered by snapshots)",
			runner.Figure(out, "log_slots", r.verdict.log.Slots), runner.Figure(out, "log_submissions", r.verdict.log.Blocks),
			runner.Figure(out, "log_trimmed", r.verdict.log.Trimmed))
	} else if r.verdict.complete && !r.logsAreHere() {
		note("all nodes were restarted from disk and read back again; logs on other hosts or on volumes are not compared")
	} else if r.verdict.complete {
		note("all nodes were restarted from disk and read back again; their logs agree in %d slots and hold %d acknowledged submissions at the right positions with the right values (%d more are covered by snapshots)",
			runner.Figure(out, "log_slots", r.verdict.log.Slots), runner.Figure(out, "log_submissions", r.verdict.log.Blocks),
			runner.Figure(out, "log_trimmed", r.verdict.log.Trimmed))
	}
	// Only in basic mode is every no-op a hole. In the other modes, each new leader also proposes one.
	if n := r.verdict.log.Noops; n > 0 && r.config.Engine.Mode == paxos.ModeBasic.String() {
		note("the logs hold %d holes that were filled with no-ops", runner.Figure(out, "log_holes", n))
	}
	if r.cluster != nil {
		if share, ok := launch.MemoryShare(r.cluster); ok && share < ampleMemory {
			note("the run shares a cgroup's memory limit, so each node had a GOMEMLIMIT of %s", result.Bytes(float64(share)))
		}
	}
	if r.config.ProxyFaults() {
		note("all links went through proxies in the generator's process to inject network faults, which adds latency")
	}
}

// CaughtUpFrom implements runner.CatchUp.
func (r *Subject) CaughtUpFrom(i *fault.Injected) string {
	for _, n := range r.spent.nodes {
		if n.SnapInstalls > 0 && slices.Contains(i.Nodes, wire.NodeID(n.Node)) {
			return "from a peer's snapshot and its log"
		}
	}
	return "from a peer's log"
}
