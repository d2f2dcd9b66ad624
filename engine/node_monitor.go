package engine

import (
	"cmp"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/paxbench/paxbench/engine/internal/liveness"
	"github.com/paxbench/paxbench/engine/internal/replica"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/base/await"
	"github.com/paxbench/paxbench/wire/plant"
)

// monitor is the node-wide failure detector for a node with several groups. Idle groups quiesce (see
// paxos.Replica.Restful): their loops get no ticks and their leaders send no heartbeats. One monitor goroutine then
// does the following for all of them:
//
//   - It tracks which peers are up. Each node that leads any group keeps one group's heartbeats running as its liveness
//     signal. That group is called the beacon.
//   - It wakes the affected groups when a peer fails or comes back.
type monitor struct {
	on         bool // the node has more than one group
	canQuiesce bool // idle groups may stop their heartbeats; requires multi mode and no leases

	peers *liveness.Detector

	beacon        atomic.Uint32 // ID of the group whose heartbeats show that this node is up; 0 if it leads none
	uuidConfirmed atomic.Bool   // the cluster UUID is confirmed, so each group's leader must log the confirmation

	ticks uint64
	led   [2]leaderCounts
}

func (w *monitor) start(c *Config) {
	w.on = c.Groups > 1
	w.canQuiesce = w.on && c.Mode == paxos.ModeMulti && c.Lease == 0
	w.peers = liveness.New(c.minElectionTicks, c.ElectionTicks+c.ElectionTicks/2)
}

// runMonitor runs the monitor until the node stops.
func (n *Node) runMonitor() { await.Every(n.stopping, n.c.Tick, n.monitorTick) }

// monitorTick does the monitor's work for one tick.
func (n *Node) monitorTick() {
	w := &n.monitor
	if !w.on {
		return
	}
	w.ticks++
	if w.ticks%vacateTicks == 0 {
		n.vacate()
		n.saveVersions()
	}
	if w.ticks%replica.RoundTripTicks == 0 {
		n.measureRoundTrip()
	}
	if !w.canQuiesce {
		return
	}
	back, gone := w.peers.Tick()
	for _, id := range back { // tell the groups led by this node, because the peer may have missed slots
		for _, g := range n.groups {
			if g.ledHere() {
				g.loop.PeerBack(id)
			}
		}
	}
	for _, id := range gone {
		if !plant.Is(plant.RestsBesideDead) {
			n.peerGone(id) // notify the groups led by this node too, because they may have lost their quorum
		}
	}
	if !w.uuidConfirmed.Load() {
		if _, confirmed := n.admission.UUID(); confirmed {
			w.uuidConfirmed.Store(true)
			for _, g := range n.groups {
				if g.ledHere() {
					g.loop.Nudge()
				}
			}
		}
	}
	n.pickBeacon()
	n.wakeForBalancing()
	n.wakeForAppliers()
	if w.ticks%replica.SnapshotRetryTicks == 0 {
		now := leaderCounts{}
		for _, g := range n.groups {
			g.applier.RetrySnapshot(g.loop.LogBytes(), g.applier.Applied())
			switch g.loop.Leader() {
			case n.c.Node:
				now.own++
			case 0:
				now.leaderless++
			}
		}
		w.logLeaders(n.log, now)
	}
}

// measureRoundTrip records the round-trip time to the nearest majority, from which the groups derive their windows.
func (n *Node) measureRoundTrip() {
	voters := n.groups[0].loop.Members().Voters
	trips := append(make([]time.Duration, 0, 16), 0) // starts with this node's own vote
	for _, id := range voters {
		if d, ok := n.roundTrip(id); ok && id != n.c.Node {
			trips = append(trips, d)
		}
	}
	slices.Sort(trips)
	n.busy.SetRoundTrip(trips[min(len(voters)/2, len(trips)-1)])
}

// Once every vacateTicks ticks, the monitor asks up to vacateMax groups to take a snapshot, so that the oldest log
// segment can be deleted.
const (
	vacateTicks = 5
	vacateMax   = 16
)

