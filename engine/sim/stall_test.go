package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/inspect"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/wire"
)

// TestRecoveryRequestsWithStalledDisk sends many recovery requests to a node whose disk is stalled. Each reply carries
// all of the node's votes and has to wait for the disk, so the node would run out of memory if it queued one reply per
// request.
func TestRecoveryRequestsWithStalledDisk(t *testing.T) {
	w := newWorld(Options{Seed: 1, Nodes: 3, Knobs: func(k *Knobs) {
		k.Mode, k.Learn, k.Quorums, k.Groups, k.Clients, k.Fsync = paxos.ModeMulti, paxos.LearnOne, paxos.Quorums{}, 1,
			1, always
		k.Limits.SyncBacklog, k.Drop, k.Corrupt, k.Late, k.Think = 1<<10, 0, 0, 0, time.Millisecond
	}})
	defer w.close()
	w.start()
	w.nemesis.over = true
	w.runUntil(w.now+int64(2*time.Second), nil)
	var p *proc
	for _, p = range w.procs {
		if p.d != nil && !p.leads() {
			break
		}
	}
	p.stalledUntil = 1 << 62
	w.runUntil(w.now+int64(200*time.Millisecond), nil) // let votes queue up behind the stalled disk
	r := p.reps[0]
	from := wire.NodeID(int(p.id)%3 + 1)
	waiting := func(asked int) int64 {
		for i := range asked {
			m := wire.Message{Kind: wire.KindHealRequest, Group: 1, From: from, Slot: r.d.Status().Trimmed + 1,
				Incarnations: wire.AppendIncarnation(nil, wire.Incarnation{Node: from, Number: 1<<32 | uint64(i+1)})}
			p.handler(from, m.Encode(clusterID))
			r.d.Turn(false)
		}
		return used(t, r.d.Usage(), "waiting for the disk, bytes")
	}
	few := waiting(20)
	if many := waiting(2000); few == 0 || many > few+1<<10 {
		t.Errorf("%d bytes wait for the disk after 20 requests, %d after 2000 more", few, many)
	}
}

// TestPeerDeathsWhilePaused checks that a paused node's mailbox stays bounded when the same peer is reported dead many
// times.
func TestPeerDeathsWhilePaused(t *testing.T) {
	w := newWorld(Options{Seed: 1, Nodes: 3, Knobs: func(k *Knobs) { k.Groups, k.Limits.PeerItems = 1, 256 }})
	defer w.close()
	w.start()
	for range 1000 {
		w.procs[0].d.Gone(2)
	}
	w.procs[0].reps[0].checkBounds()
}

func used(t *testing.T, usage []inspect.Usage, name string) int64 {
	for i := range usage {
		if usage[i].Name == name {
			return usage[i].Used
		}
	}
	t.Fatalf("no usage entry is named %q", name)
	return 0
}

// TestStalledDiskStaysWithinBudget stalls a follower's disk while the others go on. Neither its number of groups nor
// catching up one slot at a time may let it queue more than its budget, and it must catch up quickly once the disk resumes.
func TestStalledDiskStaysWithinBudget(t *testing.T) {
	const memory = 512 << 10
	w := newWorld(Options{Seed: 1, Nodes: 3, Knobs: func(k *Knobs) {
		k.Mode, k.Learn, k.Quorums, k.Fsync = paxos.ModeMulti, paxos.LearnOne, paxos.Quorums{}, always
		k.Groups, k.Clients, k.Value, k.BatchBytes, k.Compress = 3, 3, 1000, 1, false
		k.Drop, k.Corrupt, k.Late, k.Think = 0, 0, 0, time.Millisecond
		k.SnapshotBytes, k.RetainBytes = 8<<20, 8<<20
		k.Limits = engine.Limits{Memory: memory, Sessions: 1 << 14}
	}})
	defer w.close()
	w.start()
	w.nemesis.over = true
	w.runUntil(w.now+int64(time.Second), nil)
	p := w.procs[2]
	p.stalledUntil = w.now + int64(6*time.Second)
	w.runUntil(p.stalledUntil-1, nil)
	limit := budget.New(memory, w.k.Groups).Sync.Limit()
	if n := used(t, p.d.Usage(), "sync"); n < memory/32 || n > limit+3*w.k.Limits.Frame {
		t.Errorf("%d bytes wait for the disk, whose part of the budget is %d", n, limit)
	}
	goal := w.procs[0].reps[0].applied
	if p.reps[0].applied >= goal {
		t.Fatalf("the stalled node has kept up to slot %d", goal)
	}
	w.runUntil(w.now+int64(4*time.Second), func() bool { return p.reps[0].applied >= goal })
	if p.reps[0].applied < goal {
		t.Errorf("the node has reached slot %d of %d", p.reps[0].applied, goal)
	}
}

