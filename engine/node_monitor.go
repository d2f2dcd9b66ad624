package engine

import (
	"log/slog"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// monitor is the node-wide failure detector and tick scheduler for a node with several groups. Idle groups quiesce (see
// paxos.Replica.Restful): their loops get no ticks and their leaders send no heartbeats. One monitor goroutine then
// does the following for all of them:
//
//   - It tracks which peers are up. Each node that leads any group keeps one group's heartbeats running as its liveness
//     signal. That group is called the beacon.
//   - It wakes the affected groups when a peer fails or comes back.
//   - It delivers ticks to the active groups, a limited number at a time. Otherwise thousands of simultaneous elections
//     would overload the node and none would finish.
type monitor struct {
	on         bool // the node has more than one group
	canQuiesce bool // idle groups may stop their heartbeats; requires multi mode and no leases

	mu            sync.Mutex                      // serializes additions to the peer list below
	all           atomic.Pointer[[]*peerLiveness] // every peer that has ever sent a frame
	up            atomic.Pointer[[]wire.NodeID]
	beacon        atomic.Uint32 // ID of the group whose heartbeats show that this node is up; 0 if it leads none
	uuidConfirmed atomic.Bool   // the cluster UUID is confirmed, so each group's leader must log the confirmation

	awake  []atomic.Uint64 // bitmap of the active groups, indexed by ID - 1; written by the loops
	ticks  uint64
	cursor int // index of the next group to get a round-robin tick
	led    [2]leaderCounts
}

// peerLiveness is the failure detector's state for one peer.
type peerLiveness struct {
	id    wire.NodeID
	heard atomic.Bool // a frame has arrived since the last tick

	// The remaining fields are owned by the monitor goroutine.
	away    bool
	silent  int    // ticks since the last frame
	samples int    // number of ticks in which a frame arrived
	longest [2]int // longest gap between frames, in ticks, in the current and the previous period
}

// trackedPeersMax is the most peers that the monitor tracks. If a group has a member that is not tracked, the group
// keeps sending heartbeats even when idle.
const trackedPeersMax = 4 * wire.NodesMax

func (w *monitor) start(c *Config) {
	w.on = c.Groups > 1
	w.canQuiesce = w.on && c.Mode == paxos.ModeMulti && c.Lease == 0
	w.awake = make([]atomic.Uint64, (max(c.Groups, 0)+63)/64)
	w.all.Store(&[]*peerLiveness{})
	w.up.Store(&[]wire.NodeID{})
}

// heard records that a frame has arrived from peer id.
func (w *monitor) heard(id wire.NodeID) {
	if !w.canQuiesce {
		return
	}
	for _, a := range *w.all.Load() {
		if a.id == id {
			if !a.heard.Load() {
				a.heard.Store(true)
			}
			return
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	all := *w.all.Load()
	if len(all) < trackedPeersMax && !slices.ContainsFunc(all, func(a *peerLiveness) bool { return a.id == id }) {
		a := &peerLiveness{id: id, away: true}
		a.heard.Store(true)
		all = append(slices.Clone(all), a)
		w.all.Store(&all)
	}
}

// runMonitor runs the monitor until the node stops.
func (n *Node) runMonitor() {
	ticker := time.NewTicker(n.c.Tick)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			n.monitorTick()
			if n.monitor.canQuiesce {
				n.giveTicks()
			}
		case <-n.stopping:
			return
		}
	}
}

// monitorTick does the monitor's work for one tick.
func (n *Node) monitorTick() {
	w := &n.monitor
	if !w.on {
		return
	}
	w.ticks++
	if w.ticks%vacateTicks == 0 {
		n.vacate()
	}
	if !w.canQuiesce {
		return
	}
	back, gone := n.detectFailures()
	for _, id := range back { // tell the groups led by this node, because the peer may have missed slots
		for _, g := range n.groups {
			if g.ledHere() {
				g.mailbox.PutUrgent(event{kind: eventBack, peer: id})
			}
		}
	}
	for _, id := range gone {
		if !plant.Is(plant.RestsBesideDead) {
			n.peerGone(id) // notify the groups led by this node too, because they may have lost their quorum
		}
	}
	if !w.uuidConfirmed.Load() {
		if reg := n.registry.Load(); reg != nil && reg.Own().Flags&transport.Closed != 0 {
			w.uuidConfirmed.Store(true)
			for _, g := range n.groups {
				if g.ledHere() {
					g.nudge()
				}
			}
		}
	}
	n.pickBeacon()
	n.wakeForBalancing()
	n.wakeForAppliers()
	if w.ticks%snapshotRetryTicks == 0 {
		now := leaderCounts{}
		for _, g := range n.groups {
			g.retrySnapshot(g.logBytes.Load(), wire.Slot(g.applied.Load()))
			switch wire.NodeID(g.leader.Load()) {
			case n.c.Node:
				now.own++
			case 0:
				now.leaderless++
			}
		}
		w.logLeaders(n.log, now)
	}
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
	asked := 0
	for _, id := range n.wal.Holders() {
		g := n.Group(id)
		if g == nil || n.c.auxiliary() || g.snapshots.Fault() != "" && n.monitor.ticks%snapshotRetryTicks != 0 {
			continue
		}
		if g.vacate() {
			if asked++; asked == vacateMax {
				return
			}
		}
	}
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

// tickedGroupsMax is the most groups that the monitor ticks in one tick interval. Half of this budget goes to the
// active groups with the lowest IDs. All nodes thus advance the same groups, which lets those groups finish their
// elections. The other half goes to the remaining active groups in rotation.
const tickedGroupsMax = 512

// giveTicks delivers a tick to the active groups. Ticks don't accumulate: a group that has not consumed its last tick
// gets no second one.
func (n *Node) giveTicks() {
	w, left := &n.monitor, tickedGroupsMax/2
	first := 0 // index of the first group that the first loop below did not reach
	give := func(g *Group) {
		if !g.tickDue.Swap(true) {
			g.nudge()
		}
		left--
	}
	for i := w.next(0); i >= 0 && left > 0; i = w.next(first) {
		give(n.groups[i])
		first = i + 1
	}
	left += tickedGroupsMax / 2
	for i := w.next(max(first, w.cursor)); i >= 0 && left > 0; i = w.next(w.cursor) {
		give(n.groups[i])
		w.cursor = i + 1
	}
	if left > 0 {
		w.cursor = 0
	}
}

// next returns the index of the first active group at or after index i, or -1 if there is none.
func (w *monitor) next(i int) int {
	for word := i / 64; word < len(w.awake); word++ {
		b := w.awake[word].Load()
		if word == i/64 {
			b &= ^uint64(0) << (i % 64)
		}
		if b != 0 {
			return word*64 + bits.TrailingZeros64(b)
		}
	}
	return -1
}

// wake records whether a group needs ticks.
func (w *monitor) wake(id wire.GroupID, on bool) {
	word, bit := &w.awake[(id-1)/64], uint64(1)<<((id-1)%64)
	if on {
		word.Or(bit)
	} else {
		word.And(^bit)
	}
}

// detectFailures returns the peers that have come back and those that have timed out since the last tick.
func (n *Node) detectFailures() (back, gone []wire.NodeID) {
	w := &n.monitor
	var up []wire.NodeID
	for _, a := range *w.all.Load() {
		if a.heard.Swap(false) {
			if a.away {
				back, a.away = append(back, a.id), false
			}
			a.note(a.silent + 1)
			a.silent = 0
		} else if a.silent++; !a.away && a.silent >= a.timeout(&n.c) {
			gone, a.away = append(gone, a.id), true
		}
		if !a.away {
			up = append(up, a.id)
		}
	}
	if len(back)+len(gone) > 0 {
		w.up.Store(&up)
	}
	return back, gone
}

// livenessPeriod is the number of samples in one measurement period, about half a minute of heartbeats by default. A
// long gap between a peer's frames affects that peer's timeout for at most two periods.
const livenessPeriod = 1500

// note records a gap of the given number of ticks between two frames.
func (a *peerLiveness) note(ticks int) {
	if a.samples++; a.samples%livenessPeriod == 0 {
		a.longest[0], a.longest[1] = 0, a.longest[0]
	}
	a.longest[0] = max(a.longest[0], ticks)
}

// timeout returns the number of ticks without a frame after which the peer is considered down. Like a follower's
// election timeout, it adapts to the observed gaps.
func (a *peerLiveness) timeout(c *Config) int {
	most := c.ElectionTicks + c.ElectionTicks/2
	if c.minElectionTicks == 0 || a.samples < livenessPeriod/10 {
		return most
	}
	return min(most, max(c.minElectionTicks, 4*max(a.longest[0], a.longest[1])))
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
		n.groups[i].nudge()
	}
}

// balanceTicks is how often, in ticks, an idle leader checks whether to transfer leadership to the preferred node.
const balanceTicks = 128

// wakeForBalancing wakes the idle groups that are waiting to transfer leadership to their preferred node. To spread the
// work, each call checks only one in balanceTicks groups.
func (n *Node) wakeForBalancing() {
	for i := int(n.monitor.ticks % balanceTicks); i < len(n.groups); i += balanceTicks {
		if g := n.groups[i]; g.awaitsPreferred.Load() {
			g.nudge()
		}
	}
}

func (g *Group) ledHere() bool { return wire.NodeID(g.leader.Load()) == g.node.c.Node }

// retrySnapshot asks the applier to check for an overdue snapshot, which it otherwise does only after applying a slot.
func (g *Group) retrySnapshot(logBytes int64, applied wire.Slot) {
	if g.snapshots.Overdue(logBytes, applied) && !g.snapAsked.Swap(true) {
		g.applier.put(applyItem{kind: applySnapshot})
	}
}

// supportQuiescence reports whether all the given nodes run a build that supports quiescence. Builds that predate read
// replicas do not, and would start an election when heartbeats stop.
func (n *Node) supportQuiescence(nodes []wire.NodeID) bool {
	reg := n.registry.Load()
	return reg == nil || reg.WithoutReadReplicas(nodes) == 0
}
