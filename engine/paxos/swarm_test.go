package paxos

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// swarm generates the steps of one random schedule, from every input that the engine can give a replica.
//
// A schedule that mixes all faults evenly finds little, because they cancel each other: a crash ends the stale leadership
// that a late message would have met. So each schedule picks a few kinds of step and a few kinds of message to misuse,
// and uses those heavily (Groce and others, Swarm Testing, 2012).
type swarm struct {
	*simCluster
	rng *rand.Rand

	steps     []func(nd *testNode) // a step appears as often as it is likely; nd is a random node
	fates     map[wire.Kind]fate
	overloads int // percentage of the lost messages that their receiver has dropped
	loss      int // percentage of all messages that are lost

	late      [][]packet     // by kind: the messages that are held back, for any number of elections
	lateKinds []wire.Kind    // the kinds that late has
	turnover  int            // percentage of the new messages that replace one in late
	cut       [2]wire.NodeID // one direction of one link is down
	away      nodeSet        // by ID: the nodes that are cut off, from each other too
	pauses    bool           // those nodes get no ticks, so a leader among them does not notice that it is deposed
	slow      *testNode      // a node that rarely syncs, or nil
	term      int            // a new leader is cut off within this many inputs, or never if it is 0
	newest    *testNode      // the node that was elected last, until it is cut off
	ends      int            // the value of inputs at which that happens
	rots      bool           // nodes may lose durable records
	step      int
}

// fate is what happens to one kind of message.
type fate struct {
	late, drop int  // the percentages that are held back, and that are lost
	replayed   bool // copies are held back, even of messages that are delivered or lost
}

const (
	scheduleInputs = 5000 // inputs to replicas in one schedule
	lateMax        = 24   // messages of one kind that are held back
)

func newSwarm(c *simCluster, v variant, rng *rand.Rand) *swarm {
	s := &swarm{simCluster: c, rng: rng, fates: map[wire.Kind]fate{}, late: make([][]packet, wire.KindForward), turnover: oneOf(rng, 10, 30, 100), loss: oneOf(rng, 0, 0, 2, rng.IntN(20)),
		overloads: oneOf(rng, 0, 30, 100), pauses: rng.IntN(5) > 0, term: oneOf(rng, 0, 30, 100, 100, 300), rots: rng.IntN(2) == 0}
	misused := oneOf(rng, 0, 10, 30) // percentage of the kinds
	share := func(percents ...int) int {
		if s.chance(misused) {
			return oneOf(rng, percents...)
		}
		return 0
	}
	for k := wire.KindPrepare; k < wire.KindForward; k++ {
		s.fates[k] = fate{late: share(20, 60), drop: share(10, 50), replayed: s.chance(50)}
	}
	if rng.IntN(4) == 0 {
		s.slow = oneOf(rng, c.nodes...)
	}
	add := func(step func(*testNode), weights ...int) {
		s.steps = append(s.steps, slices.Repeat([]func(*testNode){step}, oneOf(rng, weights...))...)
	}
	if rng.IntN(4) == 0 { // single messages and writes, in any interleaving
		add(s.receive, 600)
		add(running(s.write), 200)
	} else { // whole exchanges, which leave time for many more elections
		add(s.exchange, 100, 300)
	}
	add(running(s.passTime), 10, 50, 100)
	add(s.offer, 5, 30, 100)
	add(s.restart, 30)
	add(s.arriveLate, 0, 5, 10, 30)
	add(s.cutOff, 0, 2, 10)
	add(s.cutLink, 0, 0, 5)
	add(running(s.hurry), 5, 30, 60)
	add(running(s.campaign), 0, 10, 10, 30)
	add(running(s.crashNode), 0, 0, 0, 2, 8)
	add(running(s.takeSnapshot), 0, 5, 20)
	add(func(nd *testNode) { s.sendSnapshot(nd, oneOf(rng, s.nodes...)) }, 0, 0, 10)
	add(running(s.reads), 0, 10)
	add(running(s.batch), 0, 30)
	add(running(s.evict), 0, 10)
	add(running(s.hint), 0, 10)
	add(running(s.command), 0, 0, 3)
	if v.changes {
		add(func(*testNode) { s.randomChange(rng) }, 10, 30)
		add(func(*testNode) { s.settle(1+rng.IntN(4), func() bool { return false }) }, 0, 5, 20) // a change takes many rounds
	}
	c.onEvent = s.event
	return s
}

// running restricts a step to nodes that are up.
func running(step func(*testNode)) func(*testNode) {
	return func(nd *testNode) {
		if nd.r != nil {
			step(nd)
		}
	}
}

// run takes the steps, and then ends the faults.
func (s *swarm) run() {
	for s.step = 1; s.inputs < scheduleInputs && s.step < scheduleInputs; s.step++ {
		oneOf(s.rng, s.steps...)(oneOf(s.rng, s.nodes...))
		if s.time++; s.cfg.Lease > 0 {
			s.checkLeases()
		}
	}
	for _, nd := range s.nodes {
		if nd.hangs = false; nd.r != nil {
			nd.r.Blocked(false)
			s.flush(nd)
		}
	}
}

