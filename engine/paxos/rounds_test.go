package paxos

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// What can go wrong: mistakes that take several leaderships, of which each reaches some nodes only, and answers that come after the next one has
// begun. Schedules that are drawn message by message hardly ever get there with five nodes. Here a step is a whole exchange with some of
// the nodes: an election, a round of votes, a read, a healing, a snapshot. What was not delivered stays on the net, and comes later or
// never. Replay a failure with -paxos.seed.
func TestRandomRounds(t *testing.T) {
	first, n := uint64(1), 10**seedsFlag
	if *seedFlag != 0 {
		first, n = *seedFlag, 1
	}
	if testing.Short() {
		n = min(n, 500)
	}
	total := map[string]int{}
	for seed := first; seed < first+n; seed++ {
		if found := fails(func() { randomRounds(failing{t}, seed, total) }); found != "" {
			t.Fatalf("seed %d: %s", seed, found)
		}
	}
	t.Log(total)
	for _, k := range []string{"leading", "reproposed", "healed", "installs", "reads", "crashes", "answers to an earlier leadership", "promises from before a healing", "peer behind"} {
		if total[k] == 0 && n >= 500 {
			t.Errorf("in %d schedules there was not one of: %s", n, k)
		}
	}
}

// rounds draws the steps. Few nodes want to lead, so that more comes of it.
type rounds struct {
	*simCluster
	rng       *rand.Rand
	values    int
	ambitious []*testNode
}

func randomRounds(t testing.TB, seed uint64, total map[string]int) {
	r := &rounds{rng: rand.New(rand.NewPCG(seed, 3))}
	never := 1 << 20 // nothing happens by itself
	r.simCluster = newTestCluster(t, 5, Config{Window: 4, HeartbeatTicks: 1, ElectionTicks: never, RetransmitTicks: never, StallTicks: never, Seed: seed})
	r.told = true
	defer r.close()
	steps := []func(){r.terms, r.terms, r.terms, r.goesOn, r.late}
	switch r.rng.IntN(5) { // what else there is; all together hide each other
	case 0:
		steps = append(steps, r.reads, r.reads, r.reads)
	case 1:
		steps = append(steps, r.heals, r.forgets, r.goesOn, r.goesOn, r.late)
	case 2:
		steps = append(steps, r.installs, r.fetches, r.fetches)
	case 3:
		steps = append(steps, r.reads, r.heals, r.installs, r.fetches, r.crashes)
	}
	for _, i := range r.rng.Perm(len(r.nodes))[:2+r.rng.IntN(4)/3] {
		r.ambitious = append(r.ambitious, r.nodes[i])
	}
	for range 30 {
		steps[r.rng.IntN(len(steps))]()
	}
	for k, v := range r.stats {
		total[k] += v
	}
}

// some draws other nodes, mostly as many as make a majority with this one.
func (r *rounds) some(nd *testNode) (others []wire.NodeID) {
	return r.but(nd)[:[]int{1, 1, 2, 2, 2, 2, 3, 4}[r.rng.IntN(8)]]
}

// one draws one of the nodes that want to lead.
func (r *rounds) one() *testNode { return r.ambitious[r.rng.IntN(len(r.ambitious))] }

// exchange has others take what a node has sent them, and it their answers, if those are not late.
func (r *rounds) exchange(nd *testNode, others []wire.NodeID, ask, answer wire.Kind) {
	late := r.rng.IntN(4) == 0
	for _, o := range others {
		r.to(ask, nd.id, o)
		if !late {
			r.to(answer, o, nd.id)
		}
	}
}

// aside runs fn with an empty net: what it delivers was sent by it, and older messages stay for later.
func (r *rounds) aside(fn func()) {
	old := r.net
	r.net = nil
	fn()
	r.net = append(old, r.net...)
}

// terms has a node be elected by some others, and some of them vote.
func (r *rounds) terms() {
	nd, others := r.one(), []wire.NodeID(nil)
	if nd.r.healing.suspect.on {
		return
	}
	others = r.some(nd)
	r.aside(func() {
		r.candidate(nd.id)
		r.exchange(nd, others, wire.KindPrepare, wire.KindPromise)
		r.votes(nd, others[:r.rng.IntN(len(others)+1)])
	})
}

