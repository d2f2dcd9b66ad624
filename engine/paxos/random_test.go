package paxos

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/internal/lease"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

var (
	modeFlag  = flag.String("paxos.mode", "", "run only the schedules multi, changes, fast or basic")
	forFlag   = flag.Duration("paxos.for", 0, "run new schedules for this long, starting at -paxos.seed if that is set")
	seedFlag  = flag.Uint64("paxos.seed", 0, "run only this schedule")
	seedsFlag = flag.Uint64("paxos.seeds", 600, "number of random schedules")
)

// variant is a family of random schedules.
type variant struct {
	name     string
	mode     Mode
	changes  bool     // the membership changes
	required []string // events that the schedules must produce, so that the test cannot pass vacuously
}

var (
	multiVariant = variant{"multi", ModeMulti, false, []string{"leading", "lost leadership", "holes", "reproposed", "healed",
		"lease reads", "follower reads", "reloads", "auxiliaries engaged", "auxiliaries released", "votes forgotten"}}
	changesVariant = variant{"changes", ModeMulti, true, []string{"leading", "lost leadership", "reproposed", "changes", "healed",
		"members in force", "members not changed", "moves", "read replicas", "promoted", "removed", "removed leaders",
		"changes by the next leader", "changes with quorums that are no majorities"}}
	fastVariant = variant{"fast", ModeFast, false, []string{"leading", "lost leadership", "holes", "reproposed", "healed",
		"proposing", "not proposing", "collision", "displaced", "finishing", "own", "lost track"}}
	basicVariant = variant{"basic", ModeBasic, false, []string{"healed", "proposing", "not proposing", "duel", "displaced",
		"finishing", "own", "lost track"}}
)

// TestRandomSchedules searches for violations of the invariants in oracle_test.go, and checks that progress resumes once
// the faults stop. It runs a fixed range of seeds. With -paxos.for it runs new seeds for that long instead (make search).
// A failure prints the flags that replay it.
func TestRandomSchedules(t *testing.T) {
	testutil.Slow(t)
	variants := slices.DeleteFunc([]variant{multiVariant, changesVariant, fastVariant, basicVariant},
		func(v variant) bool { return *modeFlag != "" && *modeFlag != v.name })
	first, n := cmp.Or(*seedFlag, 1), *seedsFlag
	switch {
	case *forFlag != 0:
		first, n = cmp.Or(*seedFlag, rand.Uint64N(1<<40)), math.MaxInt64
	case *seedFlag != 0:
		n = 1
	case !testutil.LongEnabled():
		n = min(n, 40)
	}
	began, totals := time.Now(), map[string]map[string]int{}
	var done uint64
	inputs := 0
	for ; done < n && (*forFlag == 0 || time.Since(began) < *forFlag); done++ {
		for _, v := range variants {
			if totals[v.name] == nil {
				totals[v.name] = map[string]int{}
			}
			if found := fails(func() { inputs += randomSchedule(failing{t}, v, first+done, totals[v.name]) }); found != "" {
				t.Fatalf("after %d seeds and %v, -paxos.mode=%s -paxos.seed=%d: %s", done,
					time.Since(began).Round(time.Second/10), v.name, first+done, found)
			}
		}
	}
	t.Logf("%d seeds from %d on, %d steps in %v", done, first, inputs, time.Since(began).Round(time.Second))
	for _, v := range variants {
		t.Log(v.name, totals[v.name])
		for _, k := range append(v.required, "peer behind", "installs", "older snapshots", "retained logs", "crashes", "reads", "disk stall",
			"missed", "late messages") {
			if totals[v.name][k] == 0 && done >= 150 {
				t.Errorf("%d schedules of %s never produced %q", done, v.name, k)
			}
		}
	}
}

// randomSchedule runs one schedule, and adds its events to total.
func randomSchedule(t testing.TB, v variant, seed uint64, total map[string]int) (inputs int) {
	rng, before := rand.New(rand.NewPCG(seed, 1)), wire.Outstanding()
	c := randomCluster(t, v, seed, rng)
	newSwarm(c, v, rng).run()
	switch {
	case v.mode == ModeBasic && c.cfg.Backoff == BackoffNone: // proposers without back-off may livelock
	case v.changes && c.lostTooMany():
	default:
		c.recovers()
	}
	if c.close(); wire.Outstanding() != before {
		t.Fatalf("%d buffers were never released", wire.Outstanding()-before)
	}
	for k, n := range c.stats {
		total[k] += n
	}
	return c.inputs
}

