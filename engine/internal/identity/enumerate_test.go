package identity

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestEnumerate restarts a cluster of three on every combination of directories, and visits every state that any order
// of handshakes can reach. A mistake in decide would let a node vote after it has lost votes, or keep two intact nodes
// apart. The model has no Paxos: a node votes if it admits a peer while it is neither recovering nor
// adopting its peers' votes.
func TestEnumerate(t *testing.T) {
	testutil.Slow(t)
	scopes := []scope{{faulty: 1}}
	if testutil.LongEnabled() {
		scopes = []scope{{faulty: 2}, {faulty: 3}, {faulty: 1, mishaps: 1}}
	}
	for _, s := range scopes {
		s.enumerate(t)
	}
}

func (s scope) enumerate(t *testing.T) {
	var clusters, states int
	for _, h := range histories {
		for _, unattended := range []bool{false, true} {
			m := newModel(t, h, unattended)
			for i := range dirKinds * dirKinds * dirKinds {
				dirs := [3]dirKind{i % dirKinds, i / dirKinds % dirKinds, i / dirKinds / dirKinds}
				hasEmpty := slices.Contains(dirs[:], emptied) || slices.Contains(dirs[:], tornFirst)
				if s.includes(h, dirs) && (hasEmpty || !unattended) { // the setting affects only empty nodes
					clusters, states = clusters+1, states+m.explore(dirs, s.mishaps)
				}
			}
		}
	}
	t.Logf("%+v: %d clusters, %d states", s, clusters, states)
}

// dirKind is what has happened to a node's directory before the restart.
type dirKind int

const (
	intact      dirKind = iota // also a torn last write that only looks unfinished, which the registry does not see
	tornFirst                  // that write was the node's first, so its log is empty; it has acknowledged nothing
	tornDamaged                // the log's tail is damaged, so the node starts in recovery
	emptied
	copiedIdle    // a recognizable copy, made after the last run
	copiedRunning // the same, made during the last run
	copiedOlder   // the same, made before the last run
	restored      // put back to before the last run, without a trace in the files
	foreignDir    // from another cluster, which has confirmed its UUID
	dirKinds
)

func (k dirKind) String() string {
	return [...]string{"intact", "torn first write", "damaged tail", "empty", "copy", "copy of a running node",
		"older copy", "restored", "foreign"}[k]
}

// history is the cluster's past. It has run twice, and voted in both runs.
type history struct {
	uuid, confirmed bool
	third           int // the number of runs in which node 3 took part
}

var histories = []history{
	{true, true, 2}, {true, true, 1}, {true, false, 2}, {true, false, 1}, {true, false, 0},
	{false, false, 2}, {false, false, 1}, {false, false, 0},
}

type scope struct {
	faulty  int // the number of directories that are not intact
	mishaps int // the number of failed saves and further restarts on each path
}

func (s scope) includes(h history, dirs [3]dirKind) bool {
	faulty := 0
	for _, k := range dirs {
		if k == tornFirst && h.uuid { // a node learns the UUID from its log
			return false
		}
		if k != intact {
			faulty++
		}
	}
	switch {
	case dirs[0] > dirs[1], h.third == 2 && dirs[1] > dirs[2]: // symmetric to another combination
		return false
	case dirs[1] == foreignDir && (dirs[0] == foreignDir || dirs[2] == foreignDir): // a majority of the other cluster
		return false
	case (s.mishaps > 0 || faulty == 3) && !h.confirmed: // to save time
		return false
	case h.third == 0 && dirs[2] != emptied && dirs[2] != foreignDir: // node 3 has no directory of its own
		return false
	case h.third == 1 && (dirs[2] == copiedOlder || dirs[2] == restored): // it has no earlier run
		return false
	}
	return faulty <= s.faulty
}

// model holds the node states and identities of one history. It numbers them and caches each decision, because most
// recur in many states of the cluster.
type model struct {
	t          *testing.T
	history    history
	unattended bool
	first      [3]record // each node's record after the first run
	last       [3]record // and after the last
	other      [3]record // the records of another cluster

	nodes      []*modelNode
	nodeIDs    map[string]int32
	identities []transport.Standing
	idOf       map[transport.Standing]int32
}

type modelNode struct {
	state
	lost     bool // the node has lost votes, and has not recovered them
	unaided  bool // it has counted its start without recovering, on answers that could not tell it
	shows    map[int32]int32
	outcomes map[int32]outcome
	after    [steps]int32 // the result of each step, or 0 if it is not computed yet
}

func (n *modelNode) votes() bool { return !n.recovering && !n.behind }

