package lease

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

var (
	seedFlag  = flag.Uint64("lease.seed", 0, "run only this schedule")
	seedsFlag = flag.Uint64("lease.seeds", 2000, "number of random schedules")
)

// rules selects which safety rules a schedule breaks. The zero value breaks none.
type rules struct {
	name    string
	noWait  bool // a restarted member skips its waiting period
	noDrift bool
}

// TestRandomSchedules checks that two members never own the lease at the same moment of real time. Members acquire,
// renew, release, crash and restart without state. Their clocks have different offsets and drift within the allowed
// bound. Messages are lost, duplicated, reordered and delayed. The test also checks that a member can acquire the lease
// once the faults stop.
func TestRandomSchedules(t *testing.T) {
	testutil.Slow(t)
	first, n := uint64(1), *seedsFlag
	if *seedFlag != 0 {
		first, n = *seedFlag, 1
	}
	if !testutil.LongEnabled() {
		n = min(n, 500)
	}
	total := map[string]int{}
	for seed := first; seed < first+n; seed++ {
		stats, violation := schedule(rules{}, seed)
		if violation != "" {
			t.Fatalf("seed %d: %s", seed, violation)
		}
		for k, v := range stats {
			total[k] += v
		}
	}
	t.Log(total)
	for _, k := range []string{"owners", "renewed", "handed over", "released", "crashes", "late"} {
		if total[k] == 0 {
			t.Errorf("none of the %d schedules exercised %q", n, k)
		}
	}
}

// TestBrokenRulesAreFound checks that the random schedules can detect bugs. It breaks each rule in turn and expects
// some schedule to produce two owners. The flaw in the published algorithm is too unlikely to occur at random, so
// TestPublishedFlaw covers it.
func TestBrokenRulesAreFound(t *testing.T) {
	for _, r := range []rules{{name: "no wait after a restart", noWait: true}, {name: "no drift", noDrift: true}} {
		t.Run(r.name, func(t *testing.T) {
			for seed := uint64(1); seed <= 20000; seed++ {
				if _, violation := schedule(r, seed); strings.Contains(violation, "own the lease") {
					t.Logf("seed %d: %s", seed, violation)
					return
				}
			}
			t.Error("no schedule produced two owners")
		})
	}
}

// node is a member with its clock.
type node struct {
	m    *Member
	id   wire.NodeID
	base int64
	rate float64
	runs uint64
	owns bool
}

type world struct {
	r     rules
	rng   *rand.Rand
	now   int64 // real time
	span  int64
	nodes []*node
	net   []envelope
	last  wire.NodeID // most recent owner of the lease
	stats map[string]int
}

type envelope struct {
	to   wire.NodeID
	m    wire.Message
	sent int64
}

const ppm = 100_000

func (w *world) clock(n *node) int64 { return n.base + int64(float64(w.now)*n.rate) }

func (w *world) start(n *node) {
	n.runs++
	nodes := make([]wire.NodeID, len(w.nodes))
	for i := range nodes {
		nodes[i] = wire.NodeID(i + 1)
	}
	c := Config{
		// 2 extra units cover the rounding of clock readings
		Group: 1, Resource: 1, Self: n.id, Nodes: nodes, Span: w.span, Drift: Drift(w.span, ppm) + 2,
		Retry: 1 + w.span/int64(1+w.rng.IntN(8)), Life: n.runs<<8 | uint64(n.id), Fresh: n.runs == 1 || w.r.noWait,
	}
	if w.r.noDrift {
		c.Drift = 1
	}
	n.m = New(c, w.clock(n))
}

