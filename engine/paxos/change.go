package paxos

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// The leader's part in a change of the membership. It goes through these steps, and is aborted, having changed nothing,
// when one before the last does not end:
//
//	catching up   a new node hears heartbeats and fetches what is chosen, snapshot included; it votes nowhere, and the members of
//	              today go on without it. A member that must vote once another has left catches up here as well
//	covering      nodes of the new configuration promise the leader's ballot until they are a quorum of promises there
//	proposing     the change is the value of a slot, decided by the members of today
//	waiting       no-ops fill the slots up to the first one that the new members decide
//	inheriting    a quorum of them learns all slots before it, durably
//
// A member that has moved keeps its vote and everything else; only its address differs in the next configuration.
// Instead of catching up, it is called at the new address, and only there, until it answers. So a mistyped address is
// never chosen: if the member does not answer, it is called at the old one again.
//
// Why inheriting: a slot is held by a quorum of those who decided it. Without this step, a few changes of one node each
// could lead to members of whom none was ever among those. {2}, {2,3}, {3} loses what 2 had decided alone, and 3 cannot
// even know that it is a member. So a change begins when this step of the last one has ended, and only if a quorum of
// the members that it leads to has learned what former members decided.

// A read replica goes through the same steps. It is not asked for promises, as it decides nothing. Promoting it is the
// same as adding a node that has caught up before.

// MembersMax is the most members that a change may make, read replicas included. Their sets, leaving members and a
// joining node have to fit into wire.NodesMax bits.
const MembersMax = wire.NodesMax - 4

// Change asks for one more node, one less, a vote for a read replica, or another address for a node: only one of these.
type Change struct {
	Add    wire.Member
	Remove wire.NodeID
	Move   wire.Member // a member, and where it is reached from now on

	ReadReplica bool        // the node to add has no vote
	Promote     wire.NodeID // a read replica that gets a vote
}

// changing is a change under way.
type changing struct {
	on     bool
	next   wire.Membership
	join   int       // index of the node that joins; -1: none
	move   int       // index of the node that has moved; -1: none
	back   place     // where it was called before
	asked  uint64    // it has answered at the new address when it answers in this round of heartbeats
	slot   wire.Slot // in which it was proposed; 0: not yet
	since  uint64    // tick at which it began
	better uint64    // tick of its last progress
	best   wire.Slot // chosen prefix of the node that joins, the highest
	mark   wire.LSN  // record that holds all that this leader had learned
	waits  bool      // it will be proposed as soon as there is room, before anything else, or a busy cluster would never make it
	round  catchUp
}

// catchUp is a stretch of time in which the members to be have to learn what was chosen at its start.
type catchUp struct {
	goal  wire.Slot
	began uint64    // tick
	ticks uint64    // how long it lasts
	best  wire.Slot // changing.best then
}

// How long a change may stand still, and last, before it is proposed, in ElectionTicks. The second is an hour with the
// defaults: the snapshot for a new node may be large. To abort the change earlier, stop that node.
const (
	changeStuck = 20
	changeLong  = 12_000
)

// ChangeError says why ChangeMembers refused a change. Nothing was done.
type ChangeError struct{ Reason string }

func (e *ChangeError) Error() string { return "paxos: membership not changed: " + e.Reason }

// ChangeMembers begins a change of the membership. The outcome is
//
//	Taken       EventChanged will say that it is done, or EventChangeFailed why not
//	Busy        another change is under way, or this leader is new
//	NotLeader   ask the leader
//
// A *ChangeError says why the change is not possible. The outcome is then Busy.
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

// Fixed says why the membership cannot be changed; "": it can. c has its defaults.
func (c Config) Fixed() string {
	switch {
	case c.Mode != ModeMulti:
		return fmt.Sprintf("mode %v has a fixed membership, mode %v can change it", c.Mode, ModeMulti)
	case c.Learn != LearnOne:
		return fmt.Sprintf("with learners %v the membership is fixed, learners %v can change it", c.Learn, LearnOne)
	case len(c.Auxiliary) != 0:
		return "with auxiliary nodes the membership is fixed"
	}
	return ""
}