// oneOf returns one of its arguments at random.
func oneOf[T any](rng *rand.Rand, list ...T) T { return list[rng.IntN(len(list))] }

// randomCluster starts a cluster with random settings.
func randomCluster(t testing.TB, v variant, seed uint64, rng *rand.Rand) *simCluster {
	nodes := oneOf(rng, 3, 3, 4, 5, 5, 5, 5, 1+rng.IntN(5))
	cfg := Config{
		Mode: v.mode, Alpha: oneOf(rng, 0, 0, 16), Window: 1 + rng.IntN(8), Seed: seed,
		HeartbeatTicks: 1, ElectionTicks: 4 + rng.IntN(8), RetransmitTicks: 2 + rng.IntN(6), StallTicks: 10 + rng.IntN(20),
		HoleTicks: 3 + rng.IntN(8), HangTicks: 12 + rng.IntN(20), SilenceTicks: oneOf(rng, 0, 4),
		PromiseBytes: oneOf(rng, 1, 200, 1<<20), AheadBytesMax: oneOf[int64](rng, 0, 0, 200, 1000),
		Learn:   oneOf(rng, LearnOne, LearnOne, LearnAll, 1, Learn(1+rng.IntN(nodes))),
		Quorums: randomQuorums(rng, v.mode, nodes), Spread: v.mode == ModeMulti && rng.IntN(4) == 0,
		Backoff: oneOf(rng, BackoffRandom, BackoffRandom, BackoffRandom, BackoffDistinguished, BackoffNone),
	}
	if v.changes {
		cfg.Window, cfg.Learn = 1+rng.IntN(4), LearnOne
		cfg.Alpha = cfg.Window + rng.IntN(8)
	}
	c := newTestCluster(t, nodes, cfg)
	c.randomClocks(rng)
	if !v.changes {
		c.randomAuxiliary(seed)
	}
	c.random = true
	if cfg.Alpha != 0 && c.cfg.Fixed() == "" && (!v.changes || rng.IntN(3) == 0) {
		c.readReplica() // adding a read replica must not prevent a member from recovering later
	}
	return c
}

// randomClocks enables leases in a third of the ModeMulti schedules, with random clock rates up to the allowed drift.
func (c *simCluster) randomClocks(rng *rand.Rand) {
	const ppm = 50_000
	if c.cfg.Mode != ModeMulti || rng.IntN(3) > 0 {
		return
	}
	c.cfg.Lease = 20 + rng.Int64N(600)
	c.cfg.LeaseDrift = lease.Drift(c.cfg.Lease, ppm) + 2 // allow for clock readings being rounded to whole units
	for _, nd := range c.nodes {
		nd.r.Close()
		nd.clock = rng.Int64N(1e6)
		nd.rate = 1 + (2*rng.Float64()-1)*ppm/1e6
		nd.starts = 0
		c.start(nd)
	}
}

// randomAuxiliary turns some nodes into auxiliaries in a fifth of the ModeMulti schedules. It uses its own random
// generator, so it does not affect the rest of the schedule.
func (c *simCluster) randomAuxiliary(seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 2))
	n := len(c.nodes)
	extra := n - c.cfg.Quorums.of(n).Accept
	if c.cfg.Mode != ModeMulti || rng.IntN(5) > 0 || extra == 0 || extra == n {
		return
	}
	c.cfg.Learn, c.cfg.Lease = LearnOne, 0
	for _, i := range rng.Perm(n)[:extra] {
		c.cfg.Auxiliary = append(c.cfg.Auxiliary, wire.NodeID(i+1))
	}
	slices.Sort(c.cfg.Auxiliary)
	for _, nd := range c.nodes {
		nd.r.Close()
		nd.starts = 0
		c.start(nd)
	}
}