// schedule runs one random schedule. violation describes the failure, or is "" if there was none.
func schedule(r rules, seed uint64) (stats map[string]int, violation string) {
	w := &world{r: r, rng: rand.New(rand.NewPCG(seed, 2)), stats: map[string]int{}}
	w.span = 50 + w.rng.Int64N(300)
	w.nodes = make([]*node, 3+2*w.rng.IntN(2))
	for i := range w.nodes {
		w.nodes[i] = &node{id: wire.NodeID(i + 1), base: w.rng.Int64N(1 << 20), rate: 1 + (2*w.rng.Float64()-1)*ppm/1e6}
	}
	for _, n := range w.nodes {
		w.start(n)
	}
	loss, late, crash := w.rng.IntN(20), w.rng.IntN(30), w.rng.IntN(8)
	for range 3000 {
		w.now++
		w.step(w.nodes[w.rng.IntN(len(w.nodes))], loss, late, crash)
		if violation = w.owners(); violation != "" {
			return w.stats, violation
		}
	}
	return w.stats, w.checkProgress()
}

func (w *world) step(n *node, loss, late, crash int) {
	switch k := w.rng.IntN(1000); {
	case k < 600:
		w.deliver(loss, late)
	case n.m == nil:
		if k < 640 {
			w.start(n)
		}
	case k < 900:
		n.m.Tick(w.clock(n))
	case k < 930:
		n.m.Acquire()
	case k < 935:
		n.m.Release()
		w.stats["released"]++
	case k < 935+crash:
		n.m, n.owns = nil, false
		w.stats["crashes"]++
		return
	}
	w.collect(n)
}

func (w *world) collect(n *node) {
	if n.m == nil {
		return
	}
	for _, o := range n.m.Output() {
		w.net = append(w.net, envelope{o.To, o.M, w.now})
	}
}

// deliver picks a random message and delivers, delays, duplicates or drops it.
func (w *world) deliver(loss, late int) {
	if len(w.net) == 0 {
		return
	}
	i := w.rng.IntN(len(w.net))
	p := w.net[i]
	if w.rng.IntN(100) < late && len(w.net) < 400 {
		return
	}
	if w.rng.IntN(20) > 0 {
		w.net = append(w.net[:i], w.net[i+1:]...)
	}
	n := w.nodes[p.to-1]
	if w.rng.IntN(100) < loss || n.m == nil {
		return
	}
	if w.now-p.sent > w.span {
		w.stats["late"]++
	}
	n.m.Tick(w.clock(n))
	n.m.Step(&p.m)
	w.collect(n)
}

// owners updates the ownership statistics. It returns a description of the violation if two nodes own the lease, and ""
// otherwise.
func (w *world) owners() string {
	owner := wire.NodeID(0)
	for _, n := range w.nodes {
		owns := n.m != nil && n.m.Until() > w.clock(n)
		switch {
		case owns && owner != 0:
			return fmt.Sprintf("at %d nodes %d and %d own the lease", w.now, owner, n.id)
		case owns && !n.owns:
			w.stats["owners"]++
			if w.last != 0 && w.last != n.id {
				w.stats["handed over"]++
			}
			w.last = n.id
		case owns:
			w.stats["renewed"]++
		}
		n.owns = owns
		if owns {
			owner = n.id
		}
	}
	return ""
}

// checkProgress stops the faults and checks that a member can acquire the lease within a few lease periods.
func (w *world) checkProgress() string {
	for _, n := range w.nodes {
		if n.m == nil {
			w.start(n)
		}
		n.m.Release()
		w.collect(n)
	}
	proposer := w.nodes[w.rng.IntN(len(w.nodes))]
	proposer.m.Acquire()
	for end := w.now + 12*w.span; w.now < end; w.now++ {
		for len(w.net) > 0 {
			p := w.net[0]
			w.net = w.net[1:]
			n := w.nodes[p.to-1]
			n.m.Tick(w.clock(n))
			n.m.Step(&p.m)
			w.collect(n)
		}
		for _, n := range w.nodes {
			n.m.Tick(w.clock(n))
			w.collect(n)
		}
		if violation := w.owners(); violation != "" {
			return violation
		}
		if proposer.owns {
			return ""
		}
	}
	return fmt.Sprintf("node %d did not acquire the lease within %d time units", proposer.id, 12*w.span)
}