// unaidedIn returns the value of unaided for the node's next state.
func (n *modelNode) unaidedIn(next *state) bool {
	if n.unaided || !n.lost || next.recovering {
		return n.unaided
	}
	return n.unjudged && !next.unjudged &&
		next.heardAny(func(s transport.Standing) bool { return s.Flags&transport.Judges != 0 })
}

type outcome struct {
	next   int32
	admits bool
}

func newModel(t *testing.T, h history, unattended bool) *model {
	m := &model{t: t, history: h, unattended: unattended, nodes: []*modelNode{nil}, nodeIDs: map[string]int32{},
		identities: []transport.Standing{{}}, idOf: map[transport.Standing]int32{}}
	w := newTestNet(t)
	a, b, c := w.three()
	m.other = [3]record{a.own, b.own, c.own}
	var nodes [3]*testNode
	for run := range 2 {
		var up []*testNode
		for i, p := range nodes {
			if i == 2 && run >= h.third {
				break
			}
			var disk vfs.FS
			if p != nil {
				disk = p.disk
			}
			nodes[i] = w.start("", wire.NodeID(i+1), disk, nil)
			up = append(up, nodes[i])
		}
		w.meet(up...)
		for _, p := range up {
			if p.Voted(); h.uuid && p.Learned(wire.FoundingMin, h.confirmed) != nil {
				t.Fatal("cannot save the UUID")
			}
			m.last[p.id-1] = p.own
		}
		if run == 0 {
			m.first = m.last
		}
	}
	return m
}

func (m *model) disk() vfs.FS {
	disk := memfs.New()
	if err := disk.MkdirAll("data"); err != nil {
		m.t.Fatal(err)
	}
	return disk
}

// Node i+1 first restarts with run ID firstRun+i, and each further restart adds runsApart.
const firstRun, runsApart = 100, 10

// open runs Open on a directory that holds r, as a node does.
func (m *model) open(id wire.NodeID, r record, runID uint64, empty, copied bool) *Registry {
	c := Config{Node: id, RecoveryQuorum: 2, FS: m.disk(), File: "data/standing", Loading: true,
		Random: func() uint64 { return runID }}
	if m.unattended {
		unattended(&c)
	}
	if err := vfs.ReplaceSmall(c.FS, c.File, r.encode()); err != nil {
		m.t.Fatal(err)
	}
	b, err := Open(c, runID, r.directory == 0)
	if err != nil {
		m.t.Fatal(err)
	}
	if b.copied, b.behind = copied, copied; copied {
		b.postponeCount()
	}
	if !empty {
		b.Voted()
	}
	b.Started()
	return b
}

func (m *model) start(i int, k dirKind) int32 {
	r := m.last[i]
	switch k {
	case emptied:
		r = record{}
	case copiedOlder, restored:
		r = m.first[i]
	case foreignDir:
		r = m.other[i]
	}
	empty, copied := k == emptied || k == tornFirst, copiedIdle <= k && k <= copiedOlder
	b := m.open(wire.NodeID(i+1), r, uint64(firstRun+i), empty, copied)
	b.recovering = k == tornDamaged
	lost := k != intact && k != tornFirst && k != copiedIdle && m.last[i].directory != 0
	return m.intern(b.state, lost, false)
}

func (m *model) intern(st state, lost, unaided bool) int32 {
	key := fmt.Appendf(nil, "%d %x %d %d %t %t", st.node, st.own.uuid, st.own.directory, st.own.starts, lost, unaided)
	for _, f := range []bool{st.own.confirmed, st.own.cleared, st.own.recoveryReason != "", st.empty, st.older,
		st.recovering, st.copied, st.behind, st.uncounted, st.unjudged} {
		key = append(key, yes(f)+","...)
	}
	for id := range wire.NodeID(4) {
		met := st.own.met[id]
		key = fmt.Appendf(key, " %d %d %d %d", met.directory, met.starts, met.runID,
			m.number(relevant(&st, st.heard[id])))
	}
	key = fmt.Append(key, " ", st.runID, st.outdatedBy)
	if m.nodeIDs[string(key)] == 0 {
		m.nodeIDs[string(key)] = int32(len(m.nodes))
		m.nodes = append(m.nodes,
			&modelNode{state: st, lost: lost, unaided: unaided, shows: map[int32]int32{}, outcomes: map[int32]outcome{}})
	}
	return m.nodeIDs[string(key)]
}

// relevant returns the part of an identity in st.heard that can affect a later handshake. States that differ only in
// the rest count as one. A node that has data and is not on a copy uses only the verdicts, and the UUIDs if it has none.
func relevant(st *state, s transport.Standing) transport.Standing {
	switch {
	case st.copied, st.empty:
		s.Starts, s.Flags = 0, s.Flags&^(flagUncounted|flagClaims)
		return s
	case st.own.uuid == 0 && s.Founding != 0:
		return transport.Standing{Life: s.Life, Flags: s.Flags & verdicts, Founding: s.Founding}
	case s.Flags&verdicts != 0:
		return transport.Standing{Life: s.Life, Flags: s.Flags & verdicts}
	}
	return transport.Standing{}
}

