package handover

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/wire"
)

const ms = time.Millisecond

// node is a voter in a model of a cluster, with its current conditions.
type node struct {
	id    wire.NodeID
	judge *Judge
	moved bool

	place     time.Duration // on a line; the round trip between two nodes is their distance
	delay     time.Duration // added to each direction of its links
	bandwidth float64       // of each of its links, in bytes per second
	disk      time.Duration
	late      time.Duration
	cpu       time.Duration
	limit     time.Duration
	down      bool
}

type delivery struct {
	at       time.Duration
	from, to *node
	report   Report
}

// model runs judges in virtual time. Node 1 leads at first.
type model struct {
	*testing.T
	nodes   []*node
	quorum  int
	leader  *node
	load    float64       // bytes per second that the leader wants to send to each peer
	queue   time.Duration // on a link that cannot carry the load
	full    bool          // the leader's commands wait for room in its log's queue
	each    func(*node)   // may change a node's conditions before each step
	now     time.Duration
	sent    []delivery
	padding int
	moves   []Verdict
}

// newModel returns a cluster that has been healthy for a while, with a node at each place.
func newModel(t *testing.T, places ...time.Duration) *model {
	m := &model{T: t, quorum: len(places)/2 + 1, load: 1e5, queue: 500 * ms, each: func(*node) {}}
	for i, place := range places {
		m.nodes = append(m.nodes,
			&node{id: wire.NodeID(i + 1), judge: New(0, Interval), place: place, bandwidth: 1e9, disk: ms, cpu: 200 * ms})
	}
	m.leader = m.nodes[0]
	m.expect(0, 5*time.Second)
	return m
}

func (m *model) send(from, to *node) {
	r := from.judge.Report(to.id, int64(m.now))
	bandwidth := min(from.bandwidth, to.bandwidth)
	took := (from.place-to.place).Abs()/2 + from.delay + to.delay + to.late
	took += time.Duration(float64(r.Padding) / bandwidth * 1e9)
	if from == m.leader && m.load > bandwidth {
		took += m.queue
	}
	m.padding += int(r.Padding)
	m.sent = append(m.sent, delivery{m.now + took, from, to, r})
}

func (m *model) step(n *node) {
	s := Sample{Now: int64(m.now), Quorum: m.quorum, Leads: n == m.leader, Moved: n.moved,
		Wrote: m.load > 0, Write: n.disk, Late: n.late, CPU: n.cpu, Limit: n.limit, Rate: min(m.load, n.bandwidth),
		Backlogged: m.full && n == m.leader}
	for _, p := range m.nodes {
		if p != n {
			s.Peers = append(s.Peers, p.id)
		}
	}
	v := n.judge.Step(s)
	if len(n.judge.Clogged()) > 0 { // new connections start with a small window
		m.queue = 100 * ms
		m.sent = slices.DeleteFunc(m.sent, func(d delivery) bool { return d.from == n })
	}
	for _, id := range s.Peers {
		m.send(n, m.nodes[id-1])
	}
	n.moved = len(v.Successors) > 0
	if n.moved {
		m.leader = m.nodes[v.Successors[0]-1]
		m.moves = append(m.moves, v)
	}
}

// run returns the number of moves during the next d.
func (m *model) run(d time.Duration) int {
	before := len(m.moves)
	for end := m.now + d; m.now < end; m.now += Interval {
		m.sent = slices.DeleteFunc(m.sent, func(d delivery) bool {
			if d.at <= m.now {
				d.to.judge.Receive(d.from.id, d.report, int64(d.at))
			}
			return d.at <= m.now
		})
		for _, n := range m.nodes {
			m.each(n)
			if !n.down {
				m.step(n)
			}
		}
	}
	return len(m.moves) - before
}

func (m *model) expect(moves int, d time.Duration) {
	m.Helper()
	if got := m.run(d); got != moves {
		m.Fatalf("%d moves in the %v before %v, want %d: %v", got, d, m.now, moves, m.moves)
	}
}

