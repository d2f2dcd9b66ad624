package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/wire"
)

// calmWorld runs three unattended nodes for a second without faults.
func calmWorld(t *testing.T) *world { return calmWorldWith(t, func(*Knobs) {}) }

func calmWorldWith(t *testing.T, adjust func(*Knobs)) *world {
	w := newWorld(Options{Seed: 1, Nodes: 3, Knobs: func(k *Knobs) {
		k.Mode, k.Learn, k.Quorums = paxos.ModeMulti, paxos.LearnOne, paxos.Quorums{}
		k.Standing, k.unattended = true, true
		k.Changes = false
		k.Fsync = always
		adjust(k)
	}})
	startCalmly(t, w)
	return w
}

// startCalmly runs a new world for a second without faults.
func startCalmly(t *testing.T, w *world) {
	t.Cleanup(w.close)
	w.net.calm = true
	w.start()
	w.nemesis.over = true
	w.runUntil(w.now+int64(time.Second), nil)
}

// TestOnlyUnseenRollbackIsExcused checks the simulator's record of who has seen what. If it found no witnesses, every
// missed rollback would pass as a fault that is not survived.
func TestOnlyUnseenRollbackIsExcused(t *testing.T) {
	for _, seen := range []bool{true, false} {
		w := calmWorld(t)
		p := w.procs[0]
		dir := p.snapshotVolume()
		if seen {
			p.crash(false)
			p.start(false)
		}
		w.runUntil(w.now+int64(time.Second), nil)
		p.crash(false)
		p.returnTo(dir)
		p.start(false)
		violation := w.violated(func() { p.reps[0].judgeRollback("votes") })
		if (violation == "S15") != seen || w.unpromised == seen {
			t.Errorf("peers have seen a later start: %v; violation: %v; excused: %v", seen, violation, w.unpromised)
		}
	}
}

// TestRevertedLeaderHasWitnesses reverts a leader to a snapshot from the same run, which no start count reveals. If its
// followers knew nothing of its votes, it would vote without them, and the simulator would excuse that.
func TestRevertedLeaderHasWitnesses(t *testing.T) {
	w := calmWorld(t)
	p := w.leaderOf(w.oracles[0])
	p.earlier = append(p.earlier, p.snapshotVolume())
	w.runUntil(w.now+int64(time.Second), nil)
	p.crash(false)
	p.returnTo(p.earlier[0])
	p.start(false)
	if n := len(p.reps[0].answers.witnesses); n != 2 {
		t.Fatalf("%d followers have seen a later vote of the leader, want 2", n)
	}
	if !w.runUntil(w.now+int64(5*time.Second), func() bool { return w.counts["damaged logs healed"] > 0 }) {
		t.Error("the leader has not recovered its votes")
	}
}

// TestDistantWitnessIsAwaited reverts a leader with the default timeouts, beside a near follower that has missed its votes.
// The two form a quorum long before the only witness has connected.
func TestDistantWitnessIsAwaited(t *testing.T) {
	for _, trip := range []time.Duration{40 * time.Millisecond, 150 * time.Millisecond, 300 * time.Millisecond} {
		w := calmWorldWith(t, func(k *Knobs) {
			k.Tick = 10 * time.Millisecond
			k.ElectionTicks = 30
			k.Lease = 0
		})
		w.runUntil(w.now+int64(time.Second), nil)
		p := w.leaderOf(w.oracles[0])
		near, far := w.procs[p.id%3], w.procs[(p.id+1)%3]
		near.crash(false)
		p.earlier = append(p.earlier, p.snapshotVolume())
		w.runUntil(w.now+int64(time.Second), nil)
		p.crash(false)
		w.runUntil(w.now+int64(time.Second), nil)
		p.returnTo(p.earlier[0])
		w.net.remote = map[wire.NodeID]time.Duration{far.id: trip}
		near.start(false)
		p.start(false)
		recovered := func() bool { return w.counts["damaged logs healed"] > 0 }
		if violation := w.violated(func() { w.runUntil(w.now+int64(10*time.Second), recovered) }); !recovered() {
			t.Errorf("with a round trip of %v, the leader has not recovered its votes; violation: %q", trip, violation)
		}
	}
}