// The others keep choosing slots while a node's disk is stalled, so each value that arrives is the node's next one. It may
// take that one beyond the limit of its backlog, but not one after the other (S17).
func TestNextSlotsDoNotPileUpBehindAStalledDisk(t *testing.T) {
	const backlog = 16 << 10
	for _, mode := range []paxos.Mode{paxos.ModeMulti, paxos.ModeFast} {
		w := newWorld(Options{Seed: 1, Nodes: 5, Knobs: func(k *Knobs) {
			k.Mode, k.Learn, k.Quorums, k.Fsync = mode, paxos.LearnOne, paxos.Quorums{}, always
			k.Groups, k.Clients, k.Value, k.BatchBytes, k.Compress = 1, 3, 1000, 1, false
			k.Drop, k.Corrupt, k.Late, k.Think = 0, 0, 0, time.Millisecond
			k.SnapshotBytes, k.RetainBytes = 8<<20, 8<<20
			k.Limits = engine.Limits{SyncBacklog: backlog, Sessions: 1 << 14}
		}})
		w.start()
		w.nemesis.over = true
		w.runUntil(w.now+int64(time.Second), nil)
		p := w.procs[2]
		p.stalledUntil = w.now + int64(3*time.Second)
		w.runUntil(p.stalledUntil-1, nil)
		if n := used(t, p.reps[0].d.Usage(), "waiting for the disk, bytes"); n < backlog || n > 2*backlog {
			t.Errorf("mode %v: %d bytes wait for the disk", mode, n)
		}
		w.close()
	}
}

// TestIdleLeaderNoticesHungRead hangs the disk of an idle leader just before a peer needs old slots from it. No write
// reveals the hang, so the leader must find it by itself, or the peer never catches up.
func TestIdleLeaderNoticesHungRead(t *testing.T) {
	w := newWorld(Options{Seed: 1, Nodes: 3, Knobs: func(k *Knobs) {
		k.Mode, k.Learn, k.Quorums, k.Fsync = paxos.ModeMulti, paxos.LearnOne, paxos.Quorums{}, always
		k.Drop, k.Corrupt, k.Late = 0, 0, 0
		k.SnapshotBytes, k.RetainBytes = 8<<20, 8<<20
		k.Groups = 1
		k.Limits.TailBytes = 1
	}})
	defer w.close()
	w.start()
	w.nemesis.over = true
	w.runUntil(w.now+int64(2*time.Second), nil)
	w.clientsActive = false
	w.runUntil(w.now+int64(5*time.Second), nil)
	leader := w.procs[slices.IndexFunc(w.procs, (*proc).leads)]
	peer := w.procs[slices.IndexFunc(w.procs, func(p *proc) bool { return p != leader })]
	leader.stalledUntil = 1 << 62
	replaced := func() bool { return !leader.leads() }
	if w.runUntil(w.now+int64(5*time.Second), replaced) {
		t.Fatal("the leader was not idle")
	}
	m := wire.Message{Kind: wire.KindFetch, Group: 1, From: peer.id, Slot: 1, Until: 2}
	leader.handler(peer.id, m.Encode(clusterID))
	leader.poke()
	if !w.runUntil(w.now+int64(5*time.Second), replaced) {
		t.Error("the leader stays, although it cannot read its log")
	}
}
