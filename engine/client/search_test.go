package client

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// world runs one search against simulated nodes, in place of the manager. Its seed determines the distances, the faults
// and the order of all events.
type world struct {
	t    *testing.T
	rng  *rand.Rand
	s    search
	v    view
	log  strings.Builder
	seen *[stateReturning + 1]int // how often each state was entered

	timers []timer
	wakeAt int64
	turnAt int64 // when the client gets the turn that it waits for, or 0

	nodes     map[string]*simNode // by address
	backends  []*simNode          // the nodes behind balancerAddr
	members   map[wire.NodeID]string
	leader    wire.NodeID
	conns     map[*contact]*simNode
	sentAt    int64 // when the request in flight was sent, or 0
	dials     int
	attaches  int
	abandoned int // handshakes that timed out at a working node

	otherClients int // if it is set, each member has so many, and the balancer picks the node with the fewest connections
}

type timer struct {
	at int64
	do func()
}

type simNode struct {
	id        wire.NodeID
	uuid      string
	roundTrip time.Duration
	handshake time.Duration // time that it needs beyond the round trips
	down      bool          // it refuses connections
	cut       bool          // it is unreachable for the client, but not for its peers
}

const balancerAddr = "balancer:1"

// draw returns a duration between least and most, each order of magnitude being equally likely.
func (w *world) draw(least, most time.Duration) time.Duration {
	return time.Duration(float64(least) * math.Pow(float64(most)/float64(least), w.rng.Float64()))
}

func newWorld(t *testing.T, seed uint64, farthest time.Duration) *world {
	w := &world{t: t, rng: rand.New(rand.NewPCG(seed, 1)), nodes: map[string]*simNode{}, leader: 1,
		members: map[wire.NodeID]string{}, conns: map[*contact]*simNode{}, seen: new([stateReturning + 1]int)}
	w.v = view{now: 1, uuid: "own"}
	c := Config{Cluster: testCluster}
	for id := range wire.NodeID(3) {
		addr := fmt.Sprintf("node%d:1", id+1)
		w.members[id+1], c.Addrs = addr, append(c.Addrs, addr)
		w.nodes[addr] = &simNode{id: id + 1, uuid: "own", roundTrip: w.draw(100*time.Microsecond, farthest)}
		w.backends = append(w.backends, w.nodes[addr])
	}
	w.rng.Shuffle(3, func(i, j int) { c.Addrs[i], c.Addrs[j] = c.Addrs[j], c.Addrs[i] })
	c.Addrs = c.Addrs[:1+w.rng.IntN(3)]
	c = c.withDefaults()
	w.s = newSearch(&c, func(d time.Duration) time.Duration { return d/2 + time.Duration(w.rng.Int64N(int64(d)+1)) })
	return w
}

func (w *world) fail(format string, args ...any) {
	w.t.Helper()
	log := w.log.String()
	w.t.Fatalf("%s\n%s", fmt.Sprintf(format, args...), log[max(0, len(log)-3000):])
}

func (w *world) after(d time.Duration, do func()) {
	at := w.v.now + int64(d)
	i, _ := slices.BinarySearchFunc(w.timers, at+1, func(t timer, at int64) int { return cmp.Compare(t.at, at) })
	w.timers = slices.Insert(w.timers, i, timer{at, do})
}

// run advances the time by d, and ticks the search whenever the manager would.
func (w *world) run(d time.Duration) {
	for end, instant := w.v.now+int64(d), 0; ; instant++ {
		next := min(w.wakeAt, end)
		if len(w.timers) > 0 {
			next = min(next, w.timers[0].at)
		}
		if next > w.v.now {
			w.v.now, instant = next, 0
		} else if instant > 1000 {
			w.fail("the search spins")
		}
		if w.v.now == end {
			return
		}
		if len(w.timers) > 0 && w.timers[0].at <= w.v.now {
			do := w.timers[0].do
			w.timers = w.timers[1:]
			do()
		}
		w.wakeAt = never
		w.step(event{kind: eventTick})
		w.wakeAt = min(w.wakeAt, w.s.deadline())
		w.request()
		w.takeTurn()
	}
}

// takeTurn lets a waiting client search, or tells it what another client has found.
func (w *world) takeTurn() {
	if !w.s.state.queued() || w.turnAt != 0 {
		return
	}
	wait := w.draw(time.Microsecond, time.Millisecond)
	w.turnAt = w.v.now + int64(wait)
	w.after(wait, func() {
		addr := w.members[w.leader]
		switch w.turnAt = 0; {
		case w.s.state == stateWaiting && addr != "" && w.nodes[addr].works() && w.rng.IntN(3) == 0:
			w.step(event{kind: eventFound, finding: &finding{addr: addr, welcome: w.welcome(w.nodes[addr])}})
		case w.s.state.queued():
			w.step(event{kind: eventTurn})
		}
	})
}

