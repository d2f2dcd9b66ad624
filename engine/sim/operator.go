package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// This file simulates the operator who changes the membership (Knobs.Changes) and replaces nodes that cannot recover.
// It changes the groups in any order, and so meets the refusals of group 1's rule. members.go checks the changes.

// request is a membership change that the operator has asked for and that may still take effect.
type request struct {
	paxos.Change
	ended   bool // the leader has reported that the outcome is unknown
	configs int  // number of configurations that had been chosen when the request ended
}

// openRequests returns the group's requests that may still take effect.
func (o *oracle) openRequests() []*request {
	// Drop each request with an unknown outcome once a newer configuration is chosen, because it can then no longer
	// take effect.
	o.requests = slices.DeleteFunc(o.requests, func(q *request) bool { return q.ended && q.configs < len(o.configs) })
	return o.requests
}

// changing reports whether a leader is working on a membership change.
func (o *oracle) changing() bool {
	return slices.ContainsFunc(o.requests, func(q *request) bool { return !q.ended })
}

// operate runs periodically. It changes the membership during the fault phase, and afterwards stops the nodes that
// cannot recover.
func (w *world) operate() {
	if w.nemesis.over {
		w.retireUnrecoverable()
	} else if o := pick(w.rng, w.oracles...); !w.k.grows && (!o.changing() || w.chance(10)) {
		w.change(o)
	}
	w.after(w.between(0, 100*time.Millisecond), w.operate)
}

// missJoin adds a voter to all or most groups while an initial member is down. It then wipes the new voter's disk and
// restarts both nodes. The member that was down cannot know that the wiped node has ever voted.
func (w *world) missJoin() {
	w.net.calm = true
	w.runUntil(w.now+int64(5*time.Second), func() bool { return w.oracles[0].prefix > 2 && !w.awaitsBootstrap() })
	absent := w.anyProc()
	absent.crash(false)
	groups := w.oracles
	if len(groups) > 1 && w.chance(2) {
		groups = groups[:len(groups)-1]
	}
	if added := w.addCalmlyTo(groups, false); added != nil && !w.awaitsBootstrap() && w.tolerates(added) {
		w.counts["wiped voters beside a member that missed their addition"]++
		added.wipeAndBootstrap()
	}
	absent.restartWithin(100 * time.Millisecond)
}

// addCalmly adds one node to every group, on a network without faults. It returns the node, or nil if it gives up.
func (w *world) addCalmly(readReplica bool) *proc { return w.addCalmlyTo(w.oracles, readReplica) }

// addCalmlyTo is like addCalmly for the given groups, which start with group 1.
func (w *world) addCalmlyTo(groups []*oracle, readReplica bool) *proc {
	w.net.calm = true
	defer func() { w.net.calm = false }()
	configs := len(w.oracles[0].configs)
	for end := w.now + int64(5*time.Second); w.now < end; w.runUntil(w.now+int64(2*w.k.Tick), nil) {
		i := slices.IndexFunc(groups, func(o *oracle) bool { return len(o.configs) == configs })
		switch {
		case w.changing():
		case i < 0:
			return w.procs[w.k.Nodes+configs-1]
		case w.leaderOf(w.oracles[i]) != nil:
			o := w.oracles[i]
			w.request(w.leaderOf(o), o, paxos.Change{Add: w.newcomer(o.newest()), ReadReplica: readReplica})
		}
	}
	return nil
}

// leaderOf returns a running node that believes that it leads the group, or nil if there is none.
func (w *world) leaderOf(o *oracle) *proc {
	first := w.rng.IntN(len(w.procs)) // start at a random node, because two may believe that they lead
	for i := range w.procs {
		p := w.procs[(first+i)%len(w.procs)]
		if p.d != nil && p.pausedUntil <= w.now && p.reps[o.g-1].d.Status().Role == paxos.Leader {
			return p
		}
	}
	return nil
}

// change asks the group's leader to add, remove, promote or move one node, possibly itself.
func (w *world) change(o *oracle) {
	p := w.leaderOf(o)
	if p == nil {
		return
	}
	h := p.reps[o.g-1].d.Memberships()
	ch := w.pickChange(&h[len(h)-1])
	// Removing a node that is gone for good never makes matters worse, and it may be the only way forward. The same holds
	// for a move once all nodes are reachable: it supersedes an addition of a lost node whose outcome is unknown.
	harmless := ch.Remove != 0 && w.proc(ch.Remove).lost || ch.Move.Node != 0 && w.allReachable
	if harmless || ch != (paxos.Change{}) && o.tolerates(nil, &request{Change: ch}) {
		w.request(p, o, ch)
	}
}

