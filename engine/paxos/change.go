package paxos

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// This file implements the leader's part of a membership change. A change goes through the steps below. If it stalls
// before it is proposed, the leader aborts it and nothing changes.
//
//	catching up  A new node receives heartbeats and fetches the chosen slots, by snapshot if necessary. It does not
//	             vote, and the current members continue without it. When a node is removed, the members that are
//	             needed for the new quorum catch up in this step too (catchup.go).
//	covering     Nodes of the new configuration promise the leader's ballot until they form a phase 1 quorum in it.
//	held         The caller may check that the other voters reach a new voter (change_joiner.go).
//	proposing    The leader proposes the change as the value of a slot, which the current members decide.
//	waiting      No-ops fill the slots up to the first slot that the new members decide.
//	inheriting   A quorum of the new members durably learns all earlier slots.
//
// A member that moves keeps its vote, and only its address differs in the next configuration. Instead of waiting for it
// to catch up, the leader dials it at the new address only, until it responds. A mistyped address is therefore never
// chosen: if the member does not respond, the leader returns to the old address.
//
// The inheriting step is needed because a slot is only guaranteed to be stored on a quorum of the members that decided
// it. Without the step, a few single-node changes could lead to a configuration that contains none of those nodes. For
// example, going from {2} to {2,3} to {3} would lose the slots that node 2 decided alone, and node 3 would not even
// know that it is a member. Two rules prevent this. A change begins only after the previous one has finished the
// inheriting step. And it is proposed only once a quorum of the new members has learned the slots that earlier
// configurations decided.

// A read replica is added by the same steps, except that it is not asked for promises because it does not vote.
// Promoting a read replica is the same as adding a node that has already caught up.

// membersMax is the maximum number of members, including read replicas, that a change may produce. The members, the
// nodes that are leaving and a joining node must together fit into a set of wire.NodesMax bits.
const membersMax = wire.NodesMax - 4

// Change describes a membership change: adding a node, removing a node, promoting a read replica or changing a node's
// address. It must request exactly one of these.
type Change struct {
	Add    wire.Member
	Remove wire.NodeID
	Move   wire.Member // a member and its new address

	ReadReplica bool        // whether Add is a read replica, which has no vote
	Promote     wire.NodeID // a read replica to turn into a voting member
}

// changing is the state of a membership change in progress.
type changing struct {
	on         bool
	next       wire.Membership
	join       int       // index of the joining node, or -1
	move       int       // index of the node whose address changes, or -1
	back       address   // the moved node's previous address
	asked      uint64    // heartbeat round that the moved node must answer from its new address
	present    bool      // the moved node has answered that round, but may not vote
	slot       wire.Slot // slot in which the change was proposed, or 0 before that
	since      uint64    // tick at which the change began
	progressed uint64    // tick at which the change last made progress
	ready      uint64    // last tick at which the future members had not caught up
	best       wire.Slot // highest chosen prefix that the joining node has reported
	mark       wire.LSN  // LSN of the leader's latest record when the change began
	waits      bool      // the change is waiting for space in the window; other proposals are blocked meanwhile
	stored     nodeSet   // see storedIncarnations
	approval   approval
	round      catchUp
	lag        lagSample
}

// These constants are timeouts for a change that has not been proposed yet, in multiples of ElectionTicks. changeStuck
// is how long the change may go without progress, and changeLong is how long it may take in total. With the defaults,
// changeLong is an hour, because a new node may need a large snapshot. To abort a change earlier, stop the joining
// node. changeBehind is the period at which the leader samples how far the future members lag.
const (
	changeStuck  = 20
	changeBehind = 30
	changeLong   = 12_000
)

// ChangeError explains why ChangeMembers refused a change. The membership is unchanged.
type ChangeError struct{ Reason string }

func (e *ChangeError) Error() string { return "paxos: membership not changed: " + e.Reason }

// ChangeMembers begins a membership change. The outcome is one of:
//
//	Taken      the change has begun; EventChanged or EventChangeFailed reports the result
//	Busy       another change is in progress, or this leader was only just elected
//	NotLeader  this replica is not the leader
//
// If the change is not possible, ChangeMembers returns Busy and a *ChangeError.
func (r *Replica) ChangeMembers(ch Change) (Outcome, error) {
	r.begin()
	if why := r.c.Fixed(); why != "" {
		return Busy, &ChangeError{why}
	}
	if r.proposer.leading == nil {
		return NotLeader, nil
	}
	return r.proposer.leading.beginChange(ch)
}

