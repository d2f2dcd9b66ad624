package engine

import (
	"github.com/paxbench/paxbench/engine/internal/aligned"
	"github.com/paxbench/paxbench/engine/paxos"
)

// counters holds a group's counters, grouped by the goroutine that writes them. The padding keeps different writers on
// different cache lines.
type counters struct {
	// Written by the loop.
	peerFrames, peerInvalid, elections, losses, engaged, busyLoop, recoveriesStarted, recoveriesDone,
	expired aligned.Uint64
	_ [64]byte
	prepared, reproposed, holes, fillNanos,
	reloaded aligned.Uint64

	// Written by the applier.
	slots, noops, blocks, commands, repeats, refused, malformed, queries, leaseReads, leaseLapses aligned.Uint64
	_                                                                                             [64]byte

	// Written by connections and by callers' goroutines.
	peerDropped, busy aligned.Uint64
	_                 [64]byte
}

// stages holds a latency histogram for each stage of a group's pipeline.
type stages struct {
	queue, batch, wal, quorum, apply, learn *histogram
}

// stagesMax is the largest number of groups for which each group gets its own histograms. Above it, all groups share
// one set, because thousands of sets would take gigabytes.
const stagesMax = 16

func (n *Node) newStages() stages {
	if n.driver != nil {
		return stages{}
	}
	if n.c.Groups > stagesMax && len(n.groups) > 0 {
		return n.groups[0].stages
	}
	return stages{newHistogram(), newHistogram(), newHistogram(), newHistogram(), newHistogram(), newHistogram()}
}

// Metrics returns the group's counters and latency histograms.
func (g *Group) Metrics() Metrics { return g.metrics(false) }

// ResetMetrics is like Metrics, but also resets the histograms.
func (g *Group) ResetMetrics() Metrics { return g.metrics(true) }

func (g *Group) metrics(reset bool) Metrics {
	m := g.counts()
	g.measured(&m, reset)
	return m
}

// metricsOfAll returns metrics whose counters are summed over all groups of the node. The histograms cover only group
// g, because merging the histograms of thousands of groups would be slow.
func (g *Group) metricsOfAll(reset bool) Metrics {
	m := g.counts()
	for _, o := range g.node.groups {
		if o != g {
			m.add(o.counts())
		}
	}
	g.measured(&m, reset)
	return m
}

// measured fills in the histograms and the node-wide and process-wide metrics.
func (g *Group) measured(m *Metrics, reset bool) {
	m.Queue, m.Batch, m.WAL = g.stages.queue.read(reset), g.stages.batch.read(reset), g.stages.wal.read(reset)
	m.Quorum, m.Apply, m.Learn = g.stages.quorum.read(reset), g.stages.apply.read(reset), g.stages.learn.read(reset)
	g.node.readMetrics(m, reset)
	m.readProcess()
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
		{&m.Suspicions, o.Suspicions}, {&m.Heals, o.Heals},
		{&m.Snapshots, o.Snapshots}, {&m.SnapInstalls, o.SnapInstalls}, {&m.SnapSent, o.SnapSent}, {&m.Stale, o.Stale},
		{&m.Reloaded, o.Reloaded},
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
	c, s := &g.count, &g.snapshots.Count
	m := Metrics{
		Node: g.node.c.Node, Group: g.id,
		Slots: c.slots.Load(), Noops: c.noops.Load(), Blocks: c.blocks.Load(), Commands: c.commands.Load(),
		LeaseReads: c.leaseReads.Load(), LeaseLapses: c.leaseLapses.Load(), Reloaded: c.reloaded.Load(),
		Repeats: c.repeats.Load(), Refused: c.refused.Load(), Malformed: c.malformed.Load(), Queries: c.queries.Load(),
		Busy: c.busy.Load() + c.busyLoop.Load(), Expired: c.expired.Load(), PeerFrames: c.peerFrames.Load(),
		PeerDropped: c.peerDropped.Load() + s.Dropped.Load(),
		PeerInvalid: c.peerInvalid.Load(), Elections: c.elections.Load(), LossesOfLead: c.losses.Load(),
		Engaged:    c.engaged.Load(),
		Suspicions: c.recoveriesStarted.Load(), Heals: c.recoveriesDone.Load(),
		Snapshots: s.Written.Load(), SnapInstalls: s.Installed.Load(), SnapSent: s.Sent.Load(),
	}
	g.statusMu.Lock()
	m.Stale, m.Leads = g.status.Stale, g.status.Role == paxos.Leader && !g.node.down()
	switch g.node.c.Mode {
	case paxos.ModeBasic:
		m.Instances = instances(&g.status.Basic, g.node.c.Tick)
	case paxos.ModeFast:
		m.Instances = fastRounds(&g.status.Fast, g.node.c.Tick)
	}
	if g.node.c.Mode != paxos.ModeBasic {
		m.Takeovers = &Takeovers{c.prepared.Load(), m.Elections, c.reproposed.Load(), c.holes.Load(),
			c.fillNanos.Load()}
	}
	g.statusMu.Unlock()
	return m
}
