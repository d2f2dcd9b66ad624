package explore

import (
	"cmp"
	"time"

	"github.com/paxbench/paxbench/internal/await"
)

// Options configures an exploration.
type Options struct {
	Scope      Scope
	Reductions *Reductions // nil means AllReductions
	Only       []string    // properties to check, or nil for all; the search continues past violations of the others
	BytesMax   int64       // memory limit for cluster states; the default is 4 GiB
	StatesMax  int         // number of states after which to stop; 0 means no limit
	Ends       int         // number of terminal states to check for liveness; 0 means all and -1 means none
	Progress   func(*Report)
	Stop       <-chan struct{}
}

// Report is the result of an exploration.
type Report struct {
	Scope       Scope
	States      uint64 // distinct cluster states
	Transitions uint64 // steps taken, including those that led to a known state
	NodeStates  uint64 // distinct states of individual nodes
	NodeSteps   uint64 // steps computed by running a real replica
	Depth       int    // largest distance of any state from the initial one, in steps
	Ends        uint64 // terminal states, which have no next step
	EndsTried   uint64 // terminal states that were checked for liveness
	Exhausted   bool   // whether every state in the scope was visited
	Bounded     bool   // whether the search stopped at Options.StatesMax
	Why         string // why the search stopped, if Exhausted is false
	Elapsed     time.Duration
	Bytes       int64 // memory used for cluster states
	Counts      map[string]uint64
	Violation   *Violation
	Trace       []string // a shortest path to the violation, as lines of text
	Steps       int      // number of steps in that path
}

// Rate returns the number of states visited per second.
func (r *Report) Rate() float64 { return float64(r.States) / max(r.Elapsed.Seconds(), 1e-9) }

// A cluster state is keyed by its nodes' state numbers, with nodeBits bits for each node. The key is exact rather than
// a hash, so two different states never collide.
const (
	nodeBits = 21
	maxNodes = 3
)

type key uint64

func (k key) node(i int) nodeState { return nodeState(k>>(nodeBits*i)) & (1<<nodeBits - 1) }

func (k key) with(i int, at nodeState) key {
	return k&^((1<<nodeBits-1)<<(nodeBits*i)) | key(at)<<(nodeBits*i)
}

// search is a breadth-first search, so it reaches each violation by a shortest path.
type search struct {
	o     *Options
	s     *space
	set   stateSet
	rep   *Report
	begin time.Time
	last  time.Time
	holds map[[maxNodes]uint32]bool // combinations of node facts that have passed the checks
	next  []move
}

// move is a step of the cluster, in which one node takes one step.
type move struct {
	node int
	edge edge
	to   key
}

// Run explores a scope until it finds a violation, has visited every state, or runs out of memory.
func Run(o Options) *Report {
	s := &search{o: &o, rep: &Report{Scope: o.Scope}, begin: time.Now(), holds: map[[maxNodes]uint32]bool{}}
	red := AllReductions
	if o.Reductions != nil {
		red = *o.Reductions
	}
	o.BytesMax = cmp.Or(o.BytesMax, 4<<30)
	if o.Scope.Nodes > maxNodes {
		panic("BUG: explore: a state key holds at most three nodes")
	}
	s.s = newSpace(&o.Scope, red, o.Only)
	defer s.s.v.close()
	s.last = s.begin
	s.set.init()
	s.set.add(0, 0)
	if bad := s.first(); bad != nil {
		s.violated(0, nil, bad)
	} else {
		s.walk()
	}
	s.measure()
	return s.rep
}

// first checks the initial state, which can already be faulty if the scope starts with a prelude (see setup.go).
func (s *search) first() *Violation {
	for i := range s.s.locals {
		if f := s.s.locals[i][0].fault; f != nil {
			return f
		}
	}
	return s.check(0)
}

// walk visits the states in the order in which they were discovered, so states of equal depth are adjacent.
func (s *search) walk() {
	levelEnd := uint32(1)
	for at := uint32(0); at < s.set.len(); at++ {
		if at == levelEnd {
			s.rep.Depth++
			levelEnd = s.set.len()
		}
		if at&0xfff == 0 && !s.withinLimits() {
			return
		}
		k := s.set.key(at)
		s.moves(k)
		if len(s.next) == 0 {
			if bad := s.end(k); bad != nil {
				s.violated(at, nil, bad)
				return
			}
		}
		for i := range s.next {
			m := &s.next[i]
			s.rep.Transitions++
			if f := s.s.locals[m.node][m.edge.to].fault; f != nil {
				s.violated(at, m, f)
				return
			}
			if !s.set.add(m.to, at) {
				continue
			}
			if bad := s.check(m.to); bad != nil {
				s.violated(at, m, bad)
				return
			}
		}
	}
	s.rep.Exhausted = true
}