func (m *model) number(s transport.Standing) int32 {
	if m.idOf[s] == 0 && s.Tells() {
		m.idOf[s], m.identities = int32(len(m.identities)), append(m.identities, s)
	}
	return m.idOf[s]
}

var threeVoters = View{Members: wire.Membership{Members: []wire.Member{{Node: 1}, {Node: 2}, {Node: 3}}, Last: 3},
	Unchanged: true, Witnesses: 2}

func viewOf(peer int) view {
	return view{View: threeVoters, peer: wire.NodeID(peer + 1), knows: true, member: true, running: true}
}

// show returns the identity that a node presents to a peer, which has presented asker.
func (m *model) show(node int32, peer int, asker int32) int32 {
	n, key := m.nodes[node], asker*3+int32(peer)
	s, ok := n.shows[key]
	if !ok {
		s = m.number(n.identity(viewOf(peer), m.identities[asker]))
		n.shows[key] = s
	}
	return s
}

// hear returns what a node makes of a peer's identity.
func (m *model) hear(node int32, peer int, s int32, saveFails bool) outcome {
	n, key := m.nodes[node], s
	if saveFails {
		key = -s
	}
	o, ok := n.outcomes[key]
	if !ok {
		v := viewOf(peer)
		if saveFails {
			v.saveErr = errors.New("the disk is full")
		}
		d := decide(n.state, v, m.identities[s])
		if d.recovering != n.recovering != slices.Contains(d.actions, actRecover) {
			m.t.Fatalf("actions %v lead from %+v to %+v", d.actions, n.state, d.state)
		}
		o = outcome{m.intern(d.state, n.lost, n.unaidedIn(&d.state)), d.verdict == nil}
		n.outcomes[key] = o
	}
	return o
}

// The steps that a node takes outside a handshake.
const (
	stepVote = iota
	stepRecover
	stepRestart
	stepReview
	steps
)

func (m *model) after(node int32, step int) int32 {
	n := m.nodes[node]
	if n.after[step] == 0 {
		b := &Registry{c: Config{FS: m.disk(), File: "data/standing"}, state: n.state}
		switch step {
		case stepReview:
			d := decision{state: n.state, v: viewOf(int(n.node - 1))}
			d.retryStart()
			b.state = d.state
		case stepRestart:
			b = m.open(n.node, n.own, n.runID+runsApart, n.empty, n.copied || n.behind)
			b.recovering = b.recovering || n.recovering && n.own.recoveryReason == "" // the tail is still damaged
		default:
			b.Voted()
		}
		if step == stepRecover && b.SetRecovering(false) != nil {
			m.t.Fatal("cannot save the recovery")
		}
		b.behind = b.behind && step != stepRecover
		n.after[step] = m.intern(b.state, n.lost && step != stepRecover, n.unaidedIn(&b.state))
	}
	return n.after[step]
}

// cluster is a state of the search.
type cluster struct {
	nodes   [3]int32
	mishaps int32
}

// dial runs a whole handshake, and reports whether both nodes admit each other.
func (m *model) dial(c *cluster, from, to int) bool {
	hello := m.show(c.nodes[from], to, 0)
	a, b := m.hear(c.nodes[from], to, m.show(c.nodes[to], from, hello), false), m.hear(c.nodes[to], from, hello, false)
	c.nodes[from], c.nodes[to] = a.next, b.next
	return a.admits && b.admits
}

// connects reports whether two nodes that only dial each other end up connected in both directions.
func (m *model) connects(c *cluster, a, b int) bool {
	for range 3 {
		c.nodes[a], c.nodes[b] = m.after(c.nodes[a], stepReview), m.after(c.nodes[b], stepReview)
		if there, back := m.dial(c, a, b), m.dial(c, b, a); there && back {
			return true
		}
	}
	return false
}

// excused reports whether docs/reference/faults.md lists it as not survived that node i votes without its votes.
func (m *model) excused(dirs [3]dirKind, i int, n *modelNode) bool {
	switch dirs[i] {
	case restored: // no peer that has seen its later state has answered, in this run or in an earlier one
		if n.unaided && n.runID >= firstRun+runsApart {
			return true
		}
		for id, s := range n.heard {
			if j := int(id - 1); s.Flags&transport.Judges != 0 && m.remembers(dirs, j) {
				return false
			}
		}
		return true
	case emptied: // a quorum starts empty with --bootstrap, or all nodes do with --start auto
		empty := 0
		for _, k := range dirs {
			if k == emptied || k == tornFirst {
				empty++
			}
		}
		return empty == 3 || empty == 2 && !m.unattended
	}
	return false
}

