package identity

import (
	"fmt"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// testNet simulates handshakes between nodes that each have their own in-memory disk.
type town struct {
	t      *testing.T
	lives  uint64
	people map[string]*person
}

type person struct {
	*Book
	id      wire.NodeID
	disk    vfs.FS
	members []wire.NodeID
	doubts  []string
}

func newTown(t *testing.T) *town { return &town{t: t, people: map[string]*person{}} }

// start starts node id on a disk, a new one if disk is nil.
func (w *town) start(name string, id wire.NodeID, disk vfs.FS, edit func(*Config)) *person {
	w.t.Helper()
	fresh := disk == nil
	if fresh {
		disk = vfs.NewMem()
		if err := disk.MkdirAll("data"); err != nil {
			w.t.Fatal(err)
		}
	}
	w.lives++
	p := &person{id: id, disk: disk, members: []wire.NodeID{1, 2, 3}}
	c := Config{
		Node: id, Heals: 2, FS: disk, File: "data/standing",
		Member: func(id wire.NodeID) bool { return id <= 3 },
		Doubt:  func(why string) { p.doubts = append(p.doubts, why) },
	}
	if edit != nil {
		edit(&c)
	}
	b, err := Open(c, w.lives, fresh)
	if err != nil {
		w.t.Fatal(err)
	}
	p.Book = b
	w.people[name] = p
	return p
}

// call performs a handshake from a to b and returns each side's decision.
func (w *town) call(a, b *person) (atA, atB error) {
	hello := a.Tell(b.id, transport.Standing{})
	atA = a.Judge(b.id, b.Tell(a.id, hello))
	return atA, b.Judge(a.id, hello)
}

// meet repeats handshakes between all pairs of nodes until the information has spread.
func (w *town) meet(all ...*person) {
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

// together checks that handshakes between a and b succeed in both directions if want is set, and fail in both
// otherwise.
func (w *town) together(a, b *person, want bool) {
	w.t.Helper()
	for _, pair := range [][2]*person{{a, b}, {b, a}} {
		atCaller, atCalled := w.call(pair[0], pair[1])
		if got := atCaller == nil && atCalled == nil; got != want {
			w.t.Errorf("node %d calls node %d: %v, and there: %v; want them together: %v", pair[0].id, pair[1].id, atCaller, atCalled, want)
		}
	}
}

// bootstrap chooses and confirms a cluster UUID, as far as possible, with the first node as the leader.
func (w *town) found(all ...*person) {
	w.t.Helper()
	for range 2 {
		w.meet(all...)
		number, step := all[0].Next(all[0].members)
		for _, p := range all {
			if p.Voted(); number != 0 {
				if err := p.Learned(number, step == wire.FoundingClosed, false); err != nil {
					w.t.Fatal(err)
				}
			}
		}
	}
	w.meet(all...)
}

// three returns a bootstrapped three-node cluster with a confirmed UUID.
func (w *town) three() (a, b, c *person) {
	a, b, c = w.start("a", 1, nil, nil), w.start("b", 2, nil, nil), w.start("c", 3, nil, nil)
	w.found(a, b, c)
	if s := a.Own(); s.Founding == 0 || s.Flags&transport.Closed == 0 || b.Own().Founding != s.Founding {
		w.t.Fatalf("founded: %+v, %+v", s, b.Own())
	}
	return a, b, c
}

// TestRestart checks that a normal restart is not mistaken for an outdated copy, which would cost the node its vote.
func TestRestart(t *testing.T) {
	w := newTown(t)
	a, b, c := w.three()
	for range 3 {
		b = w.start("b", 2, b.disk, nil)
		b.Voted()
		w.meet(a, b, c)
		w.together(a, b, true)
		w.together(b, c, true)
	}
	if len(a.doubts)+len(b.doubts)+len(c.doubts) > 0 {
		t.Error(a.doubts, b.doubts, c.doubts)
	}
}

// TestLateMember checks that an initial member that first starts after the others have data is admitted without
// recovery.
func TestLateMember(t *testing.T) {
	w := newTown(t)
	a, b := w.start("a", 1, nil, nil), w.start("b", 2, nil, nil)
	w.found(a, b)
	if a.Own().Founding != 0 {
		t.Error("a number was chosen before every member was heard of")
	}
	c := w.start("c", 3, nil, nil)
	if _, at := w.call(a, c); at != ErrWait {
		t.Errorf("one of two others has told what it remembers, and the late member takes frames: %v", at)
	}
	w.meet(a, b, c)
	w.together(a, c, true)
	w.together(b, c, true)
	if len(c.doubts) > 0 {
		t.Error(c.doubts)
	}
}

// TestEmptiedDirectory checks that a member with a wiped directory enters recovery instead of voting as a new node.
func TestEmptiedDirectory(t *testing.T) {
	w := newTown(t)
	a, b, _ := w.three()
	c := w.start("c", 3, nil, nil)
	atC, atA := w.call(c, a)
	if atC == nil || atA == nil {
		t.Errorf("taken in at once: %v, %v", atC, atA)
	}
	w.meet(a, b, c)
	if len(c.doubts) != 1 || !strings.Contains(c.doubts[0], "empty") {
		t.Errorf("doubts %q", c.doubts)
	}
	w.together(a, c, true) // a recovering node must be able to reach its peers
	c = w.start("c", 3, c.disk, nil)
	if c.Doubt() == "" {
		t.Error("after a restart it knows of no doubt")
	}
	if err := c.SetSuspect(false); err != nil || c.Doubt() != "" {
		t.Errorf("healed: %v, %q", err, c.Doubt())
	}
	c.Voted()
	w.meet(a, b, c)
	w.together(a, c, true)
}

// TestBootstrapAgain checks that when a cluster is bootstrapped again, a node that still has its old directory is
// rejected.
func TestFoundedAnew(t *testing.T) {
	for name, closed := range map[string]bool{"closed": true, "open": false} {
		t.Run(name, func(t *testing.T) {
			w := newTown(t)
			_, _, c := w.three()
			c.own.closed = closed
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
			for _, p := range []*person{a, b} {
				if err := p.Learned(number, false, false); err != nil {
					t.Fatal(err)
				}
			}
			w.together(a, b, true)
			if _, at := w.call(c, a); !strings.Contains(fmt.Sprint(at), "founding number") {
				t.Errorf("the refusal does not name the cause: %v", at)
			}
			if len(a.doubts)+len(b.doubts)+len(c.doubts) > 0 {
				t.Errorf("the new members are disturbed: %q %q", a.doubts, b.doubts)
			}
		})
	}
}

// TestOlderCopy checks that a member restarted on an outdated copy of its directory enters recovery.
func TestOlderCopy(t *testing.T) {
	w := newTown(t)
	a, b, c := w.three()
	copied := c.own
	c = w.start("c", 3, c.disk, nil) // the node restarts after the copy was taken
	c.Voted()
	w.meet(a, b, c)
	old := w.start("old", 3, c.disk, nil)
	old.own = copied
	old.own.starts++ // account for the start on the copy
	old.Voted()
	w.call(old, a)
	if len(old.doubts) != 1 || !strings.Contains(old.doubts[0], "older copy") {
		t.Errorf("doubts %q", old.doubts)
	}
}

// TestTwoClusters checks that members of two clusters with the same cluster ID reject each other.
func TestTwoClusters(t *testing.T) {
	w := newTown(t)
	a, _, _ := w.three()
	_, y, _ := w.three()
	w.together(a, y, false)
	if len(a.doubts)+len(y.doubts) > 0 {
		t.Error(a.doubts, y.doubts)
	}
}

// TestOlderBuilds checks that a build without the identity handshake is accepted until the UUID is confirmed, and that
// no UUID is proposed while such a build is a member.
func TestOlderBuilds(t *testing.T) {
	w := newTown(t)
	a, b := w.start("a", 1, nil, nil), w.start("b", 2, nil, nil)
	a.Voted()
	b.Voted()
	w.meet(a, b)
	if err := a.Judge(3, transport.Standing{}); err != nil {
		t.Errorf("an older build is refused: %v", err)
	}
	if n, _ := a.Next(a.members); n != 0 {
		t.Error("a number is proposed while one member runs an older build")
	}
	c := w.start("c", 3, nil, nil) // upgraded: the node has data but had no identity file
	c.Voted()
	w.found(a, b, c)
	if a.Own().Flags&transport.Closed == 0 {
		t.Error("not closed when every member runs the newer build")
	}
	if err := a.Judge(3, transport.Standing{}); err == nil {
		t.Error("the older build is a member after the cluster was closed to it")
	}
}

// TestReadReplicas checks that a build without read replica support is detected, and is rejected once the cluster has
// read replicas.
func TestReadReplicas(t *testing.T) {
	w := newTown(t)
	there := false
	a, b, c := w.start("a", 1, nil, func(c *Config) { c.ReadReplicas = func() bool { return there } }), w.start("b", 2, nil, nil), w.start("c", 3, nil, nil)
	w.found(a, b, c)
	if id := a.WithoutReadReplicas(a.members); id != 0 {
		t.Errorf("node %d is taken for an older build", id)
	}
	older := b.Tell(1, transport.Standing{})
	older.Flags &^= transport.ReadReplicas
	if err := a.Judge(2, older); err != nil || a.WithoutReadReplicas(a.members) != 2 {
		t.Errorf("an older build, without read replicas: %v, node %d", err, a.WithoutReadReplicas(a.members))
	}
	there = true
	if err := a.Judge(2, older); err == nil || !strings.Contains(err.Error(), "knows no read replicas") {
		t.Errorf("an older build, with read replicas: %v", err)
	}
	w.together(a, c, true)
}

// TestLearnsNumberFromPeers checks that a member that missed the cluster UUID in the log adopts it from its peers
// instead of being rejected.
func TestLearnsNumberFromPeers(t *testing.T) {
	w := newTown(t)
	a, b, c := w.start("a", 1, nil, nil), w.start("b", 2, nil, nil), w.start("c", 3, nil, nil)
	for _, p := range []*person{a, b, c} {
		p.Voted()
	}
	w.meet(a, b, c)
	number, _ := a.Next(a.members)
	for _, p := range []*person{a, b} {
		if err := p.Learned(number, false, false); err != nil {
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
	w := newTown(t)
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
	w := newTown(t)
	a, _, _ := w.three()
	p, err := vfs.ReadSmall(a.disk, "data/standing", recordMax)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct{ text, want string }{
		"newer":   {strings.Replace(string(p), "standing 1", "standing 2", 1), "another version"},
		"damaged": {strings.Replace(string(p), "starts 1", "starts 7", 1), "damaged"},
		"cut":     {string(p[:len(p)-9]), "damaged"},
	} {
		if err := vfs.ReplaceSmall(a.disk, "data/standing", []byte(c.text)); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(Config{Node: 1, FS: a.disk, File: "data/standing"}, 9, false); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestRecoveredClusterKeepsNewUUID checks that a cluster created from an old cluster's log keeps its new UUID when it
// replays the old one after a restart.
func TestFoundedFromLog(t *testing.T) {
	w := newTown(t)
	a := w.start("a", 1, nil, nil)
	const old, now = wire.FoundingMin + 1, wire.FoundingMin + 2
	for range 2 {
		for _, n := range []uint64{old, now} {
			if err := a.Learned(n, true, n == now); err != nil {
				t.Fatal(err)
			}
		}
		if got := a.Own().Founding; got != now {
			t.Fatalf("founding %x, want %x", got, uint64(now))
		}
		a = w.start("a", 1, a.disk, nil)
	}
}

// TestRecoveredCopyStaysRecovered checks that a node that has recovered on an outdated copy is not sent into recovery
// again by a peer that was down and remembers a later start. There might then be too few nodes left to recover from.
func TestHealedCopyStaysHealed(t *testing.T) {
	w := newTown(t)
	a, away, c := w.three()
	copied := c.disk.(*vfs.Mem).Clone()
	start := func(disk vfs.FS) *person {
		p := w.start("c", 3, disk, nil)
		p.Voted()
		return p
	}
	for range 3 {
		w.meet(a, away, start(c.disk))
	}
	healed := start(copied.Clone())
	w.meet(a, healed)
	if err := healed.SetSuspect(false); err != nil {
		t.Fatal(err)
	}
	w.together(healed, away, true)
	if len(healed.doubts) != 1 {
		t.Errorf("doubts %q, want only the first", healed.doubts)
	}
	for _, peer := range []*person{a, away} {
		again := start(copied.Clone())
		if w.call(again, peer); len(again.doubts) != 1 {
			t.Errorf("the copy is put back once more, and node %d does not notice", peer.id)
		}
	}
}