// withinLimits reports whether the search may continue. It also calls Progress periodically.
func (s *search) withinLimits() bool {
	s.rep.Bytes = s.set.bytes()
	switch {
	case s.o.StatesMax > 0 && int64(s.set.len()) >= int64(s.o.StatesMax):
		s.rep.Why, s.rep.Bounded = "reached the limit of states", true
		return false
	case s.rep.Bytes > s.o.BytesMax:
		s.rep.Why = "out of memory for states"
		return false
	case s.set.len() > 1<<32-1<<26:
		s.rep.Why = "too many states for 32-bit state numbers"
		return false
	}
	for i := range s.s.locals {
		if len(s.s.locals[i]) >= 1<<nodeBits-1<<10 {
			s.rep.Why = "more states of a node than a key can hold"
			return false
		}
	}
	if await.Closed(s.o.Stop) {
		s.rep.Why = "stopped"
		return false
	}
	if now := time.Now(); s.o.Progress != nil && now.Sub(s.last) >= 5*time.Second {
		s.last = now
		s.measure()
		s.o.Progress(s.rep)
	}
	return true
}

func (s *search) measure() {
	r := s.rep
	r.States, r.Elapsed, r.Bytes = uint64(s.set.len()), time.Since(s.begin), s.set.bytes()
	r.NodeStates, r.NodeSteps, r.Counts = 0, s.s.steps, s.s.counts
	for i := range s.s.locals {
		r.NodeStates += uint64(len(s.s.locals[i]))
	}
}

// moves collects the steps that are possible in state k into s.next.
//
// It also implements Reductions.Sync: once the scope has no crashes left, a follower with unsynced records syncs them
// all before any other step. This is sound because any step that could have come first has the same result afterwards:
//
//   - Another node's step does not touch this follower.
//   - A message or an election on this node meets the same replica state, because a follower's memory does not depend
//     on what is durable.
//   - Messages that wait for the disk are sent in either order. Sending them earlier only adds possible deliveries.
//   - A property about durable votes stays violated once it is violated. A node that claims too much as chosen (S7) is
//     caught on the path on which this follower never received the message.
//
// The reduction does not apply to candidates and leaders. Their own promises and votes count only once they are
// durable, which affects what they do next.
func (s *search) moves(k key) {
	s.next = s.next[:0]
	crashes, active, floor := 0, 0, uint8(0)
	for i := range s.o.Scope.Nodes {
		l := &s.s.locals[i][k.node(i)]
		crashes += int(l.crashes)
		floor = max(floor, l.reached)
		if l.active {
			active++
		}
	}
	if active > 1 {
		s.s.counts["states with two candidates or leaders"]++
	}
	spent := crashes >= s.o.Scope.Crashes
	if s.s.r.Sync && spent && s.o.Scope.Reads == 0 {
		for i := range s.o.Scope.Nodes {
			if at := k.node(i); s.s.locals[i][at].pendingSync {
				for _, e := range s.s.innerSteps(i, at) {
					if e.in.op == opSync {
						// the last opSync step syncs all records
						s.next = append(s.next[:0], move{i, e, k.with(i, e.to)})
					}
				}
				return
			}
		}
	}
	for i := range s.o.Scope.Nodes {
		s.movesOf(k, i, spent, floor)
	}
}

// movesOf appends the steps of node i to s.next.
func (s *search) movesOf(k key, i int, spent bool, floor uint8) {
	at := k.node(i)
	all := func(list []edge) {
		for _, e := range list {
			s.next = append(s.next, move{i, e, k.with(i, e.to)})
		}
	}
	all(s.s.innerSteps(i, at))
	for j := range s.o.Scope.Nodes {
		if j != i {
			all(s.s.arrivals(i, at, s.s.locals[j][k.node(j)].outbox[i]))
		}
	}
	if s.s.locals[i][at].reads {
		if e, ok := s.s.readStep(i, at, floor); ok {
			s.next = append(s.next, move{i, e, k.with(i, e.to)})
		}
	}
	if !spent {
		all(s.s.crashSteps(i, at))
	}
}

// check checks the properties in state k. It caches the result by the nodes' facts, of which there are far fewer
// combinations than states.
func (s *search) check(k key) *Violation {
	var ids [maxNodes]uint32
	for i := range s.o.Scope.Nodes {
		ids[i] = s.s.locals[i][k.node(i)].facts
	}
	if s.holds[ids] {
		return nil
	}
	nodes := make([]*facts, s.o.Scope.Nodes)
	for i := range nodes {
		nodes[i] = &s.s.known[ids[i]]
	}
	bad := check(s.s.v, s.o.Scope.Slots, nodes)
	if bad != nil && s.s.v.checks(bad.Property) {
		return bad
	}
	s.holds[ids] = true
	return nil
}