// randomQuorums returns the default quorums or, one time in three, random valid quorum sizes.
func randomQuorums(rng *rand.Rand, mode Mode, nodes int) (q Quorums) {
	if rng.IntN(3) > 0 {
		return q
	}
	q.Prepare = 1 + rng.IntN(nodes)
	q.Accept = nodes - q.Prepare + 1 + rng.IntN(q.Prepare)
	if least := fastQuorum(nodes, q.Prepare); mode == ModeFast {
		q.Fast = least + rng.IntN(nodes-least+1)
	}
	return q
}

// recovers stops all faults and checks that a new proposal is chosen and learned by every member.
func (c *simCluster) recovers() {
	c.onEvent = func(nd *testNode, e Event) {
		c.countChange(nd, e)
		if e.Kind == EventPeerBehind {
			c.install(nd.snapshot, c.node(e.Peer))
		}
	}
	for _, nd := range c.nodes {
		if nd.r == nil {
			c.start(nd)
		}
	}
	done, last := (*testNode)(nil), 0
	c.found = true
	// In ModeBasic, a node whose log is full takes over abandoned slots one by one, each after a timeout (finishHoles).
	holes := 0
	for _, nd := range c.nodes {
		if st := nd.r.Status(); c.cfg.Mode == ModeBasic && c.cfg.AheadBytesMax != 0 && st.Last > st.Chosen {
			holes = max(holes, int(st.Last-st.Chosen))
		}
	}
	ticks := 400 + holes*2*c.cfg.HoleTicks
	learned := func() bool {
		nd := c.leader()
		if nd == nil || done != nil && done != nd {
			done = nil // the proposal may have been lost with its leader, so propose again
			return false
		}
		if done == nil {
			last++
			if _, o := c.propose(nd, fmt.Sprint("last ", last)); o == Taken {
				done = nd
			}
			return false
		}
		slot, chosen := c.where[fmt.Sprint("last ", last)]
		members := &c.configs[len(c.configs)-1]
		for _, n := range c.nodes {
			if !members.Has(n.id) && !members.HasReadReplica(n.id) || n.auxiliary(c) {
				continue
			}
			for _, m := range members.All() {
				if m.Node != n.id && n.calls[m.Node] != m.Addr {
					return false
				}
			}
			if !chosen || n.applied < slot || c.cfg.Mode != ModeMulti && len(n.proposed) > 0 {
				return false
			}
		}
		return true
	}
	ok := c.settle(ticks, learned)
	if !ok && c.giveUpWrites() {
		ok = c.settle(ticks, learned)
	}
	if !ok {
		state := ""
		for _, nd := range c.nodes {
			state += fmt.Sprintf("\nnode %d: %+v applied %d, waits for %v, members %v", nd.id, nd.r.Status(), nd.applied,
				nd.proposed, nd.r.Memberships())
		}
		c.t.Fatalf("LIVENESS: without faults, not all proposals are learned everywhere\n%+v%s", c.cfg, state)
	}
}

// giveUpWrites plays the operator of nodes that have discarded a write, if a peer has lost even its first promise. That
// peer looks like one without its volume, so they must wait for it. It reports whether it has vouched for a node.
func (c *simCluster) giveUpWrites() (vouched bool) {
	lacksLog := func(nd *testNode) bool { return nd.r.recovery.lostVotes() && nd.r.acceptor.highestPromise() == 0 }
	if !slices.ContainsFunc(c.nodes, lacksLog) {
		return false
	}
	for _, nd := range c.nodes {
		if nd.r.recovery.state.verdict == remedy.UnfinishedWrite {
			c.crash(nd, 0)
			nd.recoveryReason = ""
			nd.vouched = true
			c.start(nd)
			vouched = true
		}
	}
	return vouched
}

// lostTooMany reports whether one of the last two configurations lacks a recovery quorum. The schedule keeps the losses within
// what the newest one survives, but may then remove a member.
func (c *simCluster) lostTooMany() bool {
	return slices.ContainsFunc(c.configs[max(len(c.configs)-2, 0):], func(m wire.Membership) bool {
		n, lost := len(m.Members), 0
		for _, member := range m.Members {
			if why := c.node(member.Node).recoveryReason; why != "" && why != unfinishedWrite && why != copiedLog {
				lost++
			}
		}
		return lost > 0 && n-lost < recoveryQuorum(n, c.cfg.Quorums.of(n), ModeMulti)
	})
}