func (s *swarm) chance(percent int) bool { return percent > 0 && s.rng.IntN(100) < percent }

func (s *swarm) event(nd *testNode, e Event) {
	s.countChange(nd, e)
	switch {
	case e.Kind == EventLeading && s.term > 0:
		s.newest, s.ends = nd, s.inputs+s.rng.IntN(oneOf(s.rng, 6, s.term))
	case e.Kind == EventPeerBehind && s.chance(30):
		s.sendSnapshot(nd, s.node(e.Peer))
	}
}

// receive takes one of the oldest messages off the network, and decides its fate.
func (s *swarm) receive(*testNode) {
	if len(s.net) == 0 {
		return
	}
	if s.newest != nil && s.inputs >= s.ends {
		s.cutOff(s.newest)
		s.newest = nil
	}
	i := s.rng.IntN(min(len(s.net), 1+s.rng.IntN(12)))
	p, f := s.net[i], s.fates[s.net[i].kind()]
	s.net = slices.Delete(s.net, i, i+1)
	late := s.chance(f.late)
	if late || f.replayed {
		s.holdBack(p)
	}
	switch {
	case late:
	case s.chance(f.drop+s.loss) || s.cut == [2]wire.NodeID{p.from, p.to} || s.away.has(int(p.from)) || s.away.has(int(p.to)):
		if s.chance(s.overloads) {
			s.overload(p)
		}
	default:
		s.hand(p)
	}
}

// exchange delivers messages and syncs disks until the network is quiet, or stops at a random point before that.
func (s *swarm) exchange(*testNode) {
	for n := oneOf(s.rng, 5, 20, 200); n > 0; n-- {
		if len(s.net) == 0 {
			for _, nd := range s.nodes {
				if nd.r != nil && nd.synced < len(nd.disk) {
					s.write(nd)
				}
			}
		}
		if s.receive(nil); len(s.net) == 0 && s.chance(20) {
			return
		}
	}
}

// overload drops p at its receiver. If it holds a value, the replica is told, as the engine tells it.
func (s *swarm) overload(p packet) {
	if int(p.to) > len(s.nodes) || s.node(p.to).r == nil || p.kind() != wire.KindAccept && p.kind() != wire.KindLearn {
		return
	}
	f := wire.GetCopy(p.frame)
	defer f.Release()
	if m := mustDecode(f); m.Kind == wire.KindAccept {
		s.node(p.to).r.Missed(m.Ballot, m.Slot)
	} else {
		s.node(p.to).r.Missed(0, 0)
	}
	s.stats["missed"]++
}

// holdBack keeps p, in place of an older message of its kind if there are too many.
func (s *swarm) holdBack(p packet) {
	switch k := p.kind(); {
	case len(s.late[k]) == 0:
		s.lateKinds = append(s.lateKinds, k)
		fallthrough
	case len(s.late[k]) < lateMax:
		s.late[k] = append(s.late[k], p)
	case s.chance(s.turnover):
		s.late[k][s.rng.IntN(lateMax)] = p
	}
}

// arriveLate delivers messages of one kind that were held back. They stay held, and so arrive again after later
// elections. They pass any partition, and so may the replies.
func (s *swarm) arriveLate(*testNode) {
	if len(s.lateKinds) == 0 {
		return
	}
	share := oneOf(s.rng, 20, 100)
	for _, p := range s.late[oneOf(s.rng, s.lateKinds...)] {
		if sent := len(s.net); s.chance(share) {
			s.hand(p)
			for n := len(s.net) - sent; n > 0 && s.chance(90); n-- {
				s.deliver(sent)
			}
			s.stats["late messages"]++
		}
	}
}

// cutOff cuts a node off. Others come back, usually enough of them to form a quorum.
func (s *swarm) cutOff(nd *testNode) {
	for spare := oneOf(s.rng, 0, 1, 1, 1, 2) * (len(s.cfg.Nodes) - 1) / 2; s.away.size() >= max(spare, 1); {
		s.away = s.away.without(int(oneOf(s.rng, s.nodes...).id))
	}
	if s.chance(80) {
		s.away = s.away.with(int(nd.id))
	}
}

func (s *swarm) cutLink(nd *testNode) { s.cut = [2]wire.NodeID{nd.id, oneOf(s.rng, s.nodes...).id} }

func (s *swarm) paused(nd *testNode) bool { return s.pauses && s.away.has(int(nd.id)) }

func (s *swarm) write(nd *testNode) {
	if nd != s.slow || s.chance(5) {
		s.sync(nd, 1+s.rng.IntN(6))
	}
}

func (s *swarm) passTime(nd *testNode) {
	if !s.paused(nd) {
		s.tick(nd)
	}
}

