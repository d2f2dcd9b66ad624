package engine

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/commit"
	"github.com/paxbench/paxbench/engine/internal/flow"
	"github.com/paxbench/paxbench/engine/internal/replica"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// groupHost connects the parts of a group to each other and to the node. It implements request.Host, apply.Host,
// replica.Host, replica.Cluster and replica.Monitor.
type groupHost struct{ g *Group }

func (h groupHost) Now() int64       { return h.g.node.nanotime() }
func (h groupHost) LeaseTime() int64 { return h.g.node.leaseTime() }
func (h groupHost) Fail(err error)   { h.g.node.fail(err) }

// The loop, as seen by requests and by the applier.

func (h groupHost) Leader() wire.NodeID                         { return h.g.loop.Leader() }
func (h groupHost) Epoch() wire.Ballot                          { return h.g.loop.Epoch() }
func (h groupHost) LeaseFrom() wire.Slot                        { return h.g.loop.Lease().From() }
func (h groupHost) LeaseHolds(b wire.Ballot) bool               { return h.g.loop.Lease().Holds(b) }
func (h groupHost) Progressed()                                 { h.g.loop.Nudge() }
func (h groupHost) Confirm(q *request.Query)                    { h.g.loop.Query(q) }
func (h groupHost) Resume(b *request.ReadBatch)                 { h.g.applier.Reads(b) }
func (h groupHost) Route(q *request.Query, mode wire.QueryMode) { h.g.route(q, mode) }

func (h groupHost) Wake() {
	if s := h.g.node.scheduler; s != nil {
		s.Wake(int(h.g.id - 1))
	}
}

func (h groupHost) Run() { h.g.node.scheduler.RunHere(int(h.g.id - 1)) }

func (h groupHost) Schedule() {
	if h.g.applying != nil {
		h.g.applying.Wake()
	}
}

// The log.

func (h groupHost) Submit(w *commit.Work) { h.g.node.syncer.Put(w) }
func (h groupHost) SyncNanos() int64      { return h.g.node.syncNanos.Load() }
func (h groupHost) Refusal() wire.Status  { return h.g.node.waiting.refusal() }
func (h groupHost) Missing() uint32       { return h.g.node.waiting.missing() }

// The network.

func (h groupHost) Send(to wire.NodeID, f *wire.Buffer) { h.g.node.links.Send(to, f) }
func (h groupHost) Addr(id wire.NodeID) string          { return h.g.addr(id) }

func (h groupHost) Contact(id wire.NodeID, addr string, trial bool) {
	h.g.node.contact(h.g.id, id, addr, trial)
}

func (h groupHost) ServesFollowers(peer wire.NodeID) bool {
	ok, _ := h.g.node.servesFollowers(peer)
	return ok
}

func (h groupHost) Link(to wire.NodeID, now int64) flow.State      { return h.g.node.links.State(to, now) }
func (h groupHost) RoundTrip(to wire.NodeID) (time.Duration, bool) { return h.g.node.roundTrip(to) }

// The members.

func (h groupHost) OwnMembers(m paxos.Memberships) paxos.Memberships {
	return h.g.node.paxos(h.g.id).Own(m)
}

// CheckChange refuses to give a node the address of another member, and to add a read replica while a member may not
// support read replicas.
func (h groupHost) CheckChange(ch paxos.Change) error {
	g, target := h.g, ch.Add
	if ch.Move.Node != 0 {
		target = ch.Move
	}
	configs := g.loop.Members().Configs
	for _, m := range configs[0].All() {
		if g.node.tcp != nil && m.Node != target.Node && sameAddr(g.addr(m.Node), target.Addr) {
			return &MembersError{Reason: fmt.Sprintf("node %d is at %s", m.Node, cmp.Or(ch.Add.Addr, ch.Move.Addr))}
		}
	}
	if reg := g.node.registry.Load(); reg != nil && ch.ReadReplica {
		if old := reg.WithoutReadReplicas(idsOf(configs)); old != 0 {
			return &MembersError{Reason: fmt.Sprintf("node %d does not answer, or runs a build that does not support "+
				"read replicas: start it with a newer build", old)}
		}
	}
	return nil
}

// MembersChanged schedules a new check of the identity of each peer that has become a member or a voter.
func (h groupHost) MembersChanged(was, now *replica.Members) {
	h.g.node.warnIfGrown(now.Newest())
	reg := h.g.node.registry.Load()
	if was == nil || reg == nil {
		return
	}
	for _, id := range now.Senders {
		if !slices.Contains(was.Senders, id) || slices.Contains(now.Voters, id) && !slices.Contains(was.Voters, id) {
			reg.JudgeAgain(id)
			h.g.node.notePeerNews()
		}
	}
}

// The node's identity.

func (h groupHost) Voted() {
	if reg := h.g.node.registry.Load(); reg != nil {
		reg.Voted()
	}
}

func (h groupHost) Recovering(on bool) {
	n := h.g.node
	defer n.noteCaughtUp()
	if h.g.tornTail.Swap(false) {
		defer n.tornTailGroups.Dec()
	}
	switch was := h.g.recovering.Swap(on); {
	case on == was:
		return
	case on:
		n.recoveringGroups.Inc()
		n.recoverAll(fmt.Sprintf("group %d may have lost votes, and all groups share its log", h.g.id))
	default:
		n.recoveringGroups.Dec()
	}
	n.publishRecovering()
}

func (h groupHost) AnyRecovering() bool { return h.g.node.recoveringGroups.Load() > 0 }

// NextUUID lets group 1 choose and confirm the cluster UUID. The other groups only log the confirmed one.
func (h groupHost) NextUUID() (uint64, wire.FoundingStep) {
	reg := h.g.node.registry.Load()
	if reg == nil {
		return 0, 0
	}
	if h.g.id == 1 {
		return reg.Next(idsOf(h.g.loop.Members().Configs))
	}
	if own := reg.Own(); own.Flags&transport.Closed != 0 {
		return own.Founding, wire.FoundingClosed
	}
	return 0, 0
}

func (h groupHost) LearnedUUID(u apply.UUID) {
	if reg := h.g.node.registry.Load(); reg != nil {
		if err := reg.Learned(u.Number, u.Confirmed); err != nil { // pollIdentities retries the write
			h.g.log.Warn("cannot save the cluster UUID; will retry", "err", err)
		}
	}
}

// The monitor.

func (h groupHost) Up() []wire.NodeID { return h.g.node.monitor.peers.Up() }

func (h groupHost) NeedsHeartbeats() bool {
	g, w := h.g, &h.g.node.monitor
	beacon := wire.GroupID(w.beacon.Load())
	return beacon == 0 || beacon == g.id || g.id == 1 || w.uuidConfirmed.Load() && !g.applier.UUIDConfirmed()
}

// SupportQuiescence checks the peers' builds. Builds that predate read replicas would start an election when heartbeats
// stop.
func (h groupHost) SupportQuiescence(peers []wire.NodeID) bool {
	reg := h.g.node.registry.Load()
	return reg == nil || reg.WithoutReadReplicas(peers) == 0
}