// ChangeEnded reports whether the next Output will report the end of a change.
func (r controls) ChangeEnded() bool {
	r.begin()
	ends := func(e Event) bool { return e.Kind == EventChanged || e.Kind == EventChangeFailed }
	return slices.ContainsFunc(r.out.Events, ends)
}

// Fixed returns the reason why the membership cannot be changed, or "" if it can. c must have its defaults applied.
func (c Config) Fixed() string {
	switch {
	case c.Mode != ModeMulti:
		return fmt.Sprintf("mode %v has a fixed membership; only mode %v can change it", c.Mode, ModeMulti)
	case c.Learn != LearnOne:
		return fmt.Sprintf("with learners %v the membership is fixed; it can change only with learners %v", c.Learn,
			LearnOne)
	case len(c.Auxiliary) != 0:
		return "with auxiliary nodes the membership is fixed"
	}
	return ""
}

// beginChange begins a membership change.
func (l *leader) beginChange(ch Change) (Outcome, error) {
	if l.change.on || !l.mayChange() {
		return Busy, nil
	}
	next, err := l.plan(ch)
	if err != nil {
		return Busy, err
	}
	return l.startChange(ch, next), nil
}

// mayChange reports whether all changes that were proposed so far are complete.
func (l *leader) mayChange() bool {
	return l.members.stable() && l.learner.chosen >= l.barrier && l.inherited
}

// startChange begins the valid change ch, which leads to the configuration next.
func (l *leader) startChange(ch Change, next wire.Membership) Outcome {
	now := l.members.current()
	if ch.Move.Node != 0 && now.Slot != 0 && slices.Equal(next.All(), now.All()) {
		// A chosen configuration already has this address, so there is nothing to change. The initial configuration
		// (now.Slot == 0) does not count, because its addresses come from each node's own settings.
		l.event(Event{Kind: EventChanged, Slot: now.Slot, To: now.From})
		return Taken
	}
	if ch.Move.Node == l.c.Self && len(now.Members) > 1 {
		l.leave(resignation{reason: "its address is changing, and another leader must verify the new one"})
		return NotLeader
	}
	g := changing{
		on: true, next: next, join: -1, move: -1, since: l.now, progressed: l.now, ready: l.now, mark: l.disk.lsn,
		round: catchUp{goal: l.learner.chosen, began: l.now, ticks: uint64(l.c.ElectionTicks)},
		lag:   lagSample{at: l.now, slots: l.learner.chosen},
	}
	switch {
	case ch.Add.Node != 0:
		g.join = l.members.contact(ch.Add, true)
		l.members.setAddr(g.join, ch.Add.Addr, true)
	case ch.Promote != 0:
		g.join = l.index(ch.Promote)
	case ch.Move.Node != 0 && ch.Move.Node != l.c.Self:
		g.move = l.index(ch.Move.Node)
		g.back = l.members.addrs[g.move]
		l.round++
		g.asked, l.reads.roundOpen = l.round, false
		l.members.setAddr(g.move, ch.Move.Addr, true)
	}
	if g.join >= 0 {
		l.peers[g.join].chosen, l.followers[g.join].seen = 0, 0
		l.members.joining = nodeSet(0).with(g.join)
		// Drop any earlier promise from the node, because it may have started over on an empty directory since.
		l.grants.nodes = l.grants.nodes.without(g.join)
	}
	l.change = g
	l.driveChange()
	return Taken
}