// TestUnsyncedVotesHaveNoWitnesses checks that a leader with relaxed fsync names no votes. A reboot may lose them, and a
// witness would then make it wait for every member that is down.
func TestUnsyncedVotesHaveNoWitnesses(t *testing.T) {
	w := calmWorldWith(t, func(k *Knobs) { k.Fsync = wal.Policy{Mode: wal.Never} })
	p := w.leaderOf(w.oracles[0])
	p.earlier = append(p.earlier, p.snapshotVolume())
	w.runUntil(w.now+int64(time.Second), nil)
	for _, q := range w.procs {
		if slot := q.reps[0].votesSeen[p.id]; slot != 0 {
			t.Errorf("node %d has seen the leader's vote in slot %d", q.id, slot)
		}
	}
}

// TestRunAfterRollbackMakesNoWitness checks that a peer is no witness merely because it has seen the run on the earlier
// directory. That run's start count is on the directory, so the peer has nothing to report.
func TestRunAfterRollbackMakesNoWitness(t *testing.T) {
	w := calmWorld(t)
	p, q := w.procs[0], w.procs[1]
	dir := p.snapshotVolume()
	w.runUntil(w.now+int64(time.Second), nil)
	p.crash(false)
	p.returnTo(dir)
	p.start(false)
	for range sightingPolls {
		q.watch(p)
	}
	if !p.lossState.rolledBack || !q.sawStartAfter(p, dir.history) {
		t.Fatal("the peer has not seen a run after a rollback")
	}
	p.noteHandshake(q, true)
	if by := p.reps[0].answers.warnedBy; by != 0 {
		t.Errorf("node %d counts as a witness", by)
	}
}

// TestUnattendedNodeAsksSimulatedPeers checks that the engine's rule for a damaged log gets the peers' answers. Without
// them, no simulated node would ever set its log aside.
func TestUnattendedNodeAsksSimulatedPeers(t *testing.T) {
	for peersDown, want := range []string{"logs set aside unattended", "logs kept for a repair"} {
		w := calmWorld(t)
		var followers []*proc
		for _, p := range w.procs {
			if !p.leads() {
				followers = append(followers, p)
			}
		}
		for _, q := range followers[1:][:peersDown] {
			q.crash(false)
		}
		(&nemesis{w: w}).restartOnFlippedBit(followers[0])
		if !w.runUntil(w.now+int64(time.Second), func() bool { return w.counts[want] == 1 }) {
			t.Errorf("with %d peers down, this did not occur: %s", peersDown, want)
		}
	}
}

// TestExcusedFence checks when the simulator excuses a node that stops as a second cluster. A wider excuse would hide
// a fence that stops a member which could have recovered.
func TestExcusedFence(t *testing.T) {
	for _, wasAlone := range []bool{true, false} {
		w := growableWorld(t, false)
		o := w.oracles[0]
		p := w.leaderOf(o)
		others := slices.DeleteFunc(slices.Clone(w.procs), func(q *proc) bool { return q == p })
		if !wasAlone {
			others = others[:1]
		}
		for _, q := range others {
			w.changeCalmly(t, p, paxos.Change{Remove: q.id})
		}
		dir := p.snapshotVolume()
		w.changeCalmly(t, p, paxos.Change{Add: w.newcomer(o.newest())})
		p.crash(false)
		p.returnTo(dir)
		p.start(false)
		violation := w.violated(func() { p.failed(engine.ErrSecondCluster) })
		if (violation == "") != wasAlone || w.unpromised != wasAlone {
			t.Errorf("the copy is of a sole voter: %v; violation: %q; excused: %v", wasAlone, violation, w.unpromised)
		}
	}
}