// pickChange picks a change to configuration m. It returns the zero Change if it finds nothing to do this time.
func (w *world) pickChange(m *wire.Membership) (ch paxos.Change) {
	all := m.All()
	x := w.proc(pick(w.rng, all...).Node)
	moved, hasMoved := w.moved(m)
	switch roll := w.rng.IntN(40); {
	case x.lost || x.hasDamage() && w.chance(2):
		ch.Remove = x.id
	case hasMoved && w.chance(2):
		ch.Move = moved
	case roll == 0 && !w.allReachable: // the operator mistypes an address
		ch.Move = wire.Member{Node: x.id, Addr: "nowhere"}
	case roll == 0: // a move to the current address, which is valid with any quorum sizes
		ch.Move = wire.Member{Node: x.id, Addr: x.addr}
	case roll < 12 && len(all) < 6:
		ch.Add, ch.ReadReplica = w.newcomer(m), w.chance(2)
		ch.ReadReplica = ch.ReadReplica && ch.Add.Node != 0
	case roll < 18 && len(m.ReadReplicas) > 0:
		ch.Promote = pick(w.rng, m.ReadReplicas...).Node
	case roll >= 36 || roll >= 28 && len(m.Members) > 3:
		ch.Remove = x.id
	}
	if ch.Promote != 0 && w.proc(ch.Promote).lost {
		return paxos.Change{Remove: ch.Promote}
	}
	if ch.Remove != 0 && len(all) == 1 {
		return paxos.Change{}
	}
	return ch
}

// newcomer returns the next node to add to configuration m, and starts it if it is new. It returns the zero Member if
// all IDs are used up.
func (w *world) newcomer(m *wire.Membership) wire.Member {
	for _, id := range w.k.IDs {
		p := w.proc(id)
		if p == nil {
			p = w.addProc(id)
			p.start(true)
		}
		used := m.Used(id) || w.oracles[0].newest().Removes(id)
		if !used && !p.lost && !p.lossState.doomed && !p.lossState.unaware {
			return wire.Member{Node: id, Addr: p.addr}
		}
	}
	return wire.Member{}
}

// request asks node p for a membership change.
func (w *world) request(p *proc, o *oracle, ch paxos.Change) {
	w.note(p.id, o.g, "change", uint64(ch.Add.Node+ch.Promote), uint64(ch.Remove), uint64(ch.Move.Node))
	q := &request{Change: ch}
	w.nemesis.soon(4)
	o.requests = append(o.requests, q)
	ended := func(err error) {
		if q.ended, q.configs = true, len(o.configs); !errors.Is(err, engine.ErrUnknown) {
			o.requests = slices.DeleteFunc(o.requests, func(other *request) bool { return other == q })
		}
		o.changeEnded(p, ch, err)
	}
	if err := p.reps[o.g-1].d.ChangeMembers(ch, ended); err != nil {
		ended(err)
	}
	p.poke()
}

// moves restarts node p at a new address. Later membership changes tell the other nodes about that address. moves does
// nothing while another node is still waiting for such a change.
func (n *nemesis) moves(p *proc) {
	for _, o := range n.w.oracles {
		if _, waiting := n.w.moved(o.newest()); waiting || !belongs(o.newest(), p.id) || len(o.newest().Members) < 3 {
			return
		}
	}
	p.addr = fmt.Sprintf("%s-%c", initialAddr(p.id), 'a'+rune(n.w.rng.IntN(3)))
	p.crash(false)
	p.restartWithin(10 * time.Millisecond)
}

// moved returns a member that no longer runs at the address that m lists, with its new address.
func (w *world) moved(m *wire.Membership) (wire.Member, bool) {
	for _, x := range m.All() {
		if p := w.proc(x.Node); p.addr != x.Addr && !p.lost {
			return wire.Member{Node: x.Node, Addr: p.addr}, true
		}
	}
	return wire.Member{}, false
}

// tolerates reports whether every group survives if p fails for good, in addition to the nodes that already have.
func (w *world) tolerates(p *proc) bool {
	return !slices.ContainsFunc(w.oracles, func(o *oracle) bool { return !o.tolerates(p, nil) })
}

// tolerates reports whether the group keeps a quorum without the nodes that are damaged or permanently down. It checks
// every configuration that the group still needs or may get from a pending change. If p is not nil, it assumes that p
// fails too. If q is not nil, it assumes that this change is requested too.
func (o *oracle) tolerates(p *proc, q *request) bool {
	failed := func(id wire.NodeID) (n int) {
		x := o.w.proc(id)
		if x.lost || x.needsPeers() {
			n++
		}
		if x == p {
			n++
		}
		return n
	}
	survives := func(nodes, down int) bool {
		k := Knobs{Nodes: nodes, Quorums: o.w.k.Quorums}
		return down == 0 || down <= k.spare()
	}
	down := 0
	for _, m := range o.needed() {
		down = 0
		for _, x := range m.Members {
			down += failed(x.Node)
		}
		if !survives(len(m.Members), down) {
			return false
		}
	}
	fewest, most := len(o.newest().Members), len(o.newest().Members)
	for _, q := range append(slices.Clip(o.openRequests()), q) {
		switch {
		case q == nil:
		case o.newest().Has(q.Remove) && failed(q.Remove) == 0:
			fewest--
		case q.voter() != 0 && !o.newest().Has(q.voter()):
			most, down = most+1, down+failed(q.voter())
		}
	}
	for n := fewest; n <= most; n++ {
		if !survives(n, down) {
			return false
		}
	}
	return true
}

