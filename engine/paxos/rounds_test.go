package paxos

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestRandomRounds looks for bugs that need several successive leaders, each reaching only some nodes, and replies that
// arrive after the next leader has started. With five nodes, schedules that pick one message at a time almost never get
// that far. Here each random step is a complete exchange with some of the nodes: an election, a round of votes, a read,
// a recovery or a snapshot. Undelivered messages stay on the network and arrive later or never. Replay a failure with
// -paxos.seed.
func TestRandomRounds(t *testing.T) {
	testutil.Slow(t)
	first, n := uint64(1), 5**seedsFlag
	if *seedFlag != 0 {
		first, n = *seedFlag, 1
	}
	if !testutil.LongEnabled() {
		n = min(n, 200)
	}
	total := map[string]int{}
	for seed := first; seed < first+n; seed++ {
		if found := fails(func() { randomRounds(failing{t}, seed, total) }); found != "" {
			t.Fatalf("seed %d: %s", seed, found)
		}
	}
	t.Log(total)
	for _, k := range []string{"leading", "reproposed", "healed", "installs", "reads", "crashes",
		"answers to an earlier leadership", "promises from before a recovery", "peer behind"} {
		if total[k] == 0 && n >= 500 {
			t.Errorf("%d schedules never produced %q", n, k)
		}
	}
}

// rounds generates the random steps. Only a few nodes run for leader, which makes conflicts between them more likely.
type rounds struct {
	*simCluster
	rng        *rand.Rand
	values     int
	candidates []*testNode
}

func randomRounds(t testing.TB, seed uint64, total map[string]int) {
	r := &rounds{rng: rand.New(rand.NewPCG(seed, 3))}
	never := 1 << 20 // no timeout ever fires
	r.simCluster = newTestCluster(t, 5, Config{Window: 4, HeartbeatTicks: 1, ElectionTicks: never,
		RetransmitTicks: never, StallTicks: never, Seed: seed})
	r.told = true
	defer r.close()
	steps := []func(){r.terms, r.terms, r.terms, r.goesOn, r.late}
	switch r.rng.IntN(5) { // each schedule uses only some kinds of steps; a mix of all kinds rarely triggers a bug
	case 0:
		steps = append(steps, r.reads, r.reads, r.reads)
	case 1:
		steps = append(steps, r.recoversNode, r.forgets, r.goesOn, r.goesOn, r.late)
	case 2:
		steps = append(steps, r.installs, r.fetches, r.fetches)
	case 3:
		steps = append(steps, r.reads, r.recoversNode, r.installs, r.fetches, r.crashes)
	}
	for _, i := range r.rng.Perm(len(r.nodes))[:2+r.rng.IntN(4)/3] {
		r.candidates = append(r.candidates, r.nodes[i])
	}
	for range 30 {
		steps[r.rng.IntN(len(steps))]()
	}
	for k, v := range r.stats {
		total[k] += v
	}
}

// some returns random nodes other than nd, most often just enough to form a majority with nd.
func (r *rounds) some(nd *testNode) (others []wire.NodeID) {
	return r.but(nd)[:[]int{1, 1, 2, 2, 2, 2, 3, 4}[r.rng.IntN(8)]]
}

// one returns a random node among those that run for leader.
func (r *rounds) one() *testNode { return r.candidates[r.rng.IntN(len(r.candidates))] }

// exchange delivers nd's requests to the given nodes. Three times out of four it also delivers their replies; otherwise
// the replies stay on the network.
func (r *rounds) exchange(nd *testNode, others []wire.NodeID, ask, answer wire.Kind) {
	late := r.rng.IntN(4) == 0
	for _, o := range others {
		r.to(ask, nd.id, o)
		if !late {
			r.to(answer, o, nd.id)
		}
	}
}

// aside runs fn with an empty network, so that fn delivers only the messages it causes. Older messages are kept for
// later.
func (r *rounds) aside(fn func()) {
	old := r.net
	r.net = nil
	fn()
	r.net = append(old, r.net...)
}

// terms runs one election. A node runs phase 1 with a random set of peers, and then phase 2 with a subset of them.
func (r *rounds) terms() {
	nd, others := r.one(), []wire.NodeID(nil)
	if nd.r.recovery.state.on() {
		return
	}
	others = r.some(nd)
	r.aside(func() {
		r.candidate(nd.id)
		r.exchange(nd, others, wire.KindPrepare, wire.KindPromise)
		r.votes(nd, others[:r.rng.IntN(len(others)+1)])
	})
}

// goesOn picks a node that runs for leader and delivers its pending Prepares to random peers. If the node is then the
// leader, it proposes another value.
func (r *rounds) goesOn() {
	nd := r.one()
	others := r.some(nd)
	r.exchange(nd, others, wire.KindPrepare, wire.KindPromise)
	r.votes(nd, others)
}

func (r *rounds) votes(nd *testNode, others []wire.NodeID) {
	if nd.r.election.role != Leader {
		return
	}
	r.values++ // use distinct values so that conflicting choices are detected
	r.propose(nd, fmt.Sprint("value ", r.values))
	r.sync(nd, 1<<30)
	r.exchange(nd, others, wire.KindAccept, wire.KindAccepted)
}

// reads has a leader start reads and confirm its leadership with some other nodes.
func (r *rounds) reads() {
	if nd := r.one(); nd.r.election.role == Leader {
		r.aside(func() {
			for range 1 + r.rng.IntN(2) {
				r.read(nd)
			}
			r.exchange(nd, r.some(nd), wire.KindHeartbeat, wire.KindHeartbeatAck)
		})
		if r.rng.IntN(2) == 0 {
			r.old(nd, wire.KindHeartbeatAck)
		}
	}
}