func (n *simNode) works() bool { return !n.down && !n.cut }

// request keeps one request in flight. A node that cannot serve it redirects the client.
func (w *world) request() {
	p := w.v.current
	if p == nil {
		return
	}
	if n := w.conns[p]; w.sentAt == 0 && w.s.state != stateReturning {
		w.sentAt = w.v.now
		var reply func()
		reply = func() {
			switch {
			case w.v.current != p:
			case !n.works():
				w.after(50*time.Millisecond, reply)
			case w.leader == n.id || p.forwarding && w.leader != 0:
				w.sentAt, w.v.heardAt, w.v.attemptTimeout = 0, w.v.now, attemptTimeoutOf(n)
			default:
				w.v.current, w.v.hint = nil, w.leader
			}
		}
		w.after(n.roundTrip+w.draw(10*time.Millisecond, 50*time.Millisecond), reply)
	}
	if due := max(w.sentAt, w.v.heardAt) + w.v.attemptTimeout; due > w.v.now {
		w.wakeAt = min(w.wakeAt, due)
	}
}

func attemptTimeoutOf(n *simNode) int64 { return int64(max(attemptTimeoutMin, 3*n.roundTrip)) }

func (w *world) welcome(n *simNode) *Welcome {
	if n.uuid != "own" {
		return &Welcome{Node: n.id, Leader: n.id, Founding: n.uuid, Queries: true, Members: w.members}
	}
	return &Welcome{Node: n.id, Leader: w.leader, Founding: n.uuid, Queries: true, Members: w.members,
		Forwards: w.leader != 0 && w.leader != n.id}
}

// step passes e to the search, checks the effects, and performs them.
func (w *world) step(e event) {
	v := &w.v
	v.busy = w.sentAt != 0
	v.unresponsive = v.current != nil && v.busy && v.now >= max(w.sentAt, v.heardAt)+v.attemptTimeout
	before := w.s.state
	for _, a := range w.s.step(*v, e) {
		p := a.contact
		if p == nil {
			w.fail("the search gives up")
			return
		}
		fmt.Fprintln(&w.log, time.Duration(v.now), "event", e.kind, "state", w.s.state, "effect", a.kind, p.addr)
		if a.kind != effectDial && p.dialing {
			w.fail("the connection is not established yet")
		}
		switch a.kind {
		case effectDial:
			w.dial(a)
		case effectHello, effectForward:
			w.hello(p)
		case effectClose:
			if p == v.current {
				w.fail("the search closes the current connection")
			}
			w.after(0, func() { w.end(p, io.EOF) })
		case effectWaitLonger:
			v.heardAt, v.attemptTimeout = v.now, min(2*v.attemptTimeout, int64(attemptTimeoutMax))
		case effectAttach:
			w.attach(p, before)
		}
	}
	if w.s.state != before {
		w.seen[w.s.state]++
	}
	parked := 0
	for _, p := range w.s.contacts {
		if p.parked {
			parked++
		}
	}
	if len(w.s.contacts)-parked > len(w.nodes)+2 || parked > parkedMax {
		w.fail("%d connections", len(w.s.contacts))
	}
}

func (w *world) attach(p *contact, from state) {
	w.wakeAt = w.v.now
	switch {
	case p == w.v.current:
		return
	case p.closed || p.welcome.Founding != "own" || p.welcome.Leader != p.welcome.Node && !p.forwarding:
		w.fail("the client is attached to a node that does not serve it")
	case from == stateReturning && w.v.current != nil && w.v.busy && !w.v.unresponsive:
		w.fail("the client leaves a working follower that holds its request")
	}
	w.attaches++
	w.v.current, w.v.heardAt, w.v.attemptTimeout, w.sentAt = p, w.v.now, attemptTimeoutOf(w.conns[p]), 0
}

func (w *world) dial(a effect) {
	p, n := a.contact, w.nodes[a.contact.addr]
	if p.addr == balancerAddr {
		n = w.balance()
	}
	if slices.ContainsFunc(w.s.contacts, func(o *contact) bool { return o != p && o.addr == p.addr && o.dialing }) {
		w.fail("two concurrent dials to one address")
	}
	w.dials++
	w.conns[p] = n
	switch took := 2*n.roundTrip + n.handshake; {
	case n.cut:
		w.after(a.connect, func() { w.end(p, context.DeadlineExceeded) })
	case n.down:
		w.after(n.roundTrip, func() { w.end(p, syscall.ECONNREFUSED) })
	case took-n.roundTrip > a.handshake:
		w.abandoned++
		w.after(n.roundTrip+a.handshake, func() { w.end(p, context.DeadlineExceeded) })
	default:
		w.after(took, func() { w.step(event{kind: eventDialed, contact: p}) }) // even if p has ended meanwhile
	}
}