// vacate asks the groups that still have records in the oldest log segment to take a snapshot, so that the segment can
// be deleted. A group with few writes might otherwise not take one for a long time, and all later segments would stay
// on disk too.
func (n *Node) vacate() {
	holders := n.wal.Holders()
	if len(holders) == 0 || n.stretchExplainsLog() {
		return
	}
	asked := 0
	for _, id := range holders {
		g := n.Group(id)
		if g == nil || n.c.auxiliary() || g.snapshots.Fault() != "" && n.monitor.ticks%replica.SnapshotRetryTicks != 0 {
			continue
		}
		if g.applier.Vacate() {
			if asked++; asked == vacateMax {
				return
			}
		}
	}
}

// saveVersions asks for the snapshots that follow a rise of the state machine's version. All groups rise together but only a
// few may write at once, so the usual retries would take minutes.
func (n *Node) saveVersions() {
	if n.c.StateMachineVersion == 0 {
		return
	}
	asked := 0
	for _, g := range n.groups {
		if asked < vacateMax && g.snapshots.VersionUnsaved() && g.snapshots.Fault() == "" {
			g.applier.RetrySnapshot(g.loop.LogBytes(), g.applier.Applied())
			asked++
		}
	}
}

// stretchExplainsLog reports whether the log exceeds Config.holdMax only because large states have long snapshot intervals.
func (n *Node) stretchExplainsLog() bool {
	var extra int64
	for _, g := range n.groups {
		extra += 3 * g.snapshots.Stretch() // the interval, the retained log, and the writes during a snapshot
	}
	segments := extra / cmp.Or(n.c.SegmentBytes, wal.SegmentBytesDefault)
	return segments > 0 && n.wal.Stats().Live <= int64(n.c.holdMax())+segments
}

// leaderCounts holds the number of groups that this node leads and the number with no known leader.
type leaderCounts struct{ own, leaderless int }

// logLeaders logs how many groups this node leads and how many have no leader. To avoid noise during elections, it logs
// new counts only after two consecutive calls have seen them.
func (w *monitor) logLeaders(log *slog.Logger, now leaderCounts) {
	if now == w.led[0] && now != w.led[1] {
		log.Info("leading", "groups", now.own, "without_leader", now.leaderless)
		w.led[1] = now
	}
	w.led[0] = now
}

// pickBeacon keeps one of the groups that this node leads active, so that its heartbeats show the peers that the node
// is up.
func (n *Node) pickBeacon() {
	w := &n.monitor
	if b := w.beacon.Load(); b != 0 && n.groups[b-1].ledHere() || b == 0 && w.ticks%8 != 0 {
		return
	}
	i := slices.IndexFunc(n.groups, (*Group).ledHere)
	w.beacon.Store(uint32(i + 1)) // 0 if this node leads no group; its groups don't quiesce until this is set
	if i >= 0 {
		n.groups[i].loop.Nudge()
	}
}

// balanceTicks is how often, in ticks, an idle leader checks whether to transfer leadership to the preferred node.
const balanceTicks = 128

// wakeForBalancing wakes the idle groups that are waiting to transfer leadership to their preferred node. To spread the
// work, each call checks only one in balanceTicks groups.
func (n *Node) wakeForBalancing() {
	for i := int(n.monitor.ticks % balanceTicks); i < len(n.groups); i += balanceTicks {
		if g := n.groups[i]; g.loop.AwaitsPreferred() {
			g.loop.Nudge()
		}
	}
}

func (g *Group) ledHere() bool { return g.loop.Leader() == g.node.c.Node }

// applierScanTicks is how often, in ticks, the monitor looks at each group's applier.
const applierScanTicks = 16

// wakeForAppliers lets each group check on its applier. To spread the work, each call covers only some of the groups.
func (n *Node) wakeForAppliers() {
	for i := int(n.monitor.ticks % applierScanTicks); i < len(n.groups); i += applierScanTicks {
		n.groups[i].loop.WatchApplier()
	}
}
