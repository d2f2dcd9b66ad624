package members

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/admission"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// copiedHome is the content of a home file that shows its directory to be a copy.
const copiedHome = "1\n"

// TestOnlyASoleVoterIsOutgrown checks that an unknown voter stops only a leader that believes itself to be the only one.
// Any other leader may just have missed a change.
func TestOnlyASoleVoterIsOutgrown(t *testing.T) {
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size), rig.Virtual(func(t *testing.T) {
			c := rig.NewCluster(t, size, false, nil)
			c.Propose("a")
			n := c.Leader()
			rig.Parts(n).Admission.Outgrown(9)
			if time.Sleep(time.Second); errors.Is(n.Err(), engine.ErrSecondCluster) != (size == 1) {
				t.Errorf("the node's error is %v", n.Err())
			}
		}))
	}
}

// TestStartKnowsItsRecovery checks which kind of recovery a node is in when Open returns. If it were in none, the first
// group to finish would clear the log's marker for all.
func TestStartKnowsItsRecovery(t *testing.T) {
	for mark, want := range map[string]admission.State{
		"": admission.Intact, "unfinished write: torn": admission.TornTail, "a sector is gone": admission.VotesLost,
	} {
		t.Run(mark, rig.Virtual(func(t *testing.T) {
			c := rig.NewCluster(t, 3, false, nil)
			c.Propose("a")
			cfg := c.Halt(1)
			if c.Close(); mark != "" {
				log, err := wal.Open(rig.Settings(&cfg).WAL())
				c.Must(err)
				c.Must(log.Replay(func(*wire.Record) error { return nil }))
				c.Must(errors.Join(log.MarkSuspect(mark), log.Close()))
			}
			n := c.Start(1)
			if got := rig.Parts(n).Admission.State(); got != want {
				t.Errorf("state %v, want %v", got, want)
			}
		}))
	}
}

// TestSnapshotIsOfTheAppliedSlot checks that a request for the current state is not served from an earlier snapshot. A
// backup would lack acknowledged writes.
func TestSnapshotIsOfTheAppliedSlot(t *testing.T) { synctest.Test(t, testSnapshotIsOfTheAppliedSlot) }

func testSnapshotIsOfTheAppliedSlot(t *testing.T) {
	c := rig.NewCluster(t, 1, false, nil)
	for range 2 {
		c.Propose("a")
		g := c.Leader().Group(1)
		applied := g.Status().Applied
		if s, err := g.Snapshot(t.Context()); err != nil || s.Slot < applied {
			t.Errorf("a snapshot of slot %d after slot %d: %v", s.Slot, applied, err)
		}
	}
}

// invitationCounter is a transport that counts and drops the invitations to invitedDirectory.
type invitationCounter struct {
	transport.Transport
	count *atomic.Int32
}

const invitedDirectory = 0xd1d1d1d1

func (c invitationCounter) Send(to wire.NodeID, f *wire.Buffer) bool {
	var m wire.Message
	if wire.DecodeMessage(f, &m) != nil || m.Kind != wire.KindInvite || m.Round != invitedDirectory {
		return c.Transport.Send(to, f)
	}
	c.count.Add(1)
	f.Release()
	return true
}

// TestWhoInvitesWhom checks that only the leader invites, and only a node that it serves and that has no votes to lose.
func TestWhoInvitesWhom(t *testing.T) { synctest.Test(t, testWhoInvitesWhom) }

