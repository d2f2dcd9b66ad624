// Package monitor does the periodic work of a node's idle groups, which get no ticks of their own. It detects failed
// peers, and asks for the snapshots after which old log segments can go.
package monitor

import (
	"log/slog"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/internal/duty"
	"github.com/paxbench/paxbench/engine/internal/replica"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// Monitor is the node-wide failure detector for a node with several groups. Idle groups quiesce (see
// paxos.Replica.Restful): their loops get no ticks and their leaders send no heartbeats. One monitor goroutine then
// does the following for all of them:
//
//   - It tracks which peers are up. Each node that leads any group keeps one group's heartbeats running as its liveness
//     signal. That group is called the beacon.
//   - It wakes the affected groups when a peer fails or comes back.
type Monitor struct {
	n          *duty.Node
	c          Config
	canQuiesce bool // idle groups may stop their heartbeats; requires multi mode and no leases

	peers *detector

	beacon        atomic.Uint32 // ID of the group whose heartbeats show that this node is up; 0 if it leads none
	uuidConfirmed atomic.Bool   // the cluster UUID is confirmed, so each group's leader must log the confirmation

	ticks uint64
	led   [2]leaderCounts
}

// Config holds the settings and the inputs of a Monitor.
type Config struct {
	Groups                          int
	Leases                          bool
	MinElectionTicks, ElectionTicks int

	Versioned    bool  // the state machine has versions
	SegmentBytes int64 // 0 for the default
	HoldMax      int   // see wal.Config

	Load      *replica.Load // receives the round-trip time
	RoundTrip func(wire.NodeID) (time.Duration, bool)
	UUID      func() (uuid uint64, confirmed bool)
}

// New returns the monitor of a node.
func New(node *duty.Node, c Config) *Monitor {
	return &Monitor{
		n: node, c: c, canQuiesce: c.Groups > 1 && node.Mode == paxos.ModeMulti && !c.Leases,
		peers: newDetector(c.MinElectionTicks, c.ElectionTicks+c.ElectionTicks/2),
	}
}

// CanQuiesce reports whether idle groups may stop their heartbeats.
func (m *Monitor) CanQuiesce() bool { return m.canQuiesce }

// Heard notes that bytes have arrived from a peer.
func (m *Monitor) Heard(from wire.NodeID) {
	if m.canQuiesce {
		m.peers.Heard(from)
	}
}

// Up returns the peers that are up.
func (m *Monitor) Up() []wire.NodeID { return m.peers.Up() }

// NeedsHeartbeats reports whether a group that this node leads must not quiesce.
func (m *Monitor) NeedsHeartbeats(g *duty.Group) bool {
	beacon := wire.GroupID(m.beacon.Load())
	if beacon == 0 || beacon == g.ID || g.ID == 1 {
		return true
	}
	return m.uuidConfirmed.Load() && !g.Applier.UUIDConfirmed()
}

// PeerGone notifies all groups that a peer's process has exited. This is only a hint, and is dropped if a group's
// mailbox is full.
func (m *Monitor) PeerGone(id wire.NodeID) {
	for _, g := range m.n.Groups {
		g.Loop.PeerGone(id)
	}
}

// Run runs the monitor until the node stops.
func (m *Monitor) Run() { await.Every(m.n.Stopping, m.n.Tick, m.Tick) }

// Tick does the monitor's work for one tick.
func (m *Monitor) Tick() {
	if m.c.Groups == 1 {
		return
	}
	m.ticks++
	if m.ticks%vacateTicks == 0 {
		m.vacate()
		m.saveVersions()
	}
	if m.ticks%replica.RoundTripTicks == 0 {
		m.measureRoundTrip()
	}
	if !m.canQuiesce {
		return
	}
	back, gone := m.peers.Tick()
	for _, id := range back { // tell the groups led by this node, because the peer may have missed slots
		for _, g := range m.n.Groups {
			if m.n.Leads(g) {
				g.Loop.PeerBack(id)
			}
		}
	}
	for _, id := range gone {
		if !plant.Is(plant.RestsBesideDead) {
			m.PeerGone(id) // notify the groups led by this node too, because they may have lost their quorum
		}
	}
	if !m.uuidConfirmed.Load() {
		if _, confirmed := m.c.UUID(); confirmed {
			m.uuidConfirmed.Store(true)
			for _, g := range m.n.Groups {
				if m.n.Leads(g) {
					g.Loop.Nudge()
				}
			}
		}
	}
	m.pickBeacon()
	m.wakeForBalancing()
	m.wakeForAppliers()
	if m.ticks%replica.SnapshotRetryTicks == 0 {
		now := leaderCounts{}
		for _, g := range m.n.Groups {
			g.RetrySnapshot()
			switch g.Loop.Leader() {
			case m.n.ID:
				now.own++
			case 0:
				now.leaderless++
			}
		}
		m.logLeaders(m.n.Log, now)
	}
}

// measureRoundTrip records the round-trip time to the nearest majority, from which the groups derive their windows.
func (m *Monitor) measureRoundTrip() {
	voters := m.n.Members().Voters
	trips := append(make([]time.Duration, 0, 16), 0) // starts with this node's own vote
	for _, id := range voters {
		if d, ok := m.c.RoundTrip(id); ok && id != m.n.ID {
			trips = append(trips, d)
		}
	}
	slices.Sort(trips)
	m.c.Load.SetRoundTrip(trips[min(len(voters)/2, len(trips)-1)])
}

// leaderCounts holds the number of groups that this node leads and the number with no known leader.
type leaderCounts struct{ own, leaderless int }

// logLeaders logs how many groups this node leads and how many have no leader. To avoid noise during elections, it logs
// new counts only after two consecutive calls have seen them.
func (m *Monitor) logLeaders(log *slog.Logger, now leaderCounts) {
	if now == m.led[0] && now != m.led[1] {
		log.Info("leading", "groups", now.own, "without_leader", now.leaderless)
		m.led[1] = now
	}
	m.led[0] = now
}

// pickBeacon keeps one of the groups that this node leads active, so that its heartbeats show the peers that the node
// is up.
func (m *Monitor) pickBeacon() {
	b := m.beacon.Load()
	if b != 0 && m.n.Leads(m.n.Groups[b-1]) {
		return
	}
	if b == 0 && m.ticks%8 != 0 {
		return
	}
	i := slices.IndexFunc(m.n.Groups, m.n.Leads)
	m.beacon.Store(uint32(i + 1)) // 0 if this node leads no group; its groups don't quiesce until this is set
	if i >= 0 {
		m.n.Groups[i].Loop.Nudge()
	}
}

// balanceTicks is how often, in ticks, an idle leader checks whether to transfer leadership to the preferred node.
const balanceTicks = 128

// wakeForBalancing wakes the idle groups that are waiting to transfer leadership to their preferred node. To spread the
// work, each call checks only one in balanceTicks groups.
func (m *Monitor) wakeForBalancing() {
	for i := int(m.ticks % balanceTicks); i < len(m.n.Groups); i += balanceTicks {
		if g := m.n.Groups[i]; g.Loop.AwaitsPreferred() {
			g.Loop.Nudge()
		}
	}
}

// applierScanTicks is how often, in ticks, the monitor looks at each group's applier.
const applierScanTicks = 16

// wakeForAppliers lets each group check on its applier. To spread the work, each call covers only some of the groups.
func (m *Monitor) wakeForAppliers() {
	for i := int(m.ticks % applierScanTicks); i < len(m.n.Groups); i += applierScanTicks {
		m.n.Groups[i].Loop.WatchApplier()
	}
}
