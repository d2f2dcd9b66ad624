package engine

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/engine/internal/admission"
	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/commit"
	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/internal/flow"
	"github.com/paxbench/paxbench/engine/internal/membership"
	"github.com/paxbench/paxbench/engine/internal/replica"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// groupHost connects the parts of a group to each other and to the node. It implements request.Host, apply.Host,
// replica.Host, replica.Cluster and replica.Monitor.
type groupHost struct{ g *Group }

func (h groupHost) Now() int64       { return h.g.node.nanotime() }
func (h groupHost) LeaseTime() int64 { return h.g.node.leaseTime() }

func (h groupHost) Fail(err error) {
	h.g.node.fail(err)
	if errors.Is(err, ErrDiverged) { // even if the node was already stopping
		h.g.node.writeMarker(datadir.DivergedFile, err.Error())
	}
}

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
	} else if d := h.g.driver; d != nil {
		d.woken = true
	}
}

func (h groupHost) Run() {
	if d := h.g.driver; d != nil {
		d.woken = true
		d.d.c.Inline(h.g.id)
		return
	}
	h.g.node.scheduler.RunHere(int(h.g.id - 1))
}

func (h groupHost) Schedule() {
	if h.g.applying != nil {
		h.g.applying.Wake()
	}
}

// The log.

func (h groupHost) Submit(w *commit.Work) { h.g.node.syncer.Put(w) }
func (h groupHost) SyncNanos() int64      { return h.g.node.disk.SyncNanos.Load() }
func (h groupHost) Missing() uint32       { return h.g.node.waiting.Missing() }

func (h groupHost) Refusal(size int) wire.Status {
	if s := h.g.node.waiting.Refusal(); s != wire.StatusOK {
		return s
	}
	return h.g.node.headroom.Refusal(size)
}

// The network.

func (h groupHost) Send(to wire.NodeID, f *wire.Buffer) { h.g.node.links.Send(to, f) }
func (h groupHost) Addr(id wire.NodeID) string          { return h.g.addr(id) }

func (h groupHost) Contact(id wire.NodeID, addr string, trial bool) {
	h.g.node.addrs.Contact(h.g.id, id, addr, trial)
}

func (h groupHost) Link(to wire.NodeID, now int64) flow.State      { return h.g.node.links.State(to, now) }
func (h groupHost) DialState(to wire.NodeID) wire.DialState        { return h.g.node.dialState(to) }
func (h groupHost) RoundTrip(to wire.NodeID) (time.Duration, bool) { return h.g.node.roundTrip(to) }

func (h groupHost) Degraded(peer wire.NodeID) bool           { return h.g.node.speed.Degraded(peer) }
func (h groupHost) Displaced() wire.NodeID                   { return h.g.node.speed.Displaced() }
func (h groupHost) HandedOver(to wire.NodeID, reason string) { h.g.node.speed.HandedOver(to, reason) }

// The members.

func (h groupHost) OwnMembers(m paxos.Memberships) paxos.Memberships {
	return h.g.node.paxos(h.g.id).Own(m)
}

// CheckChange refuses to give a node a role that it lacks in group 1, or the address of another member.
func (h groupHost) CheckChange(ch paxos.Change) error {
	g, target := h.g, ch.Add
	if err := g.node.admission.CheckOrder(g.id, ch); err != nil {
		return refusedChange(err)
	}
	if ch.Move.Node != 0 {
		target = ch.Move
	}
	for _, m := range g.loop.Members().Configs[0].All() {
		if g.node.tcp != nil && m.Node != target.Node && membership.SameAddress(g.addr(m.Node), target.Addr) {
			return &MembersError{Reason: fmt.Sprintf("node %d is at %s", m.Node, cmp.Or(ch.Add.Addr, ch.Move.Addr))}
		}
	}
	return nil
}

func (h groupHost) MembersChanged(was, now *replica.Members) {
	h.g.node.admission.MembersChanged(was, now)
}

// simulatedLinks is a simulator's transport, which checks a new voter's links without TCP.
type simulatedLinks interface {
	CheckReach(g wire.GroupID, candidate wire.NodeID, voters []wire.Member, done func(refusal string))
}

func (h groupHost) ChecksReach() bool {
	_, simulated := h.g.node.net.(simulatedLinks)
	return (h.g.node.tcp != nil || simulated) && h.g.node.admission.HasHandshake()
}

func (h groupHost) CheckReach(m wire.Member, done func(refusal string)) {
	n := h.g.node
	voters := n.sponsor.OtherVoters(&h.g.view)
	if links, ok := n.net.(simulatedLinks); ok {
		links.CheckReach(h.g.id, m.Node, voters, done)
		return
	}
	h.g.spawn(func() { done(n.sponsor.CheckReach(m, voters)) }) // if that fails, the loop is stopping
}

func (h groupHost) Joining(id wire.NodeID) bool { return h.g.node.sponsor.Waits(id) }

// The node's identity.

func (h groupHost) AwaitsClearance() bool { return h.g.node.admission.AwaitsClearance() }
func (h groupHost) AwaitsInit() bool      { return h.g.node.admission.AwaitsInit() }
func (h groupHost) NewlyInvited() bool    { return h.g.node.admission.NewlyInvited() }
func (h groupHost) Voted()                { h.g.node.admission.Voted() }
func (h groupHost) Outdated(why string)   { h.g.node.admission.Outdated(why) }
func (h groupHost) NeedsPeers() bool      { return h.g.node.admission.NeedsPeers() }
func (h groupHost) AnyRecovering() bool   { return h.g.node.admission.State() == admission.VotesLost }

func (h groupHost) Recovering(on bool) {
	if on {
		h.g.node.admission.Recovering(h.g.id)
	} else {
		h.g.node.admission.Recovered(h.g.id, h.g.loop.LossesHandled())
	}
	if on || !h.AnyRecovering() {
		h.g.node.repairs.Recovering(on)
	}
}

func (h groupHost) NextUUID() (uint64, wire.FoundingStep) { return h.g.node.admission.NextUUID(h.g.id) }

func (h groupHost) LearnedUUID(u apply.UUID) { h.g.node.admission.LearnedUUID(u.Number, u.Confirmed) }

// The monitor.

func (h groupHost) Up() []wire.NodeID { return h.g.node.monitor.Up() }

func (h groupHost) NeedsHeartbeats() bool { return h.g.node.monitor.NeedsHeartbeats(&h.g.view) }
