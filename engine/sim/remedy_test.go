package sim

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// grownWorld returns a cluster of three initial members and two that have joined, after the faults have ended.
func grownWorld(t *testing.T) *world {
	w := growableWorld(t, true)
	if m := w.oracles[0].newest(); len(m.Members) != 5 {
		t.Fatalf("the members are %v", m)
	}
	return w
}

// growableWorld is like grownWorld, but the two nodes join only if grows is set.
func growableWorld(t *testing.T, grows bool) *world {
	w := newWorld(Options{Seed: 1, Nodes: 3, Production: true, Knobs: func(k *Knobs) {
		k.unattended = true
		k.Changes = true
		k.grows = grows
		k.AnyOrder = false
		k.ReplicaFirst = false
		k.MissedJoin = false
		k.IDs = []wire.NodeID{1, 2, 3, 4, 5}
		k.Most = len(k.IDs)
		k.Groups = 1
	}})
	startCalmly(t, w)
	return w
}

// TestRejoinHasDeadline keeps a node with a corrupt log waiting for followers whose state machines lag. L5 must allow any
// number of restarts, and still report a node that never rejoins. No operator may help it.
func TestRejoinHasDeadline(t *testing.T) {
	for lag, want := range map[time.Duration]string{10 * time.Second: "", time.Hour: "L5"} {
		w := calmWorld(t)
		leader := w.proc(w.procs[0].reps[0].d.Status().Leader)
		followers := slices.DeleteFunc(slices.Clone(w.procs), func(p *proc) bool { return p == leader })
		p, slow := followers[0], followers[1]
		slow.hungUntil = w.now + int64(lag)
		if !w.runUntil(w.now+int64(5*time.Second), func() bool { return slow.reps[0].d.Status().Behind }) {
			t.Fatal("the follower does not lag")
		}
		w.clientsActive = false
		p.crash(false)
		at := p.provenRecords()[0]
		p.disk.mem.Corrupt(filepath.Join(p.disk.wal, filepath.Base(at.file)), func(b []byte) []byte {
			b[at.from] ^= 1
			return b
		})
		p.markDataLoss()
		p.restartLater()
		if got := w.violated(w.awaitRecovery); got != want {
			t.Errorf("a lag of %v violates %q, want %q", lag, got, want)
		}
		if helped := w.counts["refused logs told to rejoin"]; helped > 0 || p.restarts <= restartsMax {
			t.Errorf("with a lag of %v, the node restarts %d times and is helped %d times", lag, p.restarts, helped)
		}
	}
}

// TestEmptiedVoterMeetsForeignNode lets a node of another cluster be the first to answer an emptied voter. The voter may
// believe it only at the address that it joins through, and must then recover once its directory is emptied again.
func TestEmptiedVoterMeetsForeignNode(t *testing.T) {
	for id := wire.NodeID(1); id <= 3; id++ {
		w := grownWorld(t)
		p, member := w.proc(4), w.proc(id)
		w.nemesis.startForeignNode(member)
		p.wipeAndBootstrap()
		startAndMeet(p, member.copy)
		configured, _ := p.peers()
		_, want := configured[id]
		uuid := member.savedIdentity().UUID
		if misled := p.savedIdentity().UUID == member.copy.savedIdentity().UUID; misled != want {
			t.Errorf("believes a foreign node %d: %v", id, misled)
		}
		recovered := func() bool { return p.lossState.recovered != 0 && p.savedIdentity().UUID == uuid }
		if !w.runUntil(w.now+int64(10*time.Second), recovered) {
			t.Errorf("has not recovered after meeting a foreign node %d: %s", id, w.roles())
		}
	}
}

// TestVoterWithDataIsNeverMisled checks that the operator would not hide a voter that changes its cluster UUID.
func TestVoterWithDataIsNeverMisled(t *testing.T) {
	w := grownWorld(t)
	w.k.AnyOrder = true
	w.foreignUUIDs = map[uint64]wire.NodeID{w.proc(1).savedIdentity().UUID: 1}
	for _, p := range w.procs {
		p.markDataLoss()
		if p.joinedForeignCluster() {
			t.Errorf("node %d is excused", p.id)
		}
	}
}

