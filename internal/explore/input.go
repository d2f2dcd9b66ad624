package explore

import (
	"slices"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// op is a kind of input to a node.
type op uint8

const (
	opDeliver  op = iota + 1 // message number arg arrives
	opSync                   // the first arg unsynced records become durable
	opCrash                  // the node crashes and restarts; the first arg unsynced records survive
	opCampaign               // time passes until the node starts an election, whatever its role was
	opPropose                // the node is given a value to propose
	opBeat                   // the leader sends a heartbeat
	opFetch                  // time passes until the follower fetches the slots that it missed
	opTimeout                // time passes until the follower considers its leader unresponsive
	opRead                   // a read arrives; arg is the highest slot that any node has delivered
	opLate                   // in fast mode, time passes until the coordinator recovers the open slots
	opOutput                 // the node's pending output is collected
)

// input is one step of one node. If open is set, the node's output is not collected yet, so that another input can
// follow in the same loop iteration.
type input struct {
	op   op
	open bool
	arg  uint16
}

// perform applies an input. It returns false if the input is not possible in the node's current state.
func (n *node) perform(in input) (ok bool) {
	defer func() {
		if p := recover(); p != nil {
			n.fail("BUG", 0, "%v", p)
			ok = true
		}
	}()
	switch in.op {
	case opDeliver:
		n.deliver(msgID(in.arg))
	case opSync:
		n.durable(int(in.arg))
	case opCrash:
		n.crash(int(in.arg))
		return true
	case opCampaign:
		return n.campaign()
	case opPropose:
		ok = n.propose()
		n.collect()
		return ok
	case opBeat:
		n.tick()
		if n.r.Status().Role != paxos.Leader {
			panic("BUG: explore: a heartbeat's tick ended a leadership: electionTicks is too small")
		}
	case opFetch:
		return n.askMissing()
	case opLate:
		n.recoverLate()
	case opTimeout:
		for n.r.Status().Role == paxos.Follower && !leaderTimedOut(n.r) {
			n.runMuted(n.tick)
		}
		return n.r.Status().Role == paxos.Follower
	case opRead:
		n.reads++
		n.readFloor = wire.Slot(in.arg)
		if n.r.Read(uint64(n.reads)) != paxos.Taken {
			return false
		}
	case opOutput:
	}
	if in.open {
		n.open++
		return true
	}
	n.collect()
	return true
}

// tick ticks the replica. It panics if the tick count reaches lateTicks, because no retransmission or stall timeout may
// fire within a scope.
func (n *node) tick() {
	if n.ticks++; n.ticks >= lateTicks {
		panic("BUG: explore: lateTicks is too small for this scope")
	}
	n.r.Tick()
}

// deliver passes a message to the replica.
func (n *node) deliver(id msgID) {
	if n.c.Repeats != Any {
		at, found := slices.BinarySearch(n.got, id)
		if found {
			n.repeats++
		} else {
			n.got = slices.Insert(n.got, at, id)
		}
	}
	step(n.r, wire.GetCopy(n.v.messages[id].frame))
}

// crash restarts the node. The first keep unsynced records survive, and unsent messages are lost. Downtime needs no
// modeling, because it is equivalent to the search not picking this node for a while.
func (n *node) crash(keep int) {
	lost := len(n.disk) - n.synced - keep
	n.close()
	n.waiting = n.waiting[:0]
	n.disk = n.disk[:n.synced+keep]
	n.durable(keep)
	n.crashes++
	n.readFloor = 0
	for _, id := range n.sent {
		if m := &n.v.messages[id].m; m.Kind == wire.KindPrepare && !slices.Contains(n.spent, m.Ballot) {
			n.spent = append(n.spent, m.Ballot)
		}
	}
	if n.promise != 0 {
		n.count("restarts with a durable ballot")
	}
	if lost > 0 {
		n.count("restarts that lost records")
	}
	if len(n.voted) > 0 {
		n.count("restarts with durable votes")
	}
	n.start()
}

// runMuted runs f and drops all messages that the node sends meanwhile.
func (n *node) runMuted(f func()) {
	n.muted = true
	f()
	n.collect()
	n.muted = false
}

// campaign ticks the node until it starts an election. A leader resigns first. Heartbeats and Fetches from that period
// are dropped, as the network may always do.
//
// Unless Scope.Probes is set, campaign fakes a granted pre-vote from one peer. This is sound because the pre-vote only
// avoids futile elections: it changes no state on the peer, and safety must not depend on it.
func (n *node) campaign() bool {
	n.campaigns++
	n.led = true
	n.electionOn = false
	for i := 0; ; i++ {
		if i > 5*electionTicks {
			panic("BUG: explore: an election does not start")
		}
		n.tick()
		st := n.r.Status()
		if st.Role == paxos.Probing {
			break
		}
		n.runMuted(func() {})
	}
	if n.c.Probes {
		n.collect()
		return true
	}
	n.runMuted(func() {})
	peer := wire.NodeID(1)
	if n.i == 0 {
		peer = 2
	}
	m := wire.Message{Kind: wire.KindProbeAck, Group: 1, From: peer, Ballot: n.r.Status().Ballot, Granted: true}
	step(n.r, m.Encode(clusterID))
	n.collect()
	return n.electionOn
}

// propose gives the next value to a leader, or to any node in an open fast round. It reports whether the value was
// proposed in a slot within the scope.
func (n *node) propose() bool {
	f := proposal(n.c.valueName(n.i, n.values))
	s, outcome := n.r.Propose(f)
	if outcome != paxos.Taken {
		f.Release()
		return false
	}
	n.values++
	return s <= n.c.Slots
}

// valueName returns the name of the k-th value of the node with index i. Values are named a, b, c and so on, starting
// with the first node's values.
func (c *Scope) valueName(i, k int) string {
	for j := range i {
		k += of(c.Values, j)
	}
	return string(rune('a' + k))
}

// askMissing ticks a follower until it fetches the chosen slots that it missed. It reports whether the follower sent
// anything.
func (n *node) askMissing() bool {
	before := len(n.sent)
	if n.c.Missed {
		n.r.Missed(n.r.Status().Ballot, n.c.Slots)
	}
	for range 4 {
		n.tick()
		if n.r.Status().Role != paxos.Follower {
			panic("BUG: explore: a fetch's ticks started an election: electionTicks is too small")
		}
		n.collect()
		if len(n.sent) > before {
			return true
		}
	}
	return false
}

// inner returns the inputs that the node can take by itself, which are all inputs except messages, reads and crashes.
//
// With Reductions.Sync, a node that has not been a candidate since its last start syncs all of its records or none.
// This is sound because such a node's memory does not depend on what is durable. A partial sync is equivalent to a full
// sync that happened before the remaining records were written. The reply to a message waits for all records that the
// message caused, and a crash can still keep any prefix.
func (n *node) inner() (list []input) {
	if n.open > 0 {
		return append(list, input{op: opOutput})
	}
	st := n.r.Status()
	from := 1
	if n.v.syncAll && !n.led && n.countsNoVotes() {
		from = max(from, len(n.disk)-n.synced)
	}
	for k := from; k <= len(n.disk)-n.synced; k++ {
		list = append(list, input{op: opSync, arg: uint16(k)})
	}
	if n.campaigns < of(n.c.Campaigns, n.i) {
		list = append(list, input{op: opCampaign})
	}
	if (st.Role == paxos.Leader || st.Taking) && n.values < of(n.c.Values, n.i) {
		list = append(list, input{op: opPropose})
	}
	if st.Role == paxos.Leader && n.c.Beats == BeatAlways {
		list = append(list, input{op: opBeat})
	}
	if n.c.Fast && n.isOpen(&st) {
		list = append(list, input{op: opLate})
	}
	if st.Role == paxos.Follower && n.c.Fetches && st.Leader != 0 {
		list = append(list, input{op: opFetch})
	}
	if st.Role == paxos.Follower && n.c.Probes && st.Leader != 0 && !leaderTimedOut(n.r) {
		list = append(list, input{op: opTimeout})
	}
	return list
}

// crashesNow returns the possible crashes of the node, one for each prefix of its unsynced records.
func (n *node) crashesNow() (list []input) {
	for keep := 0; keep <= len(n.disk)-n.synced; keep++ {
		list = append(list, input{op: opCrash, arg: uint16(keep)})
	}
	return list
}

// deliverable reports whether the scope's limit on duplicates allows the message to be delivered.
func (n *node) deliverable(id msgID) bool {
	if n.c.Repeats == Any || n.repeats < n.c.Repeats {
		return true
	}
	_, found := slices.BinarySearch(n.got, id)
	return !found
}
