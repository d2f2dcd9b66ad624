package identity

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// fakeCluster is a Cluster whose view the test sets, and that records the calls it gets.
type fakeCluster struct {
	view  View
	calls []string
}

func (f *fakeCluster) View() View                    { return f.view }
func (f *fakeCluster) Knows(id wire.NodeID) bool     { return f.view.Members.Has(id) }
func (f *fakeCluster) Removed(id wire.NodeID) bool   { return f.view.Members.Removes(id) }
func (f *fakeCluster) Dismiss()                      { f.calls = append(f.calls, "dismiss") }
func (f *fakeCluster) Invite(wire.NodeID, uint64)    { f.calls = append(f.calls, "invite") }
func (f *fakeCluster) ForeignPeer(wire.NodeID, bool) { f.calls = append(f.calls, "foreign peer") }
func (f *fakeCluster) Outgrown(wire.NodeID)          { f.calls = append(f.calls, "outgrown") }

// sees gives p a fake cluster in which the given nodes are the voters.
func (p *testNode) sees(ids ...wire.NodeID) *fakeCluster {
	f := &fakeCluster{view: View{Members: wire.Membership{Last: slices.Max(ids)}, Witnesses: 2}}
	for _, id := range ids {
		f.view.Members.Members = append(f.view.Members.Members, wire.Member{Node: id})
	}
	p.c.Cluster, p.c.Member = f, f.Knows
	return f
}

func joins(c *Config) { c.Joining = true }

// TestInvitation checks that a joining node with an empty directory ignores every peer until it gets an invitation for
// that directory. That includes a lagging peer, which cannot know whether the node has voted before.
func TestInvitation(t *testing.T) {
	w := newTestNet(t)
	a, _, lagging := w.three()
	a.sees(1, 2, 3, 4)
	lagging.sees(1, 2, 3)
	d := w.start("d", 4, nil, joins)
	d.sees(1, 2, 3)
	w.together(d, lagging, true)
	if !d.Uninvited() || d.Invited(3, 0, 0) || d.Invited(3, invitation(d.own.directory+1, a.own.uuid), 5) {
		t.Fatal("the node listens to a peer that has not invited it")
	}
	if w.call(d, a); len(d.recoveries) != 1 {
		t.Errorf("a member knows the node as a voter, but its recoveries are %q", d.recoveries)
	}

	e := w.start("e", 5, nil, joins)
	e.sees(1, 2, 3)
	w.together(e, lagging, true)
	if e.NewlyInvited() || !e.Invited(3, invitation(e.own.directory, a.own.uuid), 5) || !e.NewlyInvited() {
		t.Error("the invitation is refused, or is not what makes the node newly invited")
	}
	if e = w.start("e", 5, e.disk, joins); e.Uninvited() || e.NewlyInvited() {
		t.Error("after a restart, the invitation is forgotten or still counts as new")
	}
}

// TestAbandonedReplicaDirectory lets a read replica start over on a new directory, and then promotes it. The node must
// not be allowed to vote if it restarts on the directory that it abandoned.
func TestAbandonedReplicaDirectory(t *testing.T) {
	w := newTestNet(t)
	a, _, _ := w.three()
	var disks []vfs.FS
	for _, slot := range []wire.Slot{10, 20} {
		d := w.start("d", 4, nil, joins)
		d.Check(1, a.IdentityFor(4, transport.Standing{}))
		d.Invited(1, invitation(d.own.directory, a.own.uuid), slot)
		w.meet(a, d)
		disks = append(disks, d.disk)
	}
	a.sees(1, 2, 3, 4)
	d := w.start("d", 4, disks[0], joins)
	d.Voted()
	if w.call(d, a); len(d.recoveries) != 1 {
		t.Errorf("recoveries %q", d.recoveries)
	}
}