// balance returns the node to which the load balancer passes a connection.
func (w *world) balance() *simNode {
	if w.otherClients == 0 {
		return w.backends[w.rng.IntN(len(w.backends))]
	}
	open := map[*simNode]int{}
	for _, n := range w.backends[:len(w.members)] {
		open[n] = w.otherClients
	}
	for _, n := range w.conns {
		open[n]++
	}
	working := slices.DeleteFunc(slices.Clone(w.backends), func(n *simNode) bool { return n.down })
	w.rng.Shuffle(len(working), func(i, j int) { working[i], working[j] = working[j], working[i] })
	return slices.MinFunc(working, func(a, b *simNode) int { return open[a] - open[b] })
}

func (w *world) hello(p *contact) {
	if n := w.conns[p]; n != nil && n.works() {
		answer := w.welcome(n)
		w.after(n.roundTrip, func() {
			if w.conns[p] != nil {
				w.step(event{kind: eventWelcome, contact: p, welcome: answer, took: n.roundTrip})
			}
		})
	}
}

// end ends a connection or a dial, unless it has already ended.
func (w *world) end(p *contact, err error) {
	if w.conns[p] == nil {
		return
	}
	if w.v.current == p {
		w.v.current, w.v.hint = nil, w.conns[p].id
	}
	delete(w.conns, p)
	w.step(event{kind: eventClosed, contact: p, err: err})
}

// reset breaks the connections to n.
func (w *world) reset(n *simNode) {
	for _, p := range w.s.contacts {
		if w.conns[p] == n {
			w.after(n.roundTrip/2, func() { w.end(p, syscall.ECONNRESET) })
		}
	}
}

func (w *world) requireLeader() {
	w.t.Helper()
	if p := w.v.current; p == nil || w.s.state != stateConnected || w.conns[p].id != w.leader {
		w.fail("the client is in state %d, and not connected to the leader, node %d", w.s.state, w.leader)
	}
}

// inject runs a random schedule of faults, and then repairs them all.
func (w *world) inject() {
	for range 12 {
		n := w.nodes[w.members[wire.NodeID(1+w.rng.IntN(3))]]
		switch w.rng.IntN(6) {
		case 0:
			n.down = true
			w.reset(n)
		case 1:
			n.cut = true
		case 2:
			n.down, n.cut = false, false
		case 3:
			w.reset(n)
		case 4:
			n.handshake = w.draw(time.Millisecond, 3*time.Second)
		case 5:
			w.leader = wire.NodeID(w.rng.IntN(4))
		}
		w.run(w.draw(100*time.Microsecond, 3*time.Second))
	}
	for _, addr := range w.members {
		w.nodes[addr].down, w.nodes[addr].cut = false, false
	}
	w.leader = wire.NodeID(1 + w.rng.IntN(3))
}

// TestSearchSchedules runs the search through random faults, at distances of up to 300 ms, with a load balancer or a
// node of another cluster among its addresses. It must never use the wrong node, spin or pile up connections. Once the
// faults end, it must reach the leader and then stay quiet.
func TestSearchSchedules(t *testing.T) {
	var seen [stateReturning + 1]int
	schedule := func(t *testing.T, seed uint64) string {
		w := newWorld(t, seed, 300*time.Millisecond)
		w.seen = &seen
		switch c := w.s.c; seed % 4 {
		case 0:
			c.Addrs = []string{balancerAddr}
		case 1:
			c.Addrs = append(c.Addrs, "other:1")
			w.nodes["other:1"] = &simNode{id: 1, uuid: "other", roundTrip: time.Microsecond}
		}
		w.s.book = newAddressBook(w.s.c.Addrs)
		w.run(5 * time.Second)
		w.requireLeader()
		if other := w.nodes["other:1"]; other != nil {
			other.down = true // while it answers, a client rightly gives up on a cluster without a majority
		}
		w.inject()
		w.run(20 * time.Second)
		w.requireLeader()
		dials := w.dials
		if w.run(5 * time.Second); w.dials != dials || len(w.conns) != 1 {
			w.fail("%d dials and %d connections without a fault", w.dials-dials, len(w.conns))
		}
		return w.log.String()
	}
	for seed := range uint64(500) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			if log := schedule(t, seed); seed < 20 && log != schedule(t, seed) {
				t.Error("the same schedule had different effects")
			}
		})
	}
	if i := slices.Index(seen[:], 0); i >= 0 {
		t.Errorf("no schedule reached state %d", i)
	}
}