// hurry gives a node several ticks in a row, so that its timers fire.
func (s *swarm) hurry(nd *testNode) {
	for range s.rng.IntN(s.cfg.ElectionTicks) {
		s.passTime(nd)
	}
}

// campaign has a follower start phase 1 at once. Safety must not depend on the election timeout or the pre-vote.
func (s *swarm) campaign(nd *testNode) {
	r := nd.r
	if s.paused(nd) || s.cfg.Mode == ModeBasic || r.election.role != Follower || r.passive() {
		return
	}
	r.begin()
	if r.proposer.startPreVote(); r.election.role == Probing {
		r.proposer.startPrepare()
	}
	s.collect(nd)
}

// offer proposes a value on nd, or on the newest leader.
func (s *swarm) offer(nd *testNode) {
	if l := s.leader(); l != nil && s.chance(50) {
		nd = l
	}
	if nd.r != nil {
		s.flush(nd) // testNode.proposed must be current
		s.propose(nd, fmt.Sprint(nd.id, ".", s.step))
	}
}

// batch gives a node several inputs before its output is collected, as the engine does under load.
func (s *swarm) batch(nd *testNode) {
	s.flush(nd)
	nd.batches = 2 + s.rng.IntN(3)
}

// mayLoseVotes reports whether one more node can enter recovery without halting the cluster.
func (s *swarm) mayLoseVotes(nd *testNode) bool {
	voters := len(s.configs[len(s.configs)-1].Members)
	return s.rots && s.recoveringNodes() < voters-s.quorum()
}

func (s *swarm) crashNode(nd *testNode) {
	s.crash(nd, s.rng.IntN(4))
	s.stats["crashes"]++
	if s.mayLoseVotes(nd) && s.chance(50) {
		s.rot(nd, 1+s.rng.IntN(oneOf(s.rng, 4, 4, 100)))
	} else if s.chance(50) {
		s.fallBack(nd)
	} else if nd.recoveryReason == "" && s.chance(30) {
		nd.recoveryReason = []string{unfinishedWrite, copiedLog}[nd.starts%2]
	}
}

func (s *swarm) restart(nd *testNode) {
	if nd.r == nil {
		s.start(nd)
	}
}

// takeSnapshot takes a snapshot, and trims all of the log before it, some or none.
func (s *swarm) takeSnapshot(nd *testNode) {
	if nd.auxiliary(s.simCluster) {
		return
	}
	s.save(nd)
	nd.r.Saving(nd.applied)
	s.trim(nd, nd.applied-min(nd.applied, oneOf[wire.Slot](s.rng, 0, 0, 2, 1000)))
}

// sendSnapshot transfers a snapshot. The request for it may be of any age.
func (s *swarm) sendSnapshot(from, to *testNode) {
	if to.r != nil && !to.auxiliary(s.simCluster) && slices.Contains(to.r.Senders(nil), from.id) {
		s.install(from.snapshot, to)
	}
}

func (s *swarm) reads(nd *testNode) {
	s.read(nd)
	s.readIndex(nd)
	s.flush(nd)
	s.readByLease(nd)
	if n := len(s.asked); n > 0 {
		s.answerByLease(s.rng.IntN(n))
	}
}

func (s *swarm) evict(nd *testNode) {
	s.flush(nd)
	nd.r.Evict(oneOf[int64](s.rng, 0, 300), 0)
}

// hint gives a node one of the inputs that affect only its timing. They may be wrong.
func (s *swarm) hint(nd *testNode) {
	other := oneOf(s.rng, s.nodes...).id
	switch s.rng.IntN(8) {
	case 0, 1:
		nd.r.PeerGone(other)
	case 2:
		nd.r.PeerBack(other)
	case 3:
		nd.r.Late(s.rng.IntN(4))
	case 4:
		nd.r.RoundTrip(s.rng.IntN(3))
	case 5:
		nd.r.Pace(1 + s.rng.IntN(3))
	case 6:
		if nd.r.Restful(s.cfg.Nodes) {
			nd.r.Rested(s.rng.Uint64N(1000), s.cfg.Nodes)
		}
	case 7:
		nd.hangs = !nd.hangs && s.chance(50)
		nd.r.Blocked(nd.hangs && s.chance(50))
	}
	s.collect(nd)
}

// command gives a node one of the inputs that come from an operator or from the identity handshake.
func (s *swarm) command(nd *testNode) {
	s.flush(nd)
	switch k := s.rng.IntN(4); {
	case k == 0:
		nd.r.Resign("it is told to")
	case k == 1:
		nd.r.Transfer(oneOf(s.rng, s.nodes...).id)
	case k == 2 && s.mayLoseVotes(nd):
		nd.waiting = nil // the engine cancels these messages too
		nd.r.Doubt("a peer says so")
	case k == 3 && s.decides(s.maxSeen+1).Removes(nd.id):
		nd.r.Dismiss()
	}
	s.collect(nd)
}
