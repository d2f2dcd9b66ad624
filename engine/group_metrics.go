package engine

import (
	"github.com/paxbench/paxbench/engine/internal/measure"
	"github.com/paxbench/paxbench/engine/paxos"
)

// stagesMax is the largest number of groups for which each group gets its own histograms. Above it, all groups share
// one set, because thousands of sets would take gigabytes.
const stagesMax = 16

func (n *Node) newStages() measure.Stages {
	if n.driver != nil {
		return measure.Stages{}
	}
	if n.c.Groups > stagesMax && len(n.groups) > 0 {
		return n.groups[0].stages
	}
	return measure.NewStages()
}

// Metrics returns the group's counters and latency histograms.
func (g *Group) Metrics() Metrics { return g.metrics(false, false) }

// ResetMetrics is like Metrics, but also resets the histograms.
func (g *Group) ResetMetrics() Metrics { return g.metrics(false, true) }

// metrics returns the group's metrics. If all is set, the counters are summed over all groups of the node. The histograms
// still cover only group g, because merging the histograms of thousands of groups would be slow.
func (g *Group) metrics(all, reset bool) Metrics {
	m, groups := g.counts(), []*Group{g}
	if all {
		groups = g.node.groups
		for _, o := range g.node.groups {
			if o != g {
				m.add(o.counts())
			}
		}
	}
	read := func(h *measure.Histogram) Latency { return Latency(h.Read(reset)) }
	m.Queue = read(g.stages.Queue)
	m.Batch = read(g.stages.Batch)
	m.WAL = read(g.stages.WAL)
	m.Quorum = read(g.stages.Quorum)
	m.Apply = read(g.stages.Apply)
	m.Learn = read(g.stages.Learn)
	m.Activity = g.node.busiest(groups, reset)
	c := &g.node.perCommand
	m.PerCommand = CommandStages{read(&c.Batch), read(&c.Disk), read(&c.Quorum), read(&c.Apply)}
	m.Tuning = g.tuning()
	g.node.readMetrics(&m, reset)
	m.readProcess()
	return m
}

// add adds another group's counts.
func (m *Metrics) add(o Metrics) {
	for _, c := range []struct {
		to *uint64
		n  uint64
	}{
		{&m.Slots, o.Slots}, {&m.Noops, o.Noops}, {&m.Blocks, o.Blocks}, {&m.Commands, o.Commands},
		{&m.LeaseReads, o.LeaseReads},
		{&m.LeaseLapses, o.LeaseLapses}, {&m.Repeats, o.Repeats}, {&m.Refused, o.Refused}, {&m.Malformed, o.Malformed},
		{&m.Queries, o.Queries},
		{&m.Busy, o.Busy}, {&m.Expired, o.Expired}, {&m.PeerFrames, o.PeerFrames}, {&m.PeerDropped, o.PeerDropped},
		{&m.PeerInvalid, o.PeerInvalid},
		{&m.Elections, o.Elections}, {&m.LossesOfLead, o.LossesOfLead}, {&m.Engaged, o.Engaged},
		{&m.Handovers, o.Handovers},
		{&m.Suspicions, o.Suspicions}, {&m.Heals, o.Heals},
		{&m.Snapshots, o.Snapshots}, {&m.SnapInstalls, o.SnapInstalls}, {&m.SnapSent, o.SnapSent}, {&m.Stale, o.Stale},
		{&m.Reloaded, o.Reloaded}, {&m.Timed, o.Timed}, {&m.BatchNanos, o.BatchNanos}, {&m.QuorumNanos, o.QuorumNanos},
		{&m.ApplyNanos, o.ApplyNanos}, {&m.ConfirmNanos, o.ConfirmNanos}, {&m.AnswerNanos, o.AnswerNanos},
	} {
		*c.to += c.n
	}
	m.Leads = m.Leads || o.Leads
	if m.Instances != nil {
		*m.Instances = m.Instances.Plus(*o.Instances)
	}
	if m.Takeovers != nil {
		*m.Takeovers = m.Takeovers.Plus(*o.Takeovers)
	}
}

// counts returns a Metrics with only the group's own counters filled in.
func (g *Group) counts() Metrics {
	a, l, r, s := &g.applier.Count, &g.loop.Count, &g.requests.Count, &g.snapshots.Count
	m := Metrics{
		Node: g.node.c.Node, Group: g.id,
		Slots: a.Slots.Load(), Noops: a.Noops.Load(), Blocks: a.Blocks.Load(), Commands: a.Commands.Load(),
		LeaseReads: a.LeaseReads.Load(), LeaseLapses: a.LeaseLapses.Load(), Reloaded: l.Reloaded.Load(),
		Repeats: a.Repeats.Load(), Refused: a.Refused.Load(), Malformed: a.Malformed.Load(), Queries: a.Queries.Load(),
		Busy: r.Busy.Load(), Expired: r.Expired.Load(), PeerFrames: l.PeerFrames.Load(),
		PeerDropped: l.PeerDropped.Load() + s.Dropped.Load(),
		PeerInvalid: l.PeerInvalid.Load(), Elections: l.Elections.Load(), LossesOfLead: l.Losses.Load(),
		Handovers:  l.Handovers.Load(),
		Engaged:    l.Engaged.Load(),
		Suspicions: l.RecoveriesStarted.Load(), Heals: l.RecoveriesDone.Load(),
		Snapshots: s.Written.Load(), SnapInstalls: s.Installed.Load(), SnapSent: s.Sent.Load(),
		Timed: a.Timed.Load(), BatchNanos: a.BatchNanos.Load(), QuorumNanos: a.QuorumNanos.Load(),
		ApplyNanos: a.ApplyNanos.Load(), ConfirmNanos: a.ConfirmNanos.Load(), AnswerNanos: a.AnswerNanos.Load(),
	}
	st := g.loop.Status()
	m.Stale, m.Leads = st.Stale, st.Role == paxos.Leader && !g.node.down()
	switch g.node.c.Mode {
	case paxos.ModeBasic:
		m.Instances = instances(&st.Basic, g.node.c.Tick)
	case paxos.ModeFast:
		m.Instances = fastRounds(&st.Fast, g.node.c.Tick)
	}
	if g.node.c.Mode != paxos.ModeBasic {
		m.Takeovers = &Takeovers{l.Prepared.Load(), m.Elections, l.Reproposed.Load(), l.Holes.Load(),
			l.FillNanos.Load()}
	}
	return m
}