// failover kills the leader, and elects node 2 after the given time.
func (w *world) failover(election time.Duration) {
	w.run(5 * time.Second)
	w.requireLeader()
	old := w.nodes[w.members[1]]
	old.down, w.leader, w.attaches = true, 0, 0
	w.reset(old)
	w.run(election)
	w.leader = 2
}

// TestSearchAddsLittleToFailover checks that a nearby client follows an election within one round. It must go to the
// leader at once, even after a long election, instead of settling for the follower that first names it.
func TestSearchAddsLittleToFailover(t *testing.T) {
	for seed := range uint64(200) {
		w := newWorld(t, seed, 200*time.Microsecond)
		election := w.draw(time.Millisecond, 10*time.Second)
		w.failover(election)
		w.run(3*min(max(roundPauseMax, election/16), w.s.c.RetryMax)/2 + 3*time.Millisecond)
		if w.requireLeader(); w.attaches != 1 {
			w.fail("seed %d: the client switched nodes %d times", seed, w.attaches)
		}
	}
}

// TestSearchWaitsForOverloadedNodes makes each handshake take seconds, as after the failover of thousands of clients. A
// client that abandoned and repeated its handshakes would keep the nodes overloaded.
func TestSearchWaitsForOverloadedNodes(t *testing.T) {
	for seed := range uint64(200) {
		w := newWorld(t, seed, 300*time.Millisecond)
		w.failover(0)
		slow := w.draw(500*time.Millisecond, 5*time.Second)
		for _, n := range w.nodes {
			n.handshake = slow
		}
		w.run(4*slow + 5*time.Second)
		if w.requireLeader(); w.abandoned > 2*len(w.nodes) || slow < 2*time.Second && w.abandoned > 0 {
			w.fail("seed %d: %d handshakes of %v were abandoned", seed, w.abandoned, slow)
		}
	}
}

// hideBehindBalancer lets the client reach the nodes only through a load balancer. The balancer also passes connections
// to the given number of nodes of an earlier cluster, which have the same IDs as the members.
func (w *world) hideBehindBalancer(leftovers wire.NodeID) {
	for addr := range w.nodes {
		w.nodes[addr] = &simNode{cut: true}
	}
	for id := range leftovers {
		w.backends = append(w.backends, &simNode{id: id + 1, uuid: "old", roundTrip: w.backends[id].roundTrip})
	}
	w.s.c.Addrs = []string{balancerAddr}
	w.s.book = newAddressBook(w.s.c.Addrs)
}

// TestLeftoversBehindBalancerAreIgnored checks that a client does not give up its cluster during a long election,
// although a load balancer passes some of its connections to nodes of an earlier cluster.
func TestLeftoversBehindBalancerAreIgnored(t *testing.T) {
	for _, leftovers := range []wire.NodeID{1, 2} {
		for seed := range uint64(300) {
			w := newWorld(t, seed, 10*time.Millisecond)
			w.hideBehindBalancer(leftovers)
			w.leader = 0
			w.run(10 * time.Second)
			w.leader = 2
			w.run(20 * time.Second)
			if w.v.current == nil {
				w.fail("seed %d: no node serves the client", seed)
			}
		}
	}
}

// TestBalancerThatPrefersLeftovers checks that a client does not give up its cluster while a load balancer passes every
// connection to nodes of an earlier one. A balancer does that if it picks the node with the fewest connections.
func TestBalancerThatPrefersLeftovers(t *testing.T) {
	for _, leftovers := range []wire.NodeID{1, 3} {
		for seed := range uint64(100) {
			w := newWorld(t, seed, 150*time.Millisecond)
			w.hideBehindBalancer(leftovers)
			members := w.backends[:3]
			w.backends = w.backends[3:]
			w.run(3 * w.s.c.Timeout)
			if len(w.conns) > len(w.nodes)+2 {
				w.fail("seed %d: the client still holds %d connections", seed, len(w.conns))
			}
			w.backends = members
			w.run(20 * time.Second)
			if w.v.current == nil {
				w.fail("seed %d: no node serves the client", seed)
			}
		}
	}
}

// TestLeastConnections checks that a client gets past an idle leftover node, which the balancer prefers to the busy members.
func TestLeastConnections(t *testing.T) {
	for seed := range uint64(100) {
		w := newWorld(t, seed, time.Millisecond)
		w.hideBehindBalancer(1)
		w.otherClients = 20
		w.run(w.s.c.Timeout / 2)
		if w.v.current == nil {
			w.fail("seed %d: no node serves the client", seed)
		}
	}
}