// plan validates ch and returns the configuration that it leads to.
func (l *leader) plan(ch Change) (next wire.Membership, err error) {
	refuse := func(format string, args ...any) (wire.Membership, error) {
		return wire.Membership{}, &ChangeError{fmt.Sprintf(format, args...)}
	}
	now := l.members.current()
	next = wire.Membership{Base: now.Slot, Last: now.Last}
	n, all := len(now.Members), now.All()
	known := func(n wire.NodeID) bool { return now.Has(n) || now.HasReadReplica(n) }
	asked := 0
	for _, n := range [...]wire.NodeID{ch.Add.Node, ch.Remove, ch.Promote, ch.Move.Node} {
		if n != 0 {
			asked++
		}
	}
	switch {
	case asked != 1:
		return refuse("a change must add, remove, promote or move exactly one node")
	case ch.ReadReplica && ch.Add.Node == 0:
		return refuse("a node can become a read replica only when it is added")
	case ch.Add.Node != 0 && now.Has(ch.Add.Node):
		return refuse("node %d is a member already", ch.Add.Node)
	case now.HasReadReplica(ch.Add.Node):
		return refuse("node %d is a read replica already: promote it to give it a vote", ch.Add.Node)
	case ch.Promote != 0 && !now.HasReadReplica(ch.Promote):
		return refuse("node %d is not a read replica", ch.Promote)
	case ch.Add.Node != 0 && now.Used(ch.Add.Node):
		return refuse("node id %d may have been used before, and ids are never used again; the next free id is %d",
			ch.Add.Node, now.Last+1)
	case ch.Add.Node != 0 && len(all) >= membersMax:
		return refuse("the cluster already has %d members, and the limit is %d", len(all), membersMax)
	case ch.Remove != 0 && !known(ch.Remove):
		return refuse("node %d is not a member", ch.Remove)
	case n == 1 && now.Has(ch.Remove):
		return refuse("node %d is the only member", ch.Remove)
	case ch.Move.Node != 0 && !known(ch.Move.Node):
		return refuse("node %d is not a member", ch.Move.Node)
	}
	if ch.Add.Node != 0 {
		all = append(all, ch.Add)
		next.Last = max(next.Last, ch.Add.Node)
	}
	next.Unused = now.UnusedAfter(ch.Add.Node)
	slices.SortFunc(all, func(a, b wire.Member) int { return cmp.Compare(a.Node, b.Node) })
	for _, m := range all {
		if m.Node == ch.Move.Node {
			m.Addr = ch.Move.Addr
		}
		switch {
		case m.Node == ch.Remove:
		case now.HasReadReplica(m.Node) && m.Node != ch.Promote, ch.ReadReplica && m.Node == ch.Add.Node:
			next.ReadReplicas = append(next.ReadReplicas, m)
		default:
			next.Members = append(next.Members, m)
		}
	}
	if err := l.c.Quorums.adjacent(n, len(next.Members)); err != nil {
		return refuse("%v", err)
	}
	if ch.Remove != 0 {
		alive, need := 0, l.c.Quorums.of(len(next.Members)).Accept
		for _, m := range next.Members {
			if l.alive().has(l.index(m.Node)) {
				alive++
			}
		}
		if alive < need {
			return refuse("without node %d only %d of %d nodes answer, and %d are needed", ch.Remove, alive,
				len(next.Members), need)
		}
	}
	return next, nil
}

// adjacent checks that every quorum of n nodes intersects the quorums of the next configuration, which has one node
// more or less. The error shows the arithmetic.
func (q Quorums) adjacent(n, next int) error {
	if err := q.Check(next); err != nil {
		return err
	}
	a, b, all := q.of(n), q.of(next), max(n, next)
	if sum := min(a.Prepare+b.Accept, b.Prepare+a.Accept); sum <= all {
		return fmt.Errorf("quorums p1=%d, p2=%d of %d nodes and p1=%d, p2=%d of %d may have no node in common: %d + %d = %d, need more than %d",
			a.Prepare, a.Accept, n, b.Prepare, b.Accept, next, min(a.Prepare, b.Prepare), sum-min(a.Prepare, b.Prepare),
			sum, all)
	}
	return nil
}

