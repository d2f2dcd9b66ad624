package explore

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// nodeState identifies a state of one node. The initial state is 0.
type nodeState uint32

// edge is a step of one node: an input and the resulting state.
type edge struct {
	to nodeState
	in input
}

// local describes a state of one node. A node's steps depend only on this state and the input, so each step is computed
// once with a real replica and reused in all cluster states.
type local struct {
	parent      nodeState // the state from which this one was first reached, by the input in
	in          input
	outbox      []uint32 // for each receiver, the ID of the set of messages sent to it
	facts       uint32   // index in space.known
	inner       []edge   // cached steps, or nil if not computed yet
	crash       []edge   // cached steps, or nil if not computed yet
	crashes     uint8
	reads       bool // whether the node may start a read
	reached     uint8
	active      bool // whether the node is a candidate or a leader
	pendingSync bool // whether the node is a follower with unsynced records
	fault       *Violation
}

// space holds the known states and steps of each node.
type space struct {
	c      *Scope
	r      Reductions
	v      *interner
	enc    *encoder
	disks  []map[string][]byte    // per node, a cache for node.recoveredForm
	locals [][]local              // indexed by node
	byForm []map[string]nodeState // indexed by node
	taken  []map[uint64]nodeState // per node, maps a state and a message to the next state
	arrive []map[uint64][]edge    // per node, maps a state and a peer's outbox to the possible steps
	outbox map[string]uint32      // maps a set of messages to its index in boxes
	boxes  [][]msgID
	facts  map[string]uint32
	known  []facts
	counts map[string]uint64 // number of distinct node steps in which each event occurred
	steps  uint64            // steps computed with a real replica
}

func newSpace(c *Scope, r Reductions, only []string) *space {
	s := &space{
		c: c, r: r, v: newInterner(c, r, only), outbox: map[string]uint32{}, facts: map[string]uint32{},
		counts: map[string]uint64{},
	}
	s.enc = newEncoder(c, s.v, r)
	s.v.prelude = prelude(c, s.v)
	for i := range c.Nodes {
		s.disks = append(s.disks, map[string][]byte{})
		s.locals = append(s.locals, nil)
		s.byForm = append(s.byForm, map[string]nodeState{})
		s.taken = append(s.taken, map[uint64]nodeState{})
		s.arrive = append(s.arrive, map[uint64][]edge{})
		n := newNode(c, s.v, i)
		s.intern(n, 0, input{})
		n.close()
	}
	return s
}

// materialize returns node i in the given state, by replaying the inputs that first led there on a new node.
//
// Copying a replica would be risky: a field that the copy missed or shared with the original would silently make the
// search unsound. Replay relies only on the core being deterministic. It costs a few dozen inputs of under a
// microsecond each, once per node step rather than once per cluster step.
func (s *space) materialize(i int, at nodeState) *node {
	n := newNode(s.c, s.v, i)
	for _, in := range s.path(i, at) {
		n.perform(in)
	}
	return n
}

// path returns the inputs that first led node i to the given state.
func (s *space) path(i int, at nodeState) (inputs []input) {
	for ; at != 0; at = s.locals[i][at].parent {
		inputs = append(inputs, s.locals[i][at].in)
	}
	slices.Reverse(inputs)
	return inputs
}

// intern returns the ID of n's current state. If the state is new, intern records that it was reached from parent by
// the input in.
func (s *space) intern(n *node, parent nodeState, in input) nodeState {
	i := n.i
	var form string
	if n.fault != nil {
		form = fmt.Sprint(parent, in, *n.fault)
	} else {
		form = string(n.encode(s.enc, s.disks[i]))
	}
	if at, ok := s.byForm[i][form]; ok {
		return at
	}
	at := nodeState(len(s.locals[i]))
	s.byForm[i][form] = at
	l := local{parent: parent, in: in, crashes: uint8(n.crashes), fault: n.fault}
	if n.fault == nil {
		st := n.r.Status()
		l.active = st.Role == paxos.Leader || st.Role == paxos.Preparing
		l.pendingSync = st.Role == paxos.Follower && n.countsNoVotes() && n.open == 0 && n.synced < len(n.disk)
		l.reads = st.Role == paxos.Leader && n.reads < s.c.Reads
		l.reached = uint8(n.reached)
		l.facts = s.factsOf(n)
		for to := range s.c.Nodes {
			l.outbox = append(l.outbox, s.box(n, to))
		}
	}
	s.locals[i] = append(s.locals[i], l)
	return at
}

// box returns the ID of the set of messages that n has sent to the node with index to.
func (s *space) box(n *node, to int) uint32 {
	var ids []msgID
	key := []byte{}
	for _, id := range n.sent {
		if s.v.messages[id].to == to {
			ids = append(ids, id)
			key = binary.LittleEndian.AppendUint16(key, uint16(id))
		}
	}
	b, ok := s.outbox[string(key)]
	if !ok {
		b = uint32(len(s.boxes))
		s.outbox[string(key)] = b
		s.boxes = append(s.boxes, ids)
	}
	return b
}

// step returns the state that results from applying an input. It returns false if the input is not possible.
func (s *space) step(i int, at nodeState, in input) (to nodeState, ok bool) {
	n := s.materialize(i, at)
	defer n.close()
	s.steps++
	n.coverage = s.counts
	if !n.perform(in) {
		return 0, false
	}
	return s.intern(n, at, in), true
}