// avoided reports whether the leader would withhold leadership from node 1 if that were the preferred one.
func (m *model) avoided() bool { return slices.Contains(m.leader.judge.Degraded(), 1) }

// pick returns one value for the leader, and another for the followers.
func (m *model) pick(n *node, leader, follower time.Duration) time.Duration {
	if n == m.leader {
		return leader
	}
	return follower
}

// TestDegradedLeaderMovesOnce checks that each fault moves the leader in time and is named, and that the node is avoided
// for exactly as long as the fault lasts.
func TestDegradedLeaderMovesOnce(t *testing.T) {
	for name, c := range map[string]struct {
		cause  string
		inject func(*model, *node)
	}{
		"delay":     {"links", func(_ *model, n *node) { n.delay = 40 * ms }},
		"bandwidth": {"links", func(_ *model, n *node) { n.bandwidth = 25e3 }},
		"backlog":   {"links", func(m *model, n *node) { n.bandwidth, m.queue = 25e3, time.Minute }},
		"disk":      {"disk", func(m *model, n *node) { n.disk, m.full = 20*ms, true }},
		"cpu":       {"CPU", func(_ *model, n *node) { n.late, n.cpu = 30*ms, 100*ms }},
		"new limit": {"CPU", func(_ *model, n *node) { n.late, n.cpu, n.limit = 30*ms, 100*ms, 100*ms }},
	} {
		for size := 3; size <= 7; size++ {
			t.Run(name, func(t *testing.T) {
				m := newModel(t, make([]time.Duration, size)...)
				n := m.leader
				healthy := *n
				c.inject(m, n)
				m.expect(1, 3600*ms)
				if !strings.Contains(m.moves[0].Reason, c.cause) {
					t.Errorf("reason: %s", m.moves[0].Reason)
				}
				for range 10 {
					m.expect(0, 3*time.Second)
					if name != "disk" && !m.avoided() { // a follower cannot tell whether commands would wait for its disk
						t.Fatalf("the node counts as healthy at %v", m.now)
					}
				}
				*n = healthy
				m.expect(0, 8*time.Second)
				if m.avoided() {
					t.Error("the healthy node is still avoided")
				}
			})
		}
	}
}