// driveChange advances the membership change in progress, up to proposing it.
func (l *leader) driveChange() {
	g := &l.change
	if !g.on || g.slot != 0 {
		return
	}
	g.waits = false
	if g.join >= 0 {
		p, f := &l.peers[g.join], &l.followers[g.join]
		if f.diskHung && f.seen > g.since {
			l.abortChange(fmt.Sprintf("node %d cannot write to its disk, which hangs or is full", l.nodes[g.join]))
			return
		}
		if p.chosen > g.best || f.seen > g.since && l.now-f.seen < uint64(l.c.ElectionTicks) {
			g.best, g.progressed = max(g.best, p.chosen), l.now
		}
	}
	c := l.members.configure(g.next)
	if !(l.reached() && l.caughtUp(&c)) && !plant.Is(plant.ChangeUncovered) {
		if g.ready = l.now; l.changeStalled() {
			l.abortChange(l.stallReason(&c))
		} else if l.reached() && l.fallsBehind(&c) {
			l.abortChange(l.stallReason(&c) + "; the lag keeps growing, so reduce the load")
		}
		return
	}
	learned := l.learned(l.members.current().From-1, g.mark) & l.storedIncarnations()
	// A read replica must have promised before it becomes a voter. Its other replies may come from a directory that it has
	// lost since. A node that has started over on an empty directory also learns its incarnation number from our Prepare
	// (see recovery.onOwnIncarnation).
	informed := g.join < 0 || !c.nodes.has(g.join) || l.grants.nodes.has(g.join) ||
		l.incarnations.numbers[g.join] == 0 && !l.members.current().replicas.has(g.join)
	if !(informed && c.prepared(l.grants.nodes) && c.chooses(learned)) && !plant.Is(plant.ChangeUncovered) {
		l.askLate(c.nodes&^(l.grants.nodes&learned), l.members.current().From-1)
		if !informed && l.expired(g.ready, changeStuck*uint64(l.c.ElectionTicks)+slowFactor*l.peers[g.join].writeTicks) {
			l.abortChange(fmt.Sprintf("node %d answers, but declines a vote: check whether one of its groups is recovering",
				l.nodes[g.join]))
		} else if l.changeStalled() {
			l.abortChange("too few members of the new configuration have promised and caught up")
		}
		return
	}
	if l.changeHeld() {
		return
	}
	if g.waits = !l.canPropose(l.c.Window); g.waits {
		return
	}
	s := l.next
	g.slot = s
	c.Slot, c.From = s, s+wire.Slot(l.c.Alpha)
	if plant.Is(plant.ConfigAtProposal) {
		c.From = s + 1
		l.members.configs = append(l.members.configs, c)
	}
	l.members.propose(c)
	l.event(Event{Kind: EventChanging, Slot: s, Ballot: l.election.ballot})
	l.proposeNext(wire.NewMembersAccept(&g.next))
}

// reached reports whether the joining or moved node has responded at its address.
func (l *leader) reached() bool {
	g := &l.change
	if g.move >= 0 {
		return g.present || l.peers[g.move].round >= g.asked
	}
	return g.join < 0 || l.followers[g.join].seen > g.since
}

// onPresent handles the reply to a heartbeat from a node that may not vote. Such a node must be able to move, because it
// cannot recover until its peers know its address.
func (l *leader) onPresent(m *wire.Message, from int) {
	if m.Ballot != l.election.ballot {
		return
	}
	l.followers[from].passive = true
	if g := &l.change; g.on && from == g.move && m.Round >= g.asked {
		g.present = true
	}
}

// stallReason describes the node that prevents the members of next from deciding slots.
func (l *leader) stallReason(next *configuration) string {
	if i := max(l.change.join, l.change.move); !l.reached() {
		return fmt.Sprintf("node %d does not answer at %q", l.nodes[i], l.members.addrs[i].addr)
	}
	if i := l.change.join; i >= 0 {
		return fmt.Sprintf("node %d is not catching up: it has learned %d of %d chosen slots", l.nodes[i],
			l.peers[i].chosen, l.learner.chosen)
	}
	last := l.self
	for i := range l.peers {
		if i != l.self && next.nodes.has(i) && (last == l.self || l.peers[i].chosen < l.peers[last].chosen) {
			last = i
		}
	}
	return fmt.Sprintf("a quorum needs %d of the %d remaining members, but node %d has learned only %d of %d chosen slots: "+
		"try again when it has caught up",
		next.accept, len(next.Members), l.nodes[last], l.peers[last].chosen, l.learner.chosen)
}

// learned returns the nodes that have durably learned every slot up to s. This replica is included once its records up
// to the LSN mark are durable.
func (l *leader) learned(s wire.Slot, mark wire.LSN) (set nodeSet) {
	for i := range l.peers {
		if i == l.self && l.disk.durable >= mark || i != l.self && l.followers[i].learned >= s {
			set = set.with(i)
		}
	}
	return set
}

// askLate sends a Prepare to the given nodes although this replica already leads. Each reply gives the leader a promise
// and tells it how many chosen slots the node has on disk. The Prepare covers only slots that have not been proposed
// yet.
//
// askLate skips nodes that have not learned slot s, and sends at most once per RetransmitTicks.
func (l *leader) askLate(nodes nodeSet, s wire.Slot) {
	for i := range l.peers {
		if l.peers[i].chosen < s {
			nodes = nodes.without(i)
		}
	}
	if g := &l.lateAsked; nodes != 0 && (*g == 0 || l.now-*g >= uint64(l.c.RetransmitTicks)) {
		*g = l.now
		m := wire.Message{
			Kind: wire.KindPrepare, Ballot: l.election.ballot, Slot: l.next + wire.Slot(l.c.Alpha),
			Incarnations: l.incarnations.stamp,
		}
		l.sendTo(nodes.without(l.self), &m, 0)
	}
}