func testWhoInvitesWhom(t *testing.T) {
	var sent atomic.Int32
	c := rig.NewCluster(t, 3, false, func(cfg *engine.Config) {
		cfg.Members, cfg.Join = maps.Clone(cfg.Members), cfg.Node == 4
		cfg.Members[cfg.Node] = fmt.Sprint("node-", cfg.Node)
		cfg.Transport = invitationCounter{cfg.Transport, &sent}
	})
	c.Propose("a")
	_, err := c.Open(4, true, nil)
	c.Must(err)
	c.Must(c.Change(paxos.Change{Add: wire.Member{Node: 4, Addr: "node-4"}, ReadReplica: true}))
	time.Sleep(time.Second)
	leader := rig.ID(c.Leader())
	follower := leader%3 + 1
	for _, x := range []struct {
		from, to wire.NodeID
		want     int32
	}{{leader, 4, 1}, {follower, 4, 0}, {leader, 9, 0}, {leader, follower, 0}} {
		rig.Parts(c.Nodes[x.from]).Admission.Invite(x.to, invitedDirectory)
		time.Sleep(time.Second)
		if got := sent.Swap(0); got != x.want {
			t.Errorf("%+v: %d invitations with node %d as the leader", x, got, leader)
		}
	}
}

// TestRemovedVoterStopsNoLeader checks that a sole voter survives the claim of a peer that has missed its own removal.
func TestRemovedVoterStopsNoLeader(t *testing.T) { synctest.Test(t, testRemovedVoterStopsNoLeader) }

func testRemovedVoterStopsNoLeader(t *testing.T) {
	c := rig.NewCluster(t, 2, false, nil)
	c.Propose("a")
	n := c.Leader()
	removed := 3 - rig.ID(n)
	c.Must(c.Change(paxos.Change{Remove: removed}))
	time.Sleep(time.Second)
	for _, peer := range []wire.NodeID{removed, 9} {
		rig.Parts(n).Admission.Outgrown(peer)
		if time.Sleep(time.Second); errors.Is(n.Err(), engine.ErrSecondCluster) != (peer == 9) {
			t.Errorf("after the claim of node %d: %v", peer, n.Err())
		}
	}
}

// TestCopyKnowsItsRecovery is like TestStartKnowsItsRecovery, for a copied directory. If the node were in no recovery,
// the directory would stop counting as a copy before it has its peers' votes.
func TestCopyKnowsItsRecovery(t *testing.T) {
	for _, mark := range []string{"", "a sector is gone"} {
		t.Run(mark, func(t *testing.T) {
			c := rig.NewCluster(t, 3, true, nil)
			c.Propose("a")
			cfg := c.Halt(1)
			if c.Close(); mark != "" {
				log, err := wal.Open(rig.Settings(&cfg).WAL())
				c.Must(err)
				c.Must(log.Replay(func(*wire.Record) error { return nil }))
				c.Must(errors.Join(log.MarkSuspect(mark), log.Close()))
			}
			c.Must(os.WriteFile(filepath.Join(cfg.Dir, rig.HomeFile), []byte(copiedHome), 0o600))
			cfg.Listener = testcluster.Listen(t)
			n, want := resume(c, cfg), admission.Intact
			if mark != "" {
				want = admission.VotesLost
			} else if rig.Parts(n).Admission.Registry().Copied() { // false on a file system without creation times
				want = admission.TornTail
			}
			if got := rig.Parts(n).Admission.State(); got != want {
				t.Errorf("state %v, want %v", got, want)
			}
		})
	}
}

// TestStartAfterRecoveryAsNewCluster checks that the new UUID in the log neither crashes a node that has no identity, nor
// hides that the log has lost writes.
func TestStartAfterRecoveryAsNewCluster(t *testing.T) {
	c := rig.NewCluster(t, 1, true, func(*engine.Config) {})
	c.Propose("a")
	c.Close()
	d, _ := c.Refounded(1)
	cfg := d.Halt(1)
	custom := cfg
	custom.Transport = transport.NewLoopback(1).Node(1)
	resume(d, custom)
	d.Stop(1)
	rig.Settings(&cfg).Directory().NoteLogLength(1 << 30)
	cfg.Listener = testcluster.Listen(t)
	if n, err := engine.Open(cfg); err == nil {
		t.Errorf("the node starts on an outdated log, and closes with %v", n.Close())
	}
}