// TestEmptyBesideConfirmedCluster starts two empty nodes next to a running cluster that has never met them, as after a
// restore on a single node. They must not assume that they are initial members that are merely starting late.
func TestEmptyBesideConfirmedCluster(t *testing.T) {
	w := newTestNet(t)
	a := w.start("a", 1, nil, func(c *Config) { c.RecoveryQuorum = 0 })
	a.Voted()
	if err := a.Learned(wire.FoundingMin+1, true); err != nil {
		t.Fatal(err)
	}
	b, c := w.start("b", 2, nil, unattended), w.start("c", 3, nil, unattended)
	w.meet(a, b, c)
	w.together(b, c, false)
	if b.Own().Founding != 0 || !strings.Contains(b.Waits(), "--join") {
		t.Errorf("UUID %x, waits because %q", b.Own().Founding, b.Waits())
	}
}

// TestOutsiderVerdicts checks that a member ignores a non-member's claims that it has lost its votes or has been
// removed.
func TestOutsiderVerdicts(t *testing.T) {
	w := newTestNet(t)
	a, _, _ := w.three()
	f := a.sees(1, 2, 3)
	s := transport.Standing{Founding: a.Own().Founding, Directory: 9, Starts: 1, Life: 9, Flags: verdicts}
	if a.Check(9, s); len(a.recoveries)+len(f.calls) > 0 || a.own.met[9] != (meeting{}) {
		t.Errorf("recoveries %q, calls %q, met %v", a.recoveries, f.calls, a.own.met)
	}
}

// TestJudgedAgain admits a peer as a non-member and then makes it a voter. The peer must be disconnected if it has lost
// its data, or if it is not the process that answers at the member's address.
func TestJudgedAgain(t *testing.T) {
	for _, fault := range []string{"", "empty", "twin", "absent"} {
		w := newTestNet(t)
		a, _, _ := w.three()
		a.sees(1, 2, 3)
		d := w.start("d", 4, nil, joins)
		w.together(a, d, true)
		if fault == "twin" {
			d = w.start("twin", 4, d.disk, joins)
		}
		if fault != "empty" {
			d.Voted()
		}
		a.sees(1, 2, 3, 4)
		a.JudgeAgain(4)
		parted := false
		a.Review(func(wire.NodeID) (transport.Standing, error) {
			if fault == "absent" {
				return transport.Standing{}, errors.New("no answer")
			}
			return d.IdentityFor(1, a.Own()), nil
		}, func(wire.NodeID) { parted = true })
		if parted != (fault != "") {
			t.Errorf("with fault %q: disconnected: %v", fault, parted)
		}
	}
}

