package identity

import (
	"fmt"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// testNet simulates handshakes between nodes that each have their own in-memory disk.
type testNet struct {
	t     *testing.T
	runs  uint64
	nodes map[string]*testNode
}

type testNode struct {
	*Registry
	id         wire.NodeID
	disk       vfs.FS
	members    []wire.NodeID
	recoveries []string
}

func newTestNet(t *testing.T) *testNet { return &testNet{t: t, nodes: map[string]*testNode{}} }

// start starts node id on a disk, a new one if disk is nil.
func (w *testNet) start(name string, id wire.NodeID, disk vfs.FS, edit func(*Config)) *testNode {
	w.t.Helper()
	fresh := disk == nil
	if fresh {
		disk = memfs.New()
		if err := disk.MkdirAll("data"); err != nil {
			w.t.Fatal(err)
		}
	}
	w.runs++
	p := &testNode{id: id, disk: disk, members: []wire.NodeID{1, 2, 3}}
	c := Config{
		Node: id, RecoveryQuorum: 2, FS: disk, File: "data/standing",
		Member:        func(id wire.NodeID) bool { return id <= 3 },
		StartRecovery: func(why string) { p.recoveries = append(p.recoveries, why) },
	}
	if edit != nil {
		edit(&c)
	}
	b, err := Open(c, w.runs, fresh)
	if err != nil {
		w.t.Fatal(err)
	}
	p.Registry = b
	w.nodes[name] = p
	return p
}

// call performs a handshake from a to b and returns each side's decision.
func (w *testNet) call(a, b *testNode) (atA, atB error) {
	hello := a.IdentityFor(b.id, transport.Standing{})
	atA = a.Check(b.id, b.IdentityFor(a.id, hello))
	return atA, b.Check(a.id, hello)
}

// meet repeats handshakes between all pairs of nodes until the information has spread.
func (w *testNet) meet(all ...*testNode) {
	for range 3 {
		for _, a := range all {
			for _, b := range all {
				if a != b {
					w.call(a, b)
				}
			}
		}
	}
}

// together checks that handshakes between nodes a and b succeed in both directions, or, if want is false, that they
// fail in both.
func (w *testNet) together(a, b *testNode, want bool) {
	w.t.Helper()
	for _, pair := range [][2]*testNode{{a, b}, {b, a}} {
		atCaller, atCalled := w.call(pair[0], pair[1])
		if got := atCaller == nil && atCalled == nil; got != want {
			w.t.Errorf("node %d calls node %d: %v, and there: %v; want them together: %v", pair[0].id, pair[1].id,
				atCaller, atCalled, want)
		}
	}
}

// bootstrap chooses and confirms a cluster UUID, as far as possible, with the first node as the leader.
func (w *testNet) bootstrap(all ...*testNode) {
	w.t.Helper()
	for range 2 {
		w.meet(all...)
		number, step := all[0].Next(all[0].members)
		for _, p := range all {
			if p.Voted(); number != 0 {
				if err := p.Learned(number, step == wire.FoundingClosed); err != nil {
					w.t.Fatal(err)
				}
			}
		}
	}
	w.meet(all...)
}

// three returns a bootstrapped three-node cluster with a confirmed UUID.
func (w *testNet) three() (a, b, c *testNode) {
	a, b, c = w.start("a", 1, nil, nil), w.start("b", 2, nil, nil), w.start("c", 3, nil, nil)
	w.bootstrap(a, b, c)
	if s := a.Own(); s.Founding == 0 || s.Flags&transport.Closed == 0 || b.Own().Founding != s.Founding {
		w.t.Fatalf("after bootstrap: %+v, %+v", s, b.Own())
	}
	return a, b, c
}

// TestRestart checks that a normal restart is not mistaken for an outdated copy, which would cost the node its vote.
func TestRestart(t *testing.T) {
	w := newTestNet(t)
	a, b, c := w.three()
	for range 3 {
		b = w.start("b", 2, b.disk, nil)
		b.Voted()
		w.meet(a, b, c)
		w.together(a, b, true)
		w.together(b, c, true)
	}
	if len(a.recoveries)+len(b.recoveries)+len(c.recoveries) > 0 {
		t.Error(a.recoveries, b.recoveries, c.recoveries)
	}
}

// TestLateMember checks that an initial member that first starts after the others have data is admitted without
// recovery.
func TestLateMember(t *testing.T) {
	w := newTestNet(t)
	a, b := w.start("a", 1, nil, nil), w.start("b", 2, nil, nil)
	w.bootstrap(a, b)
	if a.Own().Flags&transport.Closed != 0 {
		t.Error("the UUID was confirmed before every member had presented its identity")
	}
	c := w.start("c", 3, nil, nil)
	if _, at := w.call(a, c); at != ErrWait {
		t.Errorf("the late member accepts frames after only one of two peers has responded: %v", at)
	}
	w.meet(a, b, c)
	w.together(a, c, true)
	w.together(b, c, true)
	if len(c.recoveries) > 0 {
		t.Error(c.recoveries)
	}
}

// TestEmptiedDirectory checks that a member with a wiped directory enters recovery instead of voting as a new node.
func TestEmptiedDirectory(t *testing.T) {
	w := newTestNet(t)
	a, b, _ := w.three()
	c := w.start("c", 3, nil, nil)
	atC, atA := w.call(c, a)
	if atC == nil || atA == nil {
		t.Errorf("taken in at once: %v, %v", atC, atA)
	}
	w.meet(a, b, c)
	if len(c.recoveries) != 1 || !strings.Contains(c.recoveries[0], "empty") {
		t.Errorf("recoveries %q", c.recoveries)
	}
	w.together(a, c, true) // a recovering node must be able to reach its peers
	c = w.start("c", 3, c.disk, nil)
	if c.RecoveryReason() == "" {
		t.Error("the recovery reason was lost in a restart")
	}
	if err := c.SetRecovering(false); err != nil || c.RecoveryReason() != "" {
		t.Errorf("after recovery: %v, %q", err, c.RecoveryReason())
	}
	c.Voted()
	w.meet(a, b, c)
	w.together(a, c, true)
}

// TestBootstrapAgain checks that when a cluster is bootstrapped again, a node that still has its old directory is
// rejected.
func TestBootstrapAgain(t *testing.T) {
	for name, closed := range map[string]bool{"closed": true, "open": false} {
		t.Run(name, func(t *testing.T) {
			w := newTestNet(t)
			_, _, c := w.three()
			c.own.confirmed = closed
			a, b := w.start("a", 1, nil, nil), w.start("b", 2, nil, nil)
			w.meet(a, b, c)
			w.together(a, b, true)
			w.together(a, c, false)
			a.Voted()
			b.Voted()
			w.meet(a, b, c)
			w.together(b, c, false)
			number, _ := a.Next(a.members)
			if number == 0 || number == c.Own().Founding {
				t.Fatalf("number %x, the old one is %x", number, c.Own().Founding)
			}
			for _, p := range []*testNode{a, b} {
				if err := p.Learned(number, false); err != nil {
					t.Fatal(err)
				}
			}
			w.together(a, b, true)
			if _, at := w.call(c, a); !strings.Contains(fmt.Sprint(at), "cluster UUID") {
				t.Errorf("the refusal does not name the cause: %v", at)
			}
			if len(a.recoveries)+len(b.recoveries)+len(c.recoveries) > 0 {
				t.Errorf("the new members are disturbed: %q %q", a.recoveries, b.recoveries)
			}
		})
	}
}

// TestOlderCopy checks that a member restarted on an outdated copy of its directory enters recovery. A peer that has yet to
// vote is a witness too, because the member may have chosen values with the third node meanwhile.
func TestOlderCopy(t *testing.T) {
	for name, start := range map[string]func(*testNet, ...*testNode){
		"witness has voted": (*testNet).bootstrap,
		"witness is empty":  (*testNet).meet,
	} {
		t.Run(name, func(t *testing.T) {
			w := newTestNet(t)
			a, b, c := w.start("a", 1, nil, nil), w.start("b", 2, nil, nil), w.start("c", 3, nil, nil)
			start(w, a, b, c)
			copied := c.own
			c = w.start("c", 3, c.disk, nil) // the node restarts after the copy was taken
			c.Voted()
			w.meet(a, b, c)
			old := w.start("old", 3, c.disk, nil)
			old.own = copied
			old.own.starts++ // account for the start on the copy
			old.Voted()
			w.call(old, a)
			if len(old.recoveries) != 1 || !strings.Contains(old.recoveries[0], "older copy") {
				t.Errorf("recoveries %q", old.recoveries)
			}
		})
	}
}

// TestTwoClusters checks that members of two clusters with the same cluster ID reject each other.
func TestTwoClusters(t *testing.T) {
	w := newTestNet(t)
	a, _, _ := w.three()
	_, y, _ := w.three()
	w.together(a, y, false)
	if len(a.recoveries)+len(y.recoveries) > 0 {
		t.Error(a.recoveries, y.recoveries)
	}
}

// TestRestoredNodeIsLate starts three nodes on directories without identity files or votes, as after a restore. Node 3
// hears its peers while they are empty, but they vote before they have met it. They must accept it, because it has no
// reason to recover and would be refused forever.
func TestRestoredNodeIsLate(t *testing.T) {
	w := newTestNet(t)
	var n [4]*testNode
	for id := wire.NodeID(1); id <= 3; id++ {
		disk := memfs.New()
		if err := disk.MkdirAll("data"); err != nil {
			t.Fatal(err)
		}
		n[id] = w.start(fmt.Sprint(id), id, disk, nil)
	}
	w.meet(n[1], n[2])
	for _, p := range n[1:3] {
		_ = n[3].Check(p.id, p.IdentityFor(3, n[3].IdentityFor(p.id, transport.Standing{})))
	}
	n[1].Voted()
	n[2].Voted()
	w.meet(n[1:]...)
	w.together(n[1], n[3], true)
	w.together(n[2], n[3], true)
}

// TestLearnsNumberFromPeers checks that a member that missed the cluster UUID in the log adopts it from its peers
// instead of being rejected.
func TestLearnsNumberFromPeers(t *testing.T) {
	w := newTestNet(t)
	a, b, c := w.start("a", 1, nil, nil), w.start("b", 2, nil, nil), w.start("c", 3, nil, nil)
	for _, p := range []*testNode{a, b, c} {
		p.Voted()
	}
	w.meet(a, b, c)
	number, _ := a.Next(a.members)
	for _, p := range []*testNode{a, b} {
		if err := p.Learned(number, false); err != nil {
			t.Fatal(err)
		}
	}
	w.meet(a, b, c)
	w.together(a, c, true)
	if c.Own().Founding != number {
		t.Errorf("it has %x, the others have %x", c.Own().Founding, number)
	}
	if n, step := a.Next(a.members); n != number || step != wire.FoundingClosed {
		t.Errorf("next: %x, step %v", n, step)
	}
}

// TestEmptiedDirectoryOfJoined checks that a node that joined and became a voter cannot join again under the same ID
// with an empty directory.
func TestEmptiedDirectoryOfJoined(t *testing.T) {
	w := newTestNet(t)
	a, _, _ := w.three()
	joins := func(c *Config) { c.Joining = true }
	d := w.start("d", 4, nil, joins)
	w.call(d, a)
	w.together(a, d, true)
	if d.Own().Founding != a.Own().Founding {
		t.Error("it did not take the cluster's number")
	}
	d.Voted()
	a.c.Member = func(id wire.NodeID) bool { return id <= 4 }
	w.together(a, d, true)
	d = w.start("d", 4, nil, joins)
	w.together(a, d, false)
}

// TestFile checks that Open rejects an identity file that is corrupt, truncated or from a newer build.
func TestFile(t *testing.T) {
	w := newTestNet(t)
	a, _, _ := w.three()
	p, err := vfs.ReadSmall(a.disk, "data/standing", recordMax)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct{ text, want string }{
		"newer":   {strings.Replace(string(p), "standing 1", "standing 3", 1), "another version"},
		"damaged": {strings.Replace(string(p), "starts 1", "starts 7", 1), "damaged"},
		"cut":     {string(p[:len(p)-9]), "damaged"},
	} {
		if err := vfs.ReplaceSmall(a.disk, "data/standing", []byte(c.text)); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(Config{Node: 1, FS: a.disk, File: "data/standing"}, 9, false); err == nil ||
			!strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestRecoveredCopyStaysRecovered checks that a node that has recovered on an outdated copy is not sent into recovery
// again by a peer that was down and remembers a later start. There might then be too few nodes left to recover from.
func TestRecoveredCopyStaysRecovered(t *testing.T) {
	w := newTestNet(t)
	a, away, c := w.three()
	copied := c.disk.(*memfs.FS).Clone()
	start := func(disk vfs.FS) *testNode {
		p := w.start("c", 3, disk, nil)
		p.Voted()
		return p
	}
	for range 3 {
		w.meet(a, away, start(c.disk))
	}
	recovered := start(copied.Clone())
	w.meet(a, recovered)
	if err := recovered.SetRecovering(false); err != nil {
		t.Fatal(err)
	}
	w.together(recovered, away, true)
	if len(recovered.recoveries) != 1 {
		t.Errorf("recoveries %q, want only the first", recovered.recoveries)
	}
	for _, peer := range []*testNode{a, away} {
		again := start(copied.Clone())
		if w.call(again, peer); len(again.recoveries) != 1 {
			t.Errorf("the copy is put back once more, and node %d does not notice", peer.id)
		}
	}
}

// TestWipedNodeAndNodeThatNeverVoted wipes one of the two nodes with data, and cuts off the other. The wiped node must
// not form a quorum with the third, which has only heard that the cluster has data.
func TestWipedNodeAndNodeThatNeverVoted(t *testing.T) {
	for _, uuid := range []uint64{0, 7} {
		w := newTestNet(t)
		a, b, c := w.start("a", 1, nil, nil), w.start("b", 2, nil, nil), w.start("c", 3, nil, nil)
		w.meet(a, b, c)
		for _, p := range []*testNode{b, c} {
			if p.Voted(); uuid != 0 && p.Learned(uuid, false) != nil {
				t.Fatal("cannot save the UUID")
			}
		}
		w.meet(a, b, c)
		if uuid != 0 { // the UUID outlasts a restart
			a = w.start("a", 1, a.disk, nil)
		}
		c = w.start("c", 3, nil, nil)
		w.meet(a, c)
		w.together(a, c, false)
	}
}

// A wiped node of five meets only a node that has missed the bootstrap. If they connected, the late node could go on to
// meet the others, and be elected with the promise of a node that has lost its votes.
func TestWipedNodeAndNodeThatHeardOfNoData(t *testing.T) {
	w := newTestNet(t)
	ofFive := func(c *Config) {
		c.RecoveryQuorum = 3
		c.Member = func(id wire.NodeID) bool { return id <= 5 }
	}
	wiped := w.start("wiped", 1, nil, ofFive)
	late := w.start("late", 2, nil, ofFive)
	w.meet(wiped, late)
	w.together(wiped, late, false)

	// A majority of empty nodes is how every cluster begins.
	w.meet(wiped, late, w.start("third", 3, nil, ofFive))
	w.together(wiped, late, true)
}

// SetRecovering is UpdateRecovering for a value that is known in advance.
func (b *Registry) SetRecovering(on bool) error { return b.UpdateRecovering(func() bool { return on }) }