// TestNoReasonToMove runs ten minutes of each condition in which another leader would do no better.
func TestNoReasonToMove(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	noise := func() time.Duration { return time.Duration(random.IntN(2)) * time.Duration(50+random.IntN(50)) * ms }
	for name, each := range map[string]func(*model, *node){
		"overloaded slow links": func(_ *model, n *node) { n.bandwidth = 25e3 },
		"overloaded links":      func(m *model, n *node) { n.bandwidth, m.load = 1e7, 1e10 },
		"overloaded fast links": func(m *model, _ *node) { m.load = 1e10 },
		"overloaded CPU": func(m *model, n *node) {
			n.late = m.pick(n, 50*ms, 0)
			n.cpu = m.pick(n, 2*time.Second, 500*ms)
		},
		"overloaded CPU limit": func(m *model, n *node) {
			n.late = m.pick(n, 50*ms, 0)
			n.cpu = m.pick(n, 400*ms, 200*ms)
		},
		"overload after a load just inside the CPU limit": func(m *model, n *node) {
			n.limit = 240 * ms
			n.late = m.pick(n, 50*ms, 0)
			n.cpu = m.pick(n, n.limit, 150*ms)
		},
		"follower with a slow link": func(m *model, _ *node) { m.nodes[1].delay = 100 * ms },
		"follower with a slow disk": func(m *model, _ *node) { m.nodes[1].disk = 100 * ms },
		"all followers slow":        func(m *model, n *node) { n.disk = m.pick(n, ms, 50*ms) },
		"equally slow disks":        func(_ *model, n *node) { n.disk = 50 * ms },
		"equally slow links":        func(_ *model, n *node) { n.delay = 50 * ms },
		"noisy disks":               func(_ *model, n *node) { n.disk = ms + noise() },
		"noisy CPUs":                func(_ *model, n *node) { n.late = noise() },
		"small loss":                func(m *model, _ *node) { m.leader.disk = 5 * ms },
		"every quorum has the leader": func(m *model, _ *node) {
			m.quorum = 3
			m.leader.delay = 40 * ms
		},
		"a follower is down": func(m *model, _ *node) {
			m.nodes[2].down = true
			m.leader.delay = 40 * ms
		},
		"a slow disk that no write waits for": func(m *model, _ *node) {
			m.full = false
			m.leader.disk = 100 * ms
		},
		"full links beside such a disk": func(m *model, n *node) {
			m.full = false
			m.leader.disk = 80 * ms
			m.queue = 100 * ms
			n.bandwidth = 25e3
		},
		"bursts that fill the links": func(m *model, n *node) {
			n.bandwidth = 5e6
			m.queue = 100 * ms
			m.load = 1e8
			if m.now%(7*time.Second) < 400*ms {
				m.load = 1e3
			}
		},
		"short faults": func(m *model, _ *node) {
			m.leader.delay = 0
			if m.now%(5*time.Second) < 2*time.Second {
				m.leader.delay = 40 * ms
			}
		},
		"idle after a slow write": func(m *model, _ *node) {
			m.leader.disk = 100 * ms
			if m.now > 5*time.Second {
				m.load = 0
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newModel(t, 0, 0, 0)
			m.full = true
			m.each = func(n *node) { each(m, n) }
			m.expect(0, 10*time.Minute)
			if share := float64(m.padding) / 2 / 600 / m.leader.bandwidth; share > 0.05 {
				t.Errorf("padding takes %.0f%% of a link", 100*share)
			}
		})
	}
}

// TestSteadyDistance checks that a leader far from two close nodes stays, until it becomes slower than it was.
func TestSteadyDistance(t *testing.T) {
	m := newModel(t, 0, 80*ms, 82*ms)
	m.expect(0, 10*time.Minute)
	m.leader.delay = 100 * ms
	m.expect(1, 4*time.Second)
}

// TestBacklogStaysIfAllLinksAreSlow checks that a leader drops no data that it would have to send again itself.
func TestBacklogStaysIfAllLinksAreSlow(t *testing.T) {
	for _, bandwidth := range []float64{25e3, 1e6} {
		m := newModel(t, 0, 0, 0)
		m.load = 1e8
		m.queue = 5 * time.Second
		m.each = func(n *node) { n.bandwidth = bandwidth }
		m.expect(0, time.Minute)
		if m.queue != 5*time.Second {
			t.Errorf("the leader has reconnected at %v bytes/s", bandwidth)
		}
	}
}

// TestResignDoesNotWaitForBacklog has a backlog that lets the trial through, but would leave the cluster without a leader.
func TestResignDoesNotWaitForBacklog(t *testing.T) {
	m := newModel(t, 0, 0, 0)
	m.leader.bandwidth = 25e3
	m.queue = time.Second
	m.expect(1, 4*time.Second)
	if m.queue == time.Second {
		t.Error("the leader has kept its backlog")
	}
}

// TestTrialAllowsUsefulMoves covers links that have become longer for good, and a slow disk beside links that are half full.
func TestTrialAllowsUsefulMoves(t *testing.T) {
	m := newModel(t, 0, 0, 0)
	m.nodes[2].place = 20 * ms
	m.expect(0, time.Minute)
	m.leader.delay = 100 * ms
	m.expect(1, 4*time.Second)

	m = newModel(t, 0, 0, 0)
	m.each = func(n *node) { n.bandwidth = 2 * m.load }
	m.leader.disk = 100 * ms
	m.full = true
	m.expect(1, 4*time.Second)
}