// beginChange begins a change of the membership.
func (l *leader) beginChange(ch Change) (Outcome, error) {
	if l.change.on || !l.members.stable() || l.learner.chosen < l.barrier || !l.inherited {
		return Busy, nil
	}
	next, err := l.plan(ch)
	if err != nil {
		return Busy, err
	}
	now := l.members.current()
	if ch.Move.Node != 0 && now.Slot != 0 && slices.Equal(next.All(), now.All()) { // else it is only what this node was started with
		l.event(Event{Kind: EventChanged, Slot: now.Slot, To: now.From})
		return Taken, nil
	}
	if ch.Move.Node == l.c.Self && len(now.Members) > 1 {
		l.handOver("its address changes, and others have to reach it there")
		return NotLeader, nil
	}
	g := changing{
		on: true, next: next, join: -1, move: -1, since: l.now, better: l.now, mark: l.disk.lsn,
		round: catchUp{l.learner.chosen, l.now, uint64(l.c.ElectionTicks), 0},
	}
	switch {
	case ch.Add.Node != 0:
		g.join = l.members.contact(ch.Add, true)
		l.members.call(g.join, ch.Add.Addr, true)
	case ch.Promote != 0:
		g.join = l.index(ch.Promote)
	case ch.Move.Node != 0 && ch.Move.Node != l.c.Self:
		g.move = l.index(ch.Move.Node)
		g.back = l.members.addrs[g.move]
		l.round++
		g.asked, l.reads.roundOpen = l.round, false
		l.members.call(g.move, ch.Move.Addr, true)
	}
	if g.join >= 0 {
		l.peers[g.join].chosen, l.followers[g.join].seen = 0, 0
		l.members.joining = nodeSet(0).with(g.join)
	}
	l.change = g
	l.driveChange()
	return Taken, nil
}

// plan works out the configuration that a change leads to.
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
		return refuse("one node is added, removed, promoted or moved at a time")
	case ch.ReadReplica && ch.Add.Node == 0:
		return refuse("only a node that is added can become a read replica")
	case ch.Add.Node != 0 && now.Has(ch.Add.Node):
		return refuse("node %d is a member already", ch.Add.Node)
	case now.HasReadReplica(ch.Add.Node):
		return refuse("node %d is a read replica already: promote it to give it a vote", ch.Add.Node)
	case ch.Promote != 0 && !now.HasReadReplica(ch.Promote):
		return refuse("node %d is not a read replica", ch.Promote)
	case ch.Add.Node != 0 && ch.Add.Node <= now.Last:
		return refuse("node id %d may have been used before: ids are never used again, the next is %d", ch.Add.Node, now.Last+1)
	case ch.Add.Node != 0 && len(all) >= MembersMax:
		return refuse("%d nodes are members, the limit is %d", len(all), MembersMax)
	case ch.Remove != 0 && !known(ch.Remove):
		return refuse("node %d is not a member", ch.Remove)
	case n == 1 && now.Has(ch.Remove):
		return refuse("node %d is the only member", ch.Remove)
	case ch.Move.Node != 0 && !known(ch.Move.Node):
		return refuse("node %d is not a member", ch.Move.Node)
	}
	if ch.Add.Node != 0 {
		all = append(all, ch.Add)
		next.Last = ch.Add.Node
	}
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
			return refuse("without node %d only %d of %d nodes answer, and %d are needed", ch.Remove, alive, len(next.Members), need)
		}
	}
	return next, nil
}