// goesOn has a node that prepares ask others, and one that leads propose more.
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
	r.values++ // where one proposes a no-op and the other a value they differ
	r.propose(nd, fmt.Sprint("value ", r.values))
	r.sync(nd, 1<<30)
	r.exchange(nd, others, wire.KindAccept, wire.KindAccepted)
}

// reads has a leader ask others whether it still leads.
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

// heals has a node lose the end of its log, and others tell it what that may have been.
func (r *rounds) heals() {
	if r.suspects() == 0 {
		nd := r.nodes[r.rng.IntN(len(r.nodes))]
		r.aside(func() { r.healing(nd.id, r.but(nd)...) })
	}
}

// forgets has a candidate reach one node only, which loses its promise and is healed by those who know nothing of it. Its answer is late.
func (r *rounds) forgets() {
	nd := r.one()
	if nd.r.healing.suspect.on || r.suspects() > 0 {
		return
	}
	r.aside(func() {
		r.candidate(nd.id)
		all := r.but(nd)
		r.to(wire.KindPrepare, nd.id, all[0])
		r.aside(func() { r.healing(all[0], all[1:]...) })
	})
}

// but is all other nodes, in any order.
func (r *rounds) but(nd *testNode) (others []wire.NodeID) {
	for _, i := range r.rng.Perm(len(r.nodes)) {
		if r.nodes[i] != nd {
			others = append(others, r.nodes[i].id)
		}
	}
	return others
}

// installs has one that is ahead write a snapshot, and one that wants to lead get it.
func (r *rounds) installs() {
	nd := r.one()
	for _, o := range r.but(nd) {
		if from := r.node(o); from.applied > nd.applied {
			if from.applied > from.r.learner.trimmed {
				r.snap(from)
			}
			r.install(from, nd)
			return
		}
	}
}

// fetches has followers hear how much is chosen, and ask for what they missed.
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

// old has a node get what is under way of one kind, however old.
func (r *rounds) old(nd *testNode, kind wire.Kind) {
	for _, p := range r.net {
		if wire.Kind(p.frame[5]) == kind && p.to == nd.id {
			r.countLate(nd, p.frame)
		}
	}
	for _, o := range r.nodes {
		r.to(kind, o.id, nd.id)
	}
}

// countLate counts what a correct node has to tell from what it waits for.
func (r *rounds) countLate(nd *testNode, frame []byte) {
	f := wire.GetCopy(frame)
	defer f.Release()
	switch m := mustDecode(f); {
	case m.Kind == wire.KindHeartbeatAck && nd.r.election.role == Leader && m.Ballot < nd.r.election.ballot && m.Round > 0:
		r.stats["answers to an earlier leadership"]++
	case m.Kind == wire.KindPromise && nd.r.election.role == Preparing && m.Ballot == nd.r.election.ballot && number(&m, m.From) < nd.r.incarnations.numbers[nd.r.index(m.From)]:
		r.stats["promises from before a healing"]++
	}
}

// candidate has node n prepare the next ballot without asking first.
func (c *simCluster) candidate(n wire.NodeID) {
	r := c.node(n).r
	r.begin()
	r.proposer.startProbe()
	r.proposer.startPrepare()
	c.collect(c.node(n))
	c.sync(c.node(n), 1<<30)
}

// to delivers what is under way of a kind from one node to another, which syncs.
func (c *simCluster) to(k wire.Kind, from, to wire.NodeID) {
	var rest []packet
	for _, p := range c.net {
		if wire.Kind(p.frame[5]) == k && p.from == from && p.to == to {
			c.hand(p)
			c.sync(c.node(to), 1<<30)
		} else {
			rest = append(rest, p)
		}
	}
	c.net = append(rest, c.net[len(rest):]...)
}

// healing has node n, which has lost its last record, be healed by others.
func (c *simCluster) healing(n wire.NodeID, by ...wire.NodeID) {
	c.crash(c.node(n), 0)
	c.rot(c.node(n), 1)
	c.start(c.node(n))
	c.tick(c.node(n))
	for _, other := range by {
		c.to(wire.KindHealRequest, n, other)
		c.to(wire.KindHealReply, other, n)
	}
}

// fails returns how fn fails; "" if it does not.
func fails(fn func()) (found string) {
	defer func() {
		if x := recover(); x != nil {
			found = fmt.Sprint(x)
		}
	}()
	fn()
	return ""
}

// failing is a test whose failure is a panic.
type failing struct{ testing.TB }

func (failing) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
func (failing) Logf(string, ...any)               {}