// TestStuckDuringRemoval empties two of four voters while the removal of a third is chosen, but not in force. An operator
// who saw only three members would be told to replace them, which needs the quorum that is missing.
func TestStuckDuringRemoval(t *testing.T) {
	w := grownWorld(t)
	o := w.oracles[0]
	leader := w.leaderOf(o)
	others := slices.DeleteFunc(slices.Clone(w.procs), func(p *proc) bool { return p == leader })
	w.request(leader, o, paxos.Change{Remove: others[3].id})
	w.runUntil(w.now+int64(10*time.Second), func() bool { return !o.changing() })
	if m := o.listed(); len(m.Members) != 4 {
		t.Fatalf("after a complete removal, the operator sees %v", m)
	}
	w.request(leader, o, paxos.Change{Remove: others[2].id})
	pending := func() bool { return len(leader.reps[0].d.Memberships()) == 2 }
	w.runUntil(w.now+int64(10*time.Second), pending)
	others[0].wipe()
	others[1].wipe()
	w.runUntil(w.now+int64(3*time.Second), nil)
	if !pending() {
		t.Fatal("the removal is not pending")
	}
	if r := others[0].reps[0].remedy(); r.Has(remedy.Replace) || !r.Has(remedy.Refound) {
		t.Errorf("the advice is: %v", r)
	}
}

// TestMisledBeforeFirstVote empties a node that an open request may still make a voter, and lets a node of another cluster
// answer it first. It has lost no vote, but the operator must empty it again all the same.
func TestMisledBeforeFirstVote(t *testing.T) {
	w := growableWorld(t, false)
	o := w.oracles[0]
	p := w.addCalmly(true)
	w.net.calm = true
	o.requests = append(o.requests, &request{Change: paxos.Change{Promote: p.id}, ended: true, configs: len(o.configs)})
	member := w.procs[int(p.id)%w.k.Nodes] // p joins through it
	w.nemesis.startForeignNode(member)
	p.wipe()
	startAndMeet(p, member.copy)
	if p.savedIdentity().UUID != member.copy.savedIdentity().UUID {
		t.Fatal("the node was not misled")
	}
	chosen := o.prefix
	if !w.runUntil(w.now+int64(time.Minute), func() bool { return p.d != nil && p.reps[0].d.Status().Applied >= chosen }) {
		t.Errorf("the node has not caught up: %s %+v", w.roles(), p.reps[0].d.Status())
	}
}

// startAndMeet starts p, and lets it meet first before any other node.
func startAndMeet(p, first *proc) {
	w := p.w
	for _, q := range w.procs {
		w.net.cut[p.id-1][q.id-1] = q != p
	}
	p.start(false)
	w.net.connected(p, first)
	w.net.heal()
}

// changeCalmly asks the leader p of the only group for a membership change, and waits until it has ended.
func (w *world) changeCalmly(t *testing.T, p *proc, ch paxos.Change) {
	o := w.oracles[0]
	w.request(p, o, ch)
	if !w.runUntil(w.now+int64(10*time.Second), func() bool { return !o.changing() }) {
		t.Fatalf("%+v does not end: %s", ch, w.roles())
	}
}

// TestLostLogHidesNewVoters deletes the log of a node whose snapshot is from a time when the cluster had shrunk to that
// node. The cluster has grown again, so the advice must lead to a recovery, and not to a new cluster.
func TestLostLogHidesNewVoters(t *testing.T) {
	w := growableWorld(t, false)
	o := w.oracles[0]
	p := w.leaderOf(o)
	for _, q := range slices.Clone(w.procs) {
		if q != p {
			w.changeCalmly(t, p, paxos.Change{Remove: q.id})
		}
	}
	if !w.runUntil(w.now+int64(time.Minute), func() bool { return p.disk.known[0].snap > o.newest().From }) {
		t.Fatal("the node takes no snapshot")
	}
	w.clientsActive = false
	w.changeCalmly(t, p, paxos.Change{Add: w.newcomer(o.newest())})
	w.changeCalmly(t, p, paxos.Change{Add: w.newcomer(o.newest())})
	p.crash(false)
	p.empty(false)
	p.markDataLoss()
	p.fs = &diskFS{FS: p.disk.mem, d: p.disk, calm: true}
	if s := engine.Examine(p.config(false)); len(s.Members) != 1 || len(o.newest().Members) != 3 {
		t.Fatalf("the directory shows %v, and the members are %v", s.Members, o.newest())
	}
	p.restartLater()
	recovered := func() bool { return p.lossState.recovered != 0 }
	if got := w.violated(func() { w.runUntil(w.now+int64(time.Minute), recovered) }); got != "" || !recovered() {
		t.Errorf("the node has not recovered; violation %q: %s", got, w.roles())
	}
}