// checkInherited completes a change once a quorum of the current members has learned the slots that earlier
// configurations decided.
func (l *leader) checkInherited() {
	if l.inherited || !l.members.stable() {
		return
	}
	c := l.members.current()
	if l.inheritMark == 0 {
		l.acceptor.recordInherited()
		l.inheritMark = l.disk.lsn
	}
	learned := l.learned(c.From-1, l.inheritMark)
	if !c.chooses(learned) && !plant.Is(plant.ChangeUncovered) {
		l.askLate(c.nodes&^learned, c.From-1)
		return
	}
	l.inherited = true
	if l.change.on && l.change.slot == c.Slot {
		l.change, l.members.joining = changing{}, 0
	}
	l.event(Event{Kind: EventChanged, Slot: c.Slot, To: c.From})
}

// changeStalled reports whether the change has made no progress or taken so long that the leader should abort it.
func (l *leader) changeStalled() bool {
	g := &l.change
	return l.now-g.progressed >= changeStuck*uint64(l.c.ElectionTicks) ||
		l.now-g.since >= changeLong*uint64(l.c.ElectionTicks)
}

// abortChange aborts the change in progress. If the change was already proposed, the next leader may still complete it.
func (l *leader) abortChange(why string) {
	if g := &l.change; g.on {
		l.event(Event{Kind: EventChangeFailed, Slot: g.slot, Reason: why})
		if g.move >= 0 && l.members.addrs[g.move].slot == g.back.slot {
			// Restore the old address, because the log has not set a newer one.
			l.members.setAddr(g.move, g.back.addr, false)
		}
	}
	l.change, l.members.joining = changing{}, 0
}

// onLatePromise handles the reply to askLate, a promise that arrives when this replica already leads. During a
// membership change, it counts the promise toward the phase 1 quorum of the next configuration.
//
// The promise should report no votes in the slots that the next configuration will decide, because that configuration
// has not been proposed yet. If it does, the leader's view is inconsistent, so it steps down and starts over with phase
// 1.
func (l *leader) onLatePromise(m *wire.Message, from int) {
	f := &l.followers[from]
	f.learned = max(f.learned, m.Chosen)   // the sender had every slot up to m.Chosen on disk
	first := l.next + wire.Slot(l.c.Alpha) // earliest slot that the next configuration can decide
	if !l.change.on || l.change.slot != 0 || m.First > first || m.Last != ^wire.Slot(0) {
		return
	}
	for v := range m.IterVotes().All() {
		if v.Slot >= first && v.Ballot != l.election.ballot {
			l.stepDown(fmt.Sprintf("node %d reports an unexpected vote in slot %d at ballot %v", m.From, v.Slot,
				v.Ballot))
			return
		}
	}
	if l.incarnations.knownTo(m, l.members.current().all()) {
		l.change.stored = l.change.stored.with(from)
	}
	l.grants.add(l.election.ballot, from)
	l.driveChange()
}

// fill proposes no-ops up to the first slot of the next configuration, so that the configuration takes effect even
// without client traffic. No-ops are tiny, so the window does not apply to them. At most Alpha slots may be in
// flight, and the no-ops take half of them.
func (l *leader) fill() {
	most := max(l.c.Alpha, l.c.Window+1) / 2
	for l.members.upcoming() && l.next < l.members.newest().From {
		if !l.canPropose(most) || l.learner.applyLags() {
			return
		}
		l.proposeNext(wire.NewNoopAccept())
	}
}

// batchWindow returns the number of slots in flight at which a batch must wait. The no-ops of fill do not count.
func (l *leader) batchWindow() int {
	window := l.c.Window
	if !l.members.upcoming() {
		return window
	}
	for s := l.learner.chosen + 1; s < l.next; s++ {
		if l.log.get(s).size == noopFrameSize {
			window++
		}
	}
	return min(window, l.c.Alpha)
}

// noopFrameSize is the size of an Accept frame with a no-op. Every other value is larger.
const noopFrameSize = wire.AcceptHeadroom + wire.BatchHeaderSize

// proposeDeferred proposes the values that were waiting for the chosen prefix to grow.
func (l *leader) proposeDeferred() {
	if len(l.pending) > 0 || l.members.upcoming() {
		l.proposePending()
		l.fill()
	}
	if l.change.waits {
		l.driveChange()
	}
}