// TestGradualDecline checks that a judge does not get used to a disk that gets a little slower each second.
func TestGradualDecline(t *testing.T) {
	m := newModel(t, 0, 0, 0)
	m.full = true
	m.each = func(*node) { m.nodes[0].disk = ms + m.now/10_000 }
	m.expect(1, 3*time.Minute)
}

// TestSuccessorIsFast checks that groups do not go to a node that is merely less slow.
func TestSuccessorIsFast(t *testing.T) {
	m := newModel(t, 0, 30*ms, 0, 0, 0)
	m.leader.delay = 100 * ms
	m.expect(1, 4*time.Second)
	if got := m.moves[0].Successors; !slices.Equal(got, []wire.NodeID{3, 4, 5}) {
		t.Errorf("successors: %v", got)
	}
}

// TestUselessMovesBackOff makes whichever node leads slow. The pauses must double from 15 s on.
func TestUselessMovesBackOff(t *testing.T) {
	m := newModel(t, 0, 0, 0, 0, 0)
	m.full = true
	m.each = func(n *node) { n.disk = m.pick(n, 50*ms, ms) }
	m.expect(1, 15*time.Second)
	m.expect(5, 10*time.Minute)
	m.expect(1, 10*time.Minute)
}

// TestUsefulMoveDoesNotBackOff degrades the next leader soon after a move that has helped.
func TestUsefulMoveDoesNotBackOff(t *testing.T) {
	m := newModel(t, 0, 0, 0, 0, 0)
	for range 2 {
		m.leader.delay = 40 * ms
		m.expect(1, 4*time.Second)
		m.expect(0, 4*time.Second)
	}
}

// TestPartialGainDoesNotBackOff moves to a node that is slower than it has been, but far faster than the old leader.
func TestPartialGainDoesNotBackOff(t *testing.T) {
	m := newModel(t, 0, 0, 0, 0, 0)
	m.each = func(n *node) { n.disk = 10 * ms }
	for range 2 {
		m.leader.delay = 80 * ms
		m.expect(1, 4*time.Second)
		m.expect(0, 4*time.Second)
	}
}

// TestMoveCountsOnce checks that neither a late report nor a new voter doubles the hold, and that a rebooted peer is heard.
func TestMoveCountsOnce(t *testing.T) {
	j := New(0, Interval)
	j.setPeers([]wire.NodeID{2, 3})
	j.Receive(2, Report{Stamp: 20, Moved: true}, 1)
	j.Receive(2, Report{Stamp: 10}, 2)
	j.Receive(2, Report{Stamp: 30, Moved: true}, 3)
	j.setPeers([]wire.NodeID{2, 3, 4})
	j.Receive(2, Report{Stamp: 40, Moved: true}, 4)
	if j.hold.moves != 1 {
		t.Errorf("one move counts as %d", j.hold.moves)
	}
	j.Receive(2, Report{Stamp: 1, Degraded: true}, int64(time.Minute))
	if len(j.Degraded()) != 1 {
		t.Error("the report of a rebooted peer is ignored")
	}
}

// TestSuccessorIsNear has two peers whose commits are equally fast, because each needs the other's vote.
func TestSuccessorIsNear(t *testing.T) {
	m := newModel(t, 0, 30*ms, ms)
	m.leader.delay = 100 * ms
	m.expect(1, 4*time.Second)
	if got := m.moves[0].Successors; !slices.Equal(got, []wire.NodeID{3}) {
		t.Errorf("successors: %v", got)
	}
}

// TestDisplacedLeader checks that leadership is owed to the first of two slow leaders, if that is distant, and only until
// an operator chooses another.
func TestDisplacedLeader(t *testing.T) {
	for distance, want := range map[time.Duration]wire.NodeID{ms: 0, 20 * ms: 1} {
		m := newModel(t, 0, 0, 0, 0, 0)
		for _, n := range m.nodes {
			n.judge = New(int64(m.now), Interval)
			n.delay = distance / 4
		}
		for range 2 {
			m.expect(0, 5*time.Second)
			m.leader.delay = 100 * ms
			m.expect(1, 4*time.Second)
		}
		m.nodes[0].delay = distance / 4
		m.expect(0, 10*time.Second)
		if got := m.leader.judge.Displaced(); got != want {
			t.Errorf("at %v, node %d is displaced", distance, got)
		}
		m.leader = m.nodes[4]
		m.expect(0, 4*time.Second)
		if got := m.leader.judge.Displaced(); got != 0 {
			t.Errorf("after a transfer, node %d is displaced", got)
		}
	}
}