// adjacent checks the quorums of n nodes against those of the next configuration, which has one node more or less. Its
// error shows the sum.
func (q Quorums) adjacent(n, next int) error {
	if err := q.Check(next); err != nil {
		return err
	}
	a, b, all := q.of(n), q.of(next), max(n, next)
	if sum := min(a.Prepare+b.Accept, b.Prepare+a.Accept); sum <= all {
		return fmt.Errorf("quorums p1=%d, p2=%d of %d nodes and p1=%d, p2=%d of %d may have no node in common: %d + %d = %d, need more than %d",
			a.Prepare, a.Accept, n, b.Prepare, b.Accept, next, min(a.Prepare, b.Prepare), sum-min(a.Prepare, b.Prepare), sum, all)
	}
	return nil
}

// driveChange advances a change.
func (l *leader) driveChange() {
	g := &l.change
	if !g.on || g.slot != 0 {
		return
	}
	g.waits = false
	if g.join >= 0 {
		p, f := &l.peers[g.join], &l.followers[g.join]
		if p.chosen > g.best || f.seen > g.since && l.now-f.seen < uint64(l.c.ElectionTicks) {
			g.best, g.better = max(g.best, p.chosen), l.now
		}
	}
	c := l.members.configure(g.next)
	if !(l.reached() && l.caughtUp(&c)) && !plant.Is(plant.ChangeUncovered) {
		if l.changeStalled() {
			l.abortChange(l.whoLags(&c))
		}
		return
	}
	learned := l.learned(l.members.current().From-1, g.mark)
	if !(c.prepared(l.grants.nodes) && c.chooses(learned)) && !plant.Is(plant.ChangeUncovered) {
		l.askLate(c.nodes&^(l.grants.nodes&learned), l.members.current().From-1)
		if l.changeStalled() {
			l.abortChange("not enough of the new members promise, or have learned what former members decided")
		}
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

// caughtUp reports whether the members of next can decide slots at once. As many of them as must vote, and the joining
// node, have to have learned what was chosen when this round began. Otherwise every slot would wait for a node that is
// still being sent a snapshot.
//
// A round lasts for an election timeout. Under a load that leaves nodes further behind, the next rounds are longer, up
// to a bound: a short pause is better than a change that is never made.
func (l *leader) caughtUp(next *configuration) bool {
	g := &l.change.round
	if l.now-g.began > g.ticks {
		if l.change.join < 0 || l.change.best > g.best { // not while a snapshot is under way
			g.ticks = min(2*g.ticks, changeStuck*uint64(l.c.ElectionTicks))
		}
		g.goal, g.began, g.best = l.learner.chosen, l.now, l.change.best
	}
	up := nodeSet(0).with(l.self)
	for i := range l.peers {
		if p := &l.peers[i]; p.chosen >= g.goal && l.now-l.followers[i].seen <= uint64(l.c.ElectionTicks) {
			up = up.with(i)
		}
	}
	return next.chooses(up) && (l.change.join < 0 || up.has(l.change.join))
}

// reached reports whether the node that joins or has moved answers at its address.
func (l *leader) reached() bool {
	g := &l.change
	return (g.join < 0 || l.followers[g.join].seen > g.since) && (g.move < 0 || l.peers[g.move].round >= g.asked)
}

// whoLags says which node keeps the members of next from deciding.
func (l *leader) whoLags(next *configuration) string {
	if i := max(l.change.join, l.change.move); !l.reached() {
		return fmt.Sprintf("node %d does not answer at %q", l.nodes[i], l.members.addrs[i].addr)
	}
	if i := l.change.join; i >= 0 {
		return fmt.Sprintf("node %d does not catch up: it has learned slots up to %d, chosen is %d", l.nodes[i], l.peers[i].chosen, l.learner.chosen)
	}
	last := l.self
	for i := range l.peers {
		if i != l.self && next.nodes.has(i) && (last == l.self || l.peers[i].chosen < l.peers[last].chosen) {
			last = i
		}
	}
	return fmt.Sprintf("%d of the %d members that stay must vote, and node %d has learned slots up to %d only, chosen is %d: try again when it has caught up",
		next.accept, len(next.Members), l.nodes[last], l.peers[last].chosen, l.learner.chosen)
}

// learned is the nodes that have durably learned every slot up to s. This replica has when record mark is durable.
func (l *leader) learned(s wire.Slot, mark wire.LSN) (set nodeSet) {
	for i := range l.peers {
		if i == l.self && l.disk.durable >= mark || i != l.self && l.followers[i].learned >= s {
			set = set.with(i)
		}
	}
	return set
}

// askLate asks nodes, now and then, for a promise for slots beyond those proposed. Their answers also tell how much
// they have learned. Nodes that haven't learned slot s yet are left alone.
func (l *leader) askLate(nodes nodeSet, s wire.Slot) {
	for i := range l.peers {
		if l.peers[i].chosen < s {
			nodes = nodes.without(i)
		}
	}
	if g := &l.lateAsked; nodes != 0 && (*g == 0 || l.now-*g >= uint64(l.c.RetransmitTicks)) {
		*g = l.now
		m := wire.Message{
			Kind: wire.KindPrepare, Ballot: l.election.ballot, Slot: l.next + wire.Slot(l.c.Alpha), Incarnations: l.incarnations.stamp,
		}
		l.sendTo(nodes.without(l.self), &m, 0)
	}
}

// checkInherited notices that a quorum of the members in force has learned what earlier members decided.
func (l *leader) checkInherited() {
	if l.inherited || !l.members.stable() {
		return
	}
	c := l.members.current()
	if l.inheritMark == 0 {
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

// changeStalled reports whether a change has made no progress for so long that the leader gives it up.
func (l *leader) changeStalled() bool {
	g := &l.change
	return l.now-g.better >= changeStuck*uint64(l.c.ElectionTicks) || l.now-g.since >= changeLong*uint64(l.c.ElectionTicks)
}

// abortChange gives up a change. If it was proposed already, the next leader may still make it.
func (l *leader) abortChange(why string) {
	if g := &l.change; g.on {
		l.event(Event{Kind: EventChangeFailed, Slot: g.slot, Reason: why})
		if g.move >= 0 && l.members.addrs[g.move].slot == g.back.slot { // else the log has said where it is
			l.members.call(g.move, g.back.addr, false)
		}
	}
	l.change, l.members.joining = changing{}, 0
}

// onLatePromise counts a promise to a leader, from a node of the configuration to come. The promise reports votes from
// the first slot of that configuration on. There are none: they could only be cast under a configuration that is yet to
// be proposed. If there are, this replica doesn't understand what is going on, and starts over with phase 1.
func (l *leader) onLatePromise(m *wire.Message, from int) {
	f := &l.followers[from]
	f.learned = max(f.learned, m.Chosen)   // it was durable before the message left
	first := l.next + wire.Slot(l.c.Alpha) // or later
	if !l.change.on || l.change.slot != 0 || m.First > first || m.Last != ^wire.Slot(0) {
		return
	}
	for it := m.IterVotes(); ; {
		v, ok := it.Next()
		if !ok {
			break
		}
		if v.Slot >= first && v.Ballot != l.election.ballot {
			l.stepDown(fmt.Sprintf("node %d voted in slot %d at ballot %v, of which nothing is known", m.From, v.Slot, v.Ballot))
			return
		}
	}
	l.grants.add(l.election.ballot, from)
	l.driveChange()
}

// fill proposes no-ops up to the first slot of the configuration to come, so that it comes into force without clients
// as well. Half of the window stays free for clients.
func (l *leader) fill() {
	for l.members.upcoming() && l.next < l.members.newest().From && l.canPropose((l.c.Window+1)/2) && !l.learner.applyLags() {
		l.proposeNext(wire.NewNoopAccept())
	}
}

// leadOn proposes the values that have waited for the chosen prefix to grow.
func (l *leader) leadOn() {
	if len(l.pending) > 0 || l.members.upcoming() {
		l.proposePending()
		l.fill()
	}
	if l.change.waits {
		l.driveChange()
	}
}