// voter returns the node that the request turns into a voter, or 0 if there is none.
func (q *request) voter() wire.NodeID {
	if q.ReadReplica {
		return 0
	}
	return q.Add.Node + q.Promote
}

// needed returns the configurations whose members the group still depends on. A configuration is no longer needed once
// the change that replaced it is complete. A change is known to be complete if it was reported as done, or if a later
// change has been chosen.
func (o *oracle) needed() []wire.Membership { return o.configs[max(o.completed, len(o.configs)-2):] }

// hasVoted reports whether p is or was a voter in any group.
func (p *proc) hasVoted() bool {
	return slices.ContainsFunc(p.w.oracles, func(o *oracle) bool { return o.hasVoter(p.id) })
}

// hasVoter reports whether the node is or was a voter in the group.
func (o *oracle) hasVoter(id wire.NodeID) bool {
	return slices.ContainsFunc(o.configs, func(m wire.Membership) bool { return m.Has(id) })
}

// mayVote reports whether p has been a voter or may be about to become one.
func (p *proc) mayVote() bool {
	return p.hasVoted() || slices.ContainsFunc(p.w.oracles, func(o *oracle) bool {
		return slices.ContainsFunc(o.openRequests(), func(q *request) bool { return q.voter() == p.id })
	})
}

// joining reports whether a leader may be waiting for p to catch up, in order to add or promote it.
func (p *proc) joining() bool {
	return slices.ContainsFunc(p.w.oracles, func(o *oracle) bool {
		return slices.ContainsFunc(o.requests, func(q *request) bool { return q.Add.Node+q.Promote == p.id })
	})
}

// joined reports whether p joined the cluster later, as opposed to being an initial member.
func (p *proc) joined() bool { return !slices.Contains(p.w.k.IDs[:p.w.k.Nodes], p.id) }

// mayRecover reports whether the engine promises that p can recover lost votes from its peers. Otherwise the node has
// to be replaced.
func (p *proc) mayRecover() bool {
	w := p.w
	if p.staysDown {
		return false
	}
	if !p.joined() && !w.votersChanged {
		return true
	}
	knowsPeers := p.joined() || w.k.Nodes > 1
	partlyAdded := w.k.Standing && p.joined() && p.groupsAsVoter() > 0
	return knowsPeers && !slices.ContainsFunc(w.oracles, func(o *oracle) bool {
		if partlyAdded && !o.newest().Used(p.id) { // the group invites it
			return false
		}
		prepare, accept := o.sizes(o.newest())
		return !o.newest().Has(p.id) || min(prepare, accept) == 1
	})
}

// noteProposed is called for every configuration that a node has voted for, and sets w.votersChanged if it has
// different voters than the initial one.
func (w *world) noteProposed(m wire.Membership) {
	for i, id := range w.k.IDs {
		if initial := i < w.k.Nodes; m.Used(id) && (initial && !m.Has(id) || !initial && !m.HasReadReplica(id)) {
			w.votersChanged = true
		}
	}
}

// retireUnrecoverable permanently stops the nodes that have lost votes and cannot recover them. The cluster must carry
// on without them. A node that has never been a voter is restarted on an empty directory instead. In production, it
// acts only on a node whose remedy has made the operator give it up.
func (w *world) retireUnrecoverable() {
	for _, p := range w.procs {
		s := &p.lossState
		// The voters answer only members, so a node whose addition failed cannot recover from an older copy.
		outsider := !p.hasVoted() && slices.ContainsFunc(w.oracles, func(o *oracle) bool {
			return !o.newest().HasReadReplica(p.id)
		})
		stuck := s.doomed || s.unaware || s.olderCopy && outsider ||
			s.recovering != 0 && (s.lostData || p.hasLostMarker() || s.olderCopy && w.votersChanged)
		switch {
		case p.lost || !stuck || p.mayRecover():
		case w.k.isProduction() && !p.staysDown:
		case !p.mayVote():
			p.startAsNew()
		default:
			p.lost = true
			if p.runID++; p.d != nil { // the new runID cancels any pending restart
				p.crash(false)
			}
			w.counts["nodes that could not recover"]++
		}
	}
}

// startAsNew empties the directory of a node that has never been a voter, such as a read replica, and restarts it like
// a new node.
func (p *proc) startAsNew() {
	p.crash(false)
	p.disk = newDisk(p.w, p.id)
	p.lossState, p.rejoin, p.acceptTorn, p.staysDown = lossState{}, false, false, false
	p.w.counts["nodes without a vote started as new"]++
	p.bootstrapSoon()
}