// recoversNode has a node lose the end of its log and recover from the other nodes.
func (r *rounds) recoversNode() {
	if r.recoveringNodes() == 0 {
		nd := r.nodes[r.rng.IntN(len(r.nodes))]
		r.aside(func() { r.loseAndRecover(nd.id, r.but(nd)...) })
	}
}

// forgets has a candidate's Prepare reach only one node. That node loses its promise and recovers from nodes that never
// saw the Prepare, while its Promise stays on the network.
func (r *rounds) forgets() {
	nd := r.one()
	if nd.r.recovery.state.on() || r.recoveringNodes() > 0 {
		return
	}
	r.aside(func() {
		r.candidate(nd.id)
		all := r.but(nd)
		r.to(wire.KindPrepare, nd.id, all[0])
		r.aside(func() { r.loseAndRecover(all[0], all[1:]...) })
	})
}

// The but method returns all nodes except nd, in random order.
func (r *rounds) but(nd *testNode) (others []wire.NodeID) {
	for _, i := range r.rng.Perm(len(r.nodes)) {
		if r.nodes[i] != nd {
			others = append(others, r.nodes[i].id)
		}
	}
	return others
}

// installs picks a node that runs for leader and installs on it a snapshot from a peer that has applied more slots.
func (r *rounds) installs() {
	nd := r.one()
	for _, o := range r.but(nd) {
		if from := r.node(o); from.applied > nd.applied {
			if from.applied > from.r.learner.trimmed {
				r.snap(from)
			}
			r.install(from.snapshot, nd)
			return
		}
	}
}

// fetches has some followers receive the leader's chosen prefix and fetch the slots that they missed.
func (r *rounds) fetches() {
	nd := r.one()
	if nd.r.election.role != Leader {
		return
	}
	r.aside(func() {
		r.tick(nd)
		for _, o := range r.some(nd) {
			r.to(wire.KindHeartbeat, nd.id, o)
			for range 3 {
				r.tick(r.node(o))
			}
			r.to(wire.KindFetch, o, nd.id)
			r.to(wire.KindLearn, nd.id, o)
		}
	})
}

func (r *rounds) crashes() {
	nd := r.nodes[r.rng.IntN(len(r.nodes))]
	r.crash(nd, r.rng.IntN(3))
	r.start(nd)
	r.stats["crashes"]++
}

func (r *rounds) late() {
	r.old(r.one(), []wire.Kind{wire.KindPromise, wire.KindAccepted, wire.KindAccept}[r.rng.IntN(3)])
}

// old delivers to nd all in-flight messages of the given kind, however old they are.
func (r *rounds) old(nd *testNode, kind wire.Kind) {
	for _, p := range r.net {
		if p.kind() == kind && p.to == nd.id {
			r.countLate(nd, p.frame)
		}
	}
	for _, o := range r.nodes {
		r.to(kind, o.id, nd.id)
	}
}

// countLate counts the stale replies that a correct node must not mistake for current ones.
func (r *rounds) countLate(nd *testNode, frame []byte) {
	f := wire.GetCopy(frame)
	defer f.Release()
	switch m := mustDecode(f); {
	case m.Kind == wire.KindHeartbeatAck && nd.r.election.role == Leader && m.Ballot < nd.r.election.ballot &&
		m.Round > 0:
		r.stats["answers to an earlier leadership"]++
	case m.Kind == wire.KindPromise && nd.r.election.role == Preparing && m.Ballot == nd.r.election.ballot &&
		incarnationOf(&m, m.From) < nd.r.incarnations.numbers[nd.r.index(m.From)]:
		r.stats["promises from before a recovery"]++
	}
}

// candidate has node n start phase 1 at its next ballot without waiting for a pre-vote.
func (c *simCluster) candidate(n wire.NodeID) {
	r := c.node(n).r
	r.begin()
	r.proposer.startPreVote()
	r.proposer.startPrepare()
	c.collect(c.node(n))
	c.sync(c.node(n), 1<<30)
}

// The to method delivers all in-flight messages of kind k from one node to another, and syncs the receiver's disk after
// each.
func (c *simCluster) to(k wire.Kind, from, to wire.NodeID) {
	var rest []packet
	for _, p := range c.net {
		if p.kind() == k && p.from == from && p.to == to {
			c.hand(p)
			c.sync(c.node(to), 1<<30)
		} else {
			rest = append(rest, p)
		}
	}
	c.net = append(rest, c.net[len(rest):]...)
}

// loseAndRecover restarts node n without its last record and has it recover from the given nodes.
func (c *simCluster) loseAndRecover(n wire.NodeID, by ...wire.NodeID) {
	c.crash(c.node(n), 0)
	c.rot(c.node(n), 1)
	c.start(c.node(n))
	c.poll(c.node(n))
	for _, other := range by {
		c.to(wire.KindHealRequest, n, other)
		c.to(wire.KindHealReply, other, n)
	}
}

// fails runs fn and returns its panic message, or "" if it does not panic.
func fails(fn func()) (found string) {
	defer func() {
		if x := recover(); x != nil {
			found = fmt.Sprint(x)
		}
	}()
	fn()
	return ""
}

// failing is a testing.TB whose Fatalf panics, so that the caller can recover from a failure.
type failing struct{ testing.TB }

func (failing) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
func (failing) Logf(string, ...any)               {}