// TestCopyWaits starts a node on a copy of its directory. An outdated copy must not vote together with a peer that
// cannot know it is outdated, however often it is restarted. An up-to-date copy must vote once enough peers have
// answered.
func TestCopyWaits(t *testing.T) {
	home := filepath.Join(t.TempDir(), "home")
	if markHome(home); isCopy(home) {
		t.Fatal("the original is taken for a copy")
	}
	if _, ok := created(home); !ok {
		t.Skip("the file system does not record when a file was created")
	}
	for _, older := range []bool{true, false} {
		w := newTestNet(t)
		a, b, lagging := w.three()
		disk := b.disk.(*memfs.FS).Clone()
		if older {
			b = w.start("b", 2, b.disk, nil)
			b.Voted()
			w.meet(a, b)
		}
		if err := os.WriteFile(home, []byte("1\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			b = w.start("b", 2, disk, func(c *Config) { c.Home = home })
			b.sees(1, 2, 3)
			b.Voted()
			w.meet(b, lagging)
			w.together(b, lagging, false)
		}
		w.meet(a, b, lagging)
		w.together(b, lagging, true)
		if !isCopy(home) {
			t.Errorf("older: %v: a restart would let the node vote before it has adopted its peers' votes", older)
		}
		if b.CaughtUp(); (len(b.recoveries) > 0) != older || isCopy(home) {
			t.Errorf("older: %v: recoveries %q, still a copy: %v", older, b.recoveries, isCopy(home))
		}
	}
}

// TestOnlyOwnClusterDismisses checks that a member believes its own cluster's report of its removal, and that a node
// with the same ID in a new cluster does not, even though it has no UUID yet.
func TestOnlyOwnClusterDismisses(t *testing.T) {
	w := newTestNet(t)
	a, member, _ := w.three()
	fresh := w.start("fresh", 2, nil, func(c *Config) { c.RecoveryQuorum = 0 })
	fresh.Voted()
	s := a.Own()
	s.Flags |= transport.Judges | flagRemoved
	for p, want := range map[*testNode]bool{member: true, fresh: false} {
		cluster := p.sees(1, 2, 3)
		err := p.Check(1, s)
		if got := slices.Contains(cluster.calls, "dismiss"); got != want {
			t.Errorf("dismissed: %v, want %v (%v)", got, want, err)
		}
	}
	empty := w.start("empty", 2, nil, nil)
	cluster := empty.sees(1, 2, 3)
	for i, peer := range []wire.NodeID{1, 3} { // a single peer may be left over from an earlier cluster
		if err := empty.Check(peer, s); slices.Contains(cluster.calls, "dismiss") != (i == 1) {
			t.Errorf("after %d peers, the empty node has made the calls %v (%v)", i+1, cluster.calls, err)
		}
	}
}

// TestStartOnFullDisk restarts a node several times while its disk is too full to save the start count. The node must
// start and wait for space. Afterwards, its peers must not mistake its directory for an outdated copy.
func TestStartOnFullDisk(t *testing.T) {
	w := newTestNet(t)
	a, b, _ := w.three()
	disk := b.disk.(*memfs.FS)
	disk.SetHook(func(op memfs.Op) error {
		if op.Kind == "writev" {
			return syscall.ENOSPC
		}
		return nil
	})
	for range 3 {
		b = w.start("b", 2, disk, nil)
		b.sees(1, 2, 3)
		b.Voted()
		b.Review(nil, nil)
		if w.together(a, b, false); !strings.Contains(b.Waits(), "the disk is full") {
			t.Errorf("it waits because %q", b.Waits())
		}
	}
	disk.SetHook(nil)
	b.Review(nil, nil)
	if w.together(a, b, true); len(b.recoveries) > 0 {
		t.Errorf("recoveries %q", b.recoveries)
	}
}

// TestOnlyDialingOtherClusterCounts checks that a node stops as a second cluster only when a member of the other cluster dials
// it, and not when it dials that member. A healthy node keeps dialing a foreign node after an operator has tried to add
// a member with a wrong address.
func TestOnlyDialingOtherClusterCounts(t *testing.T) {
	w := newTestNet(t)
	_, other, _ := w.three()
	other.sees(1, 2, 3)
	alone := w.start("alone", 1, nil, func(c *Config) { c.RecoveryQuorum = 0 })
	alone.Voted()
	if err := alone.Learned(wire.FoundingMin+1, true); err != nil {
		t.Fatal(err)
	}
	f := alone.sees(1)
	if w.call(alone, other); len(f.calls) > 0 {
		t.Errorf("after dialing: %q", f.calls)
	}
	if w.call(other, alone); !slices.Equal(f.calls, []string{"foreign peer"}) {
		t.Errorf("after being dialed: %q", f.calls)
	}
}

// TestInvitationAfterForeignNode lets a node of another cluster present the same ID as a connected node that is waiting
// for its invitation. The member must keep polling the connected node's identity, or no later leader would invite it.
func TestInvitationAfterForeignNode(t *testing.T) {
	w := newTestNet(t)
	a, _, _ := w.three()
	if err := a.Learned(wire.FoundingMin+1, true); err != nil {
		t.Fatal(err)
	}
	f := a.sees(1, 2, 3, 4)
	a.c.Member = func(id wire.NodeID) bool { return id != 4 } // node 4 is a read replica
	d := w.start("d", 4, nil, joins)
	d.sees(1, 2, 3)
	w.together(a, d, true)
	if a.Check(4, transport.Standing{Founding: wire.FoundingMin + 2, Directory: 9, Starts: 1, Life: 9}) == nil {
		t.Fatal("the node of another cluster is accepted")
	}
	f.calls = nil
	a.Review(func(wire.NodeID) (transport.Standing, error) { return d.IdentityFor(1, a.Own()), nil },
		func(wire.NodeID) { t.Error("the node is disconnected") })
	if !slices.Equal(f.calls, []string{"invite"}) {
		t.Errorf("calls %q, want an invitation", f.calls)
	}
}