// mixes reports whether node a is foreign, and node b is promised never to vote with it. That excludes a node that has
// never run.
func (m *model) mixes(dirs [3]dirKind, a, b int) bool {
	return dirs[a] == foreignDir && m.last[b].directory != 0
}

// remembers reports whether node i has a log and knows of the cluster's last run.
func (m *model) remembers(dirs [3]dirKind, i int) bool {
	return (i < 2 || m.history.third == 2) &&
		slices.Contains([]dirKind{intact, tornDamaged, copiedIdle, copiedRunning}, dirs[i])
}

type edge struct {
	from     cluster
	what     string
	node, of int
}

// explore checks every state that the cluster can reach, and returns their number.
func (m *model) explore(dirs [3]dirKind, mishaps int) int {
	start := cluster{[3]int32{m.start(0, dirs[0]), m.start(1, dirs[1]), m.start(2, dirs[2])}, int32(mishaps)}
	seen, queue := map[cluster]edge{start: {}}, []cluster{start}
	fail := func(c cluster, format string, args ...any) {
		var path []string
		for ; c != start; c = seen[c].from {
			e := seen[c]
			path = append(path, strings.NewReplacer("A", fmt.Sprint(e.node+1), "B", fmt.Sprint(e.of+1)).Replace(e.what))
		}
		slices.Reverse(path)
		m.t.Fatalf("%+v, unattended %v, %q: %s after %q", m.history, m.unattended, dirs,
			fmt.Sprintf(format, args...), path)
	}
	for i := 0; i < len(queue); i++ {
		c := queue[i]
		if i == 1<<20 {
			fail(queue[len(queue)-1], "the search does not end")
		}
		visit := func(next cluster, what string, a, b int) {
			if next == c {
				return
			}
			if _, ok := seen[next]; !ok {
				seen[next], queue = edge{c, what, a, b}, append(queue, next)
			}
		}
		for a, node := range c.nodes {
			n, helpers := m.nodes[node], c
			helped := !n.votes()
			for b, peer := range c.nodes {
				if a == b {
					continue
				}
				// The two sides of a handshake are separate steps, because either may be lost or overtaken.
				answer, hello := m.show(peer, a, m.show(node, b, 0)), m.show(peer, a, 0)
				for k, s := range [...]int32{answer, hello, answer, hello} {
					next := c
					if next.mishaps -= int32(k / 2); next.mishaps < 0 {
						break
					}
					o := m.hear(node, b, s, k >= 2)
					if k >= 2 && o == m.hear(node, b, s, false) {
						continue
					}
					next.nodes[a] = o.next
					visit(next, [...]string{"A hears B's answer", "A hears B's hello",
						"A hears B's answer and cannot save",
						"A hears B's hello and cannot save"}[k], a, b)
					if now := m.nodes[o.next]; o.admits && now.lost && now.votes() && dirs[a] != foreignDir &&
						!m.excused(dirs, a, now) {
						fail(next, "node %d admits node %d and votes", a+1, b+1)
					}
				}
				next := c
				ok := m.dial(&next, a, b)
				visit(next, "A dials B", a, b)
				if ok && m.nodes[next.nodes[a]].votes() && m.nodes[next.nodes[b]].votes() {
					if m.mixes(dirs, a, b) || m.mixes(dirs, b, a) {
						fail(c, "nodes %d and %d of different clusters vote together", a+1, b+1)
					}
					next.nodes[b] = m.after(next.nodes[b], stepVote)
					visit(next, "A dials B, which votes", a, b)
				}
				if next = c; a < b && dirs[a] == intact && dirs[b] == intact &&
					(!m.connects(&next, a, b) || m.nodes[next.nodes[a]].recovering || m.nodes[next.nodes[b]].recovering) {
					fail(c, "the intact nodes %d and %d cannot vote together", a+1, b+1)
				}
				// A node on a copy needs an answer from every peer. A recovering node needs them from peers that vote.
				helped = helped && m.connects(&helpers, a, b) &&
					(!m.nodes[helpers.nodes[a]].recovering || m.nodes[helpers.nodes[b]].votes())
			}
			reviewed := c
			reviewed.nodes[a] = m.after(node, stepReview)
			visit(reviewed, "A retries its start count", a, a)
			if helped {
				helpers.nodes[a] = m.after(helpers.nodes[a], stepRecover)
				visit(helpers, "A recovers", a, a)
			}
			if next := c; c.mishaps > 0 {
				next.nodes[a], next.mishaps = m.after(node, stepRestart), c.mishaps-1
				visit(next, "A restarts", a, a)
			}
		}
	}
	return len(queue)
}