// innerSteps returns the steps that a node can take by itself, excluding crashes.
func (s *space) innerSteps(i int, at nodeState) []edge {
	if s.locals[i][at].inner == nil {
		list := s.edges(i, at, (*node).inner) // it may move s.locals[i]
		s.locals[i][at].inner = list
	}
	return s.locals[i][at].inner
}

func (s *space) edges(i int, at nodeState, possible func(*node) []input) []edge {
	n := s.materialize(i, at)
	inputs := possible(n)
	n.close()
	list := make([]edge, 0, len(inputs))
	for _, in := range inputs {
		if to, ok := s.step(i, at, in); ok && to != at {
			list = append(list, edge{to, in})
		}
	}
	return list
}

// crashSteps returns the steps in which a node crashes and restarts.
func (s *space) crashSteps(i int, at nodeState) []edge {
	if s.locals[i][at].crash == nil {
		list := s.edges(i, at, (*node).crashesNow)
		s.locals[i][at].crash = list
	}
	return s.locals[i][at].crash
}

// arrivals returns the steps in which a node receives a message from the given outbox. It omits messages that change
// nothing.
func (s *space) arrivals(i int, at nodeState, box uint32) []edge {
	if len(s.boxes[box]) == 0 {
		return nil
	}
	key := uint64(at)<<32 | uint64(box)
	if list, ok := s.arrive[i][key]; ok {
		return list
	}
	list := []edge{}
	var scratch *node // a node in state at, reused until a message changes it
	for _, id := range s.boxes[box] {
		for open := range 2 {
			in := input{op: opDeliver, arg: uint16(id), open: open == 1}
			if in.open && s.c.Turn < 2 {
				continue
			}
			to, ok := s.arrival(i, at, in, &scratch)
			if ok && to != at {
				list = append(list, edge{to, in})
			}
		}
	}
	if scratch != nil {
		scratch.close()
	}
	s.arrive[i][key] = list
	return list
}

// arrival computes the step for one message. *scratch is either nil or a node in state at. If the message changes
// nothing, arrival leaves the node in *scratch for reuse.
func (s *space) arrival(i int, at nodeState, in input, scratch **node) (to nodeState, ok bool) {
	key := uint64(at)<<32 | uint64(in.arg)<<1
	if in.open {
		key |= 1
	}
	if to, ok := s.taken[i][key]; ok {
		return to, true
	}
	if *scratch == nil {
		*scratch = s.materialize(i, at)
	}
	n := *scratch
	if !n.deliverable(msgID(in.arg)) || in.open && n.open+1 >= s.c.Turn {
		return 0, false
	}
	n.coverage = s.counts
	s.steps++
	n.perform(in)
	to = s.intern(n, at, in)
	if to != at || n.fault != nil {
		n.close()
		*scratch = nil
	}
	s.taken[i][key] = to
	return to, true
}

// readStep returns the step in which a read starts that must observe all slots up to floor.
func (s *space) readStep(i int, at nodeState, floor uint8) (edge, bool) {
	key := uint64(at)<<32 | uint64(floor)<<1 | 1<<31
	in := input{op: opRead, arg: uint16(floor)}
	to, ok := s.taken[i][key]
	if !ok {
		if to, ok = s.step(i, at, in); !ok {
			return edge{}, false
		}
		s.taken[i][key] = to
	}
	return edge{to, in}, to != at
}

// facts holds the parts of a node's state that the properties need: its durable votes, its proposals, the values that
// it has learned and its tallies.
type facts struct {
	votes    []vote
	proposed []vote
	learned  []vote
	prefix   wire.Slot   // highest chosen prefix that the node has learned or announced
	promise  wire.Ballot // durable promise
	counting wire.Ballot // ballot for which the node is collecting promises
	promised uint64
	accepted []tally

	// The remaining fields are set only in fast mode.
	slots   []wire.Ballot // durable promise for each slot
	counted []fastTally   // tallies of fast votes, which any node may keep
	asked   []tally       // the coordinator's tallies of per-slot promises
}

// tally is a leader's count of the votes in one slot.
type tally struct {
	slot   wire.Slot
	ballot wire.Ballot
	nodes  uint64
}

// factsOf computes n's facts and returns their index in s.known.
func (s *space) factsOf(n *node) uint32 {
	st := n.r.Status()
	f := facts{votes: slices.Clone(n.voted), prefix: max(st.Chosen, n.claimed), promise: n.promise}
	for _, id := range n.sent {
		if m := &s.v.messages[id].m; m.Kind == wire.KindAccept {
			f.proposed = append(f.proposed, vote{m.Slot, m.Ballot, s.v.value(m.Value)})
		}
	}
	slices.SortFunc(f.proposed, compareVotes)
	f.proposed = slices.Compact(f.proposed)
	for _, e := range entries(s.v, n.r) {
		if e.chosen {
			f.learned = append(f.learned, vote{e.slot, 0, e.value})
		} else if n.counts(&st, e.counts) && e.voters != 0 && !e.told {
			f.accepted = append(f.accepted, tally{e.slot, e.counts, e.voters})
		}
	}
	if s.c.Fast {
		f.slots = slices.Clone(n.slots)
		f.counted, f.asked = fastTallies(n.r)
	}
	if st.Role == paxos.Preparing {
		f.counting, f.promised = grants(n.r)
	}
	key := fmt.Sprint(f)
	id, ok := s.facts[key]
	if !ok {
		id = uint32(len(s.known))
		s.facts[key] = id
		s.known = append(s.known, f)
	}
	return id
}