// TestReportEncoding pins the layout, which other builds read, and checks that a bad report does no harm.
func TestReportEncoding(t *testing.T) {
	r := Report{Stamp: 1, Echo: 2, Held: 3, Commit: 4, Disk: 5, Queue: 6, Padding: 2, Request: 7, Echoes: true, Slow: true}
	var want []byte
	for i := range byte(6) {
		want = append(want, i+1, 0, 0, 0, 0, 0, 0, 0)
	}
	want = append(want, 2, 0, 0, 0, 7, 0, 0, 0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0)
	if got, err := Decode(want); got != r || err != nil || !slices.Equal(r.Append(nil), want) {
		t.Errorf("decoded %+v, %v; encoded %v", got, err, r.Append(nil))
	}
	if _, err := Decode(want[:20]); err == nil {
		t.Error("a short report is accepted")
	}
	r = Report{Held: -1, Commit: 1 << 62, Request: 1 << 31}
	if got, _ := Decode(r.Append(nil)); got != (Report{Commit: durationMax, Request: paddingMax}) {
		t.Errorf("decoded %+v", got)
	}
}

// TestTrialJudgesPaddedLinks lets the padding make the link between the followers slower than the leader's full link. The
// report must show that delay, or an overloaded leader would hand over to a peer whose links are no better.
func TestTrialJudgesPaddedLinks(t *testing.T) {
	j := New(0, Interval)
	now := int64(time.Second)
	step := func(request uint32, toFollower time.Duration) {
		now += int64(Interval)
		j.Receive(1, Report{Stamp: now, Leads: true, Request: request, Echoes: true, Echo: now - int64(100*time.Millisecond)}, now)
		j.Receive(2, Report{Stamp: now, Echoes: true, Echo: now - int64(toFollower)}, now)
		j.Step(Sample{Now: now, Peers: []wire.NodeID{1, 2}, Quorum: 2, Wrote: true, Write: time.Millisecond})
	}
	for range 2 * window {
		step(0, 10*time.Millisecond)
	}
	for range paddingSteps {
		step(paddingMin, 120*time.Millisecond)
	}
	if queue := j.Report(1, now).Queue; queue != 110*time.Millisecond {
		t.Errorf("the padding adds 110 ms, but the report says %v", queue)
	}
}

// TestDisplacedLeadersReturnInTurn checks that a leader which stays slow does not keep its successor from returning.
func TestDisplacedLeadersReturnInTurn(t *testing.T) {
	m := newModel(t, 0, 0, 0, 0, 0)
	for _, n := range m.nodes {
		n.judge = New(int64(m.now), Interval)
		n.delay = 5 * ms
	}
	m.expect(0, 5*time.Second)
	expect := func(want wire.NodeID) {
		t.Helper()
		m.expect(0, 10*time.Second)
		if got := m.leader.judge.Displaced(); got != want {
			t.Fatalf("node %d would give the leadership back to node %d, want %d", m.leader.id, got, want)
		}
	}
	m.leader.delay = 100 * ms
	m.expect(1, 10*time.Second)
	second := m.leader
	second.delay = 100 * ms
	m.expect(1, 30*time.Second)
	second.delay = 5 * ms
	expect(second.id)
	m.leader = second
	m.nodes[0].delay = 5 * ms
	expect(1)
	m.leader = m.nodes[0]
	expect(0)
	m.leader = second // an operator's choice
	expect(0)
}
