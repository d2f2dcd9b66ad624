package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestOlderDirectories checks that a node that is restored from an old backup of its directory recovers its lost votes
// before it votes again.
func TestOlderDirectories(t *testing.T) {
	testutil.Slow(t)
	seeds := uint64(60)
	if !testutil.LongEnabled() {
		seeds = 10
	}
	rolledBack := 0
	for seed := range seeds {
		r := Run(Options{Seed: seed, Nodes: 3 + 2*int(seed%2), Knobs: func(k *Knobs) {
			k.Standing, k.Rollbacks = true, true
			k.Fsync, k.Changes, k.Most = always, false, k.Nodes
		}})
		if r.Violation != nil {
			t.Fatalf("seed %d: %v", seed, r.Violation)
		}
		rolledBack += int(r.Counts["directories rolled back"])
	}
	if rolledBack == 0 {
		t.Error("no directory was rolled back")
	}
	t.Logf("%d directories rolled back in %d schedules", rolledBack, seeds)
}

// TestRolledBackReadReplica checks that the operator starts a rolled-back read replica as a new node only if it cannot
// recover. Once it is added, and until the voters change, the simulator must require it to recover by itself.
func TestRolledBackReadReplica(t *testing.T) {
	for _, c := range []struct{ added, changed, asNew bool }{{true, false, false}, {true, true, true}, {false, false, true}} {
		w := leaseWorld(t)
		w.k.Standing = false // in production, only a remedy does that
		p := w.proc(4)
		for _, o := range w.oracles {
			if c.added {
				o.newest().ReadReplicas = []wire.Member{{Node: 4}}
			}
		}
		p.lossState, w.votersChanged = lossState{olderCopy: true, recovering: 1 << 1}, c.changed
		if w.retireUnrecoverable(); p.bootstraps != c.asNew {
			t.Errorf("%+v: started as a new node: %v", c, p.bootstraps)
		}
	}
}

// TestRolledBackReadReplicaKeepsItsLinks checks that the simulator leaves all links up at the end of a schedule while a
// rolled-back read replica has yet to recover. The engine promises recovery only if a majority of the voters replies.
func TestRolledBackReadReplicaKeepsItsLinks(t *testing.T) {
	for _, older := range []bool{false, true} {
		w := leaseWorld(t)
		w.proc(4).lossState.olderCopy = older
		if got := w.needsAllLinks(); got != older {
			t.Errorf("rolled back: %v, needs all links: %v", older, got)
		}
	}
}

// TestLostVoteCompletesNoQuorum checks, for every order of the voters, that the oracle does not count a lost vote
// together with the vote of a node that knew of the loss.
func TestLostVoteCompletesNoQuorum(t *testing.T) {
	for lost := range 4 {
		for knows := range 4 {
			r := round{casts: []cast{{by: 1}, {by: 2}, {by: 3}, {by: 4}}}
			r.casts[knows].knows = make(incarnationMap, 5)
			r.casts[knows].knows[lost+1] = 1
			if lost != knows && (r.complete(4) || !r.complete(3)) {
				t.Errorf("vote %d is lost, and voter %d knew: the votes count as four, or as fewer than three", lost, knows)
			}
		}
	}
}

// TestVoteRepeatedAfterRecoveryCounts checks that the oracle counts a lost vote again once the recovered node repeats it.
func TestVoteRepeatedAfterRecoveryCounts(t *testing.T) {
	var r round
	recovered := incarnationMap{2: 1}
	r.cast(2, nil)
	if r.cast(1, recovered); r.complete(2) {
		t.Fatal("the lost vote counts")
	}
	if r.cast(2, recovered); !r.complete(2) {
		t.Error("the repeated vote does not count")
	}
}

// findLostVotes starts a cluster, and shows the first group of one node that the node has lost votes. If identity is not
// set, the transport has no identity handshake.
func findLostVotes(groups int, identity bool) (*world, *proc) {
	w := newWorld(Options{Seed: 1, Nodes: 3, Knobs: func(k *Knobs) {
		k.Mode, k.Quorums, k.Groups, k.Standing = paxos.ModeMulti, paxos.Quorums{}, groups, identity
		k.Drop, k.Corrupt, k.Late, k.Changes, k.Rollbacks = 0, 0, 0, false, false
	}})
	w.start()
	w.nemesis.over = true
	w.runUntil(w.now+int64(2*time.Second), nil)
	p := w.procs[0]
	m := wire.Message{Kind: wire.KindBack, Group: 1, From: 2,
		Incarnations: wire.AppendIncarnation(nil, wire.Incarnation{Node: 1, Number: 1 << 32})}
	p.handler(2, m.Encode(clusterID))
	p.poke()
	return w, p
}

// TestOneGroupFindsLostVotes lets a group, and not the handshake, find that a node has lost votes. The other groups share
// its log, so they must recover too. Unless the node then raises its start count, a peer that was down would take it for
// an outdated copy once more.
func TestOneGroupFindsLostVotes(t *testing.T) {
	for _, identity := range []bool{true, false} {
		w, p := findLostVotes(3, identity)
		if !w.runUntil(w.now+int64(10*time.Second), func() bool { return w.counts["suspects healed"] == 3 }) {
			t.Errorf("identity %v: only %d groups have recovered", identity, w.counts["suspects healed"])
		}
		if identity && p.d.Tell(2, transport.Standing{}).Starts == 1 {
			t.Error("the start count is still 1")
		}
		w.close()
	}
}

// TestSlowGroupKeepsNodeRecovering lets one group recover before the other has heard of the loss. If the node counted as
// recovered then, a crash would let the second group vote on an outdated log.
func TestSlowGroupKeepsNodeRecovering(t *testing.T) {
	w, p := findLostVotes(2, true)
	defer w.close()
	p.pausedUntil = 1 << 62 // the test runs the first group and the disk itself
	for end := w.now + int64(10*time.Second); w.counts["suspects healed"] == 0; w.runUntil(w.now+int64(w.k.Tick), nil) {
		if w.now > end {
			t.Fatal("the first group has not recovered")
		}
		p.reps[0].turn(true)
		p.reps[0].d.Flush()
		for p.d.WriteDue() || p.d.SyncDue() {
			p.d.Write()
			p.d.Sync()
		}
	}
	if w.counts["suspects"] != 1 || p.d.Tell(2, transport.Standing{}).Flags&transport.Suspect == 0 {
		t.Errorf("%d groups have begun to recover, and the node does not say that it is recovering", w.counts["suspects"])
	}
}

// TestProofDuringRecoveryIsSaved damages an acknowledged vote, which the leader reports to a node that is recovering already.
// Unless the node saves that proof, its next start with AcceptTornTail votes without the lost vote.
func TestProofDuringRecoveryIsSaved(t *testing.T) {
	w := calmWorld(t)
	leader := w.leaderOf(w.oracles[0])
	followers := slices.DeleteFunc(slices.Clone(w.procs), func(p *proc) bool { return p == leader })
	p := followers[0]
	followers[1].pausedUntil = 1 << 62 // so that the next slot needs the vote of p
	last := leader.reps[0].d.Status().Last
	w.runUntil(w.now+int64(time.Second), func() bool { // in an idle log, the record of a confirmed hash would come last
		s := leader.reps[0].d.Status()
		return s.Last > last && s.Chosen == s.Last
	})
	w.clientsActive = false
	w.nemesis.damageLogTail(p)
	followers[1].crash(false)
	p.start(false)
	w.runUntil(w.now+int64(time.Second), nil)
	if !p.d.NeedsPeers() {
		t.Error("the node reports that AcceptTornTail would end its recovery")
	}
	leader.crash(false)
	p.crash(false)
	p.acceptTorn = true
	p.start(false)
	w.runUntil(w.now+int64(time.Second), nil)
	if p.reps[0].d.Status().Suspect == "" {
		t.Error("AcceptTornTail has ended the recovery")
	}
}

// TestRollbackToInvitation returns a voter to its directory from between its invitation and its first promise. The members
// refuse an empty voter, so it would never come back if it took the invitation for proof that it is new.
func TestRollbackToInvitation(t *testing.T) {
	w := calmWorldWith(t, withChanges)
	o := w.oracles[0]
	p := w.addProc(4)
	p.start(true)
	w.request(w.leaderOf(o), o, paxos.Change{Add: wire.Member{Node: p.id, Addr: p.addr}})
	invited := func() bool { return p.savedIdentity().Count > 1 } // an invitation raises the count
	if !w.runUntil(w.now+int64(5*time.Second), invited) || p.reps[0].d.Status().Promised != 0 {
		t.Fatal("the node is not between its invitation and its first promise")
	}
	dir := p.snapshotVolume()
	w.runUntil(w.now+int64(5*time.Second), nil)
	if !o.newest().Has(p.id) {
		t.Fatal("the node was not added")
	}
	p.crash(false)
	p.returnTo(dir)
	votes := func() bool { return p.lossState.recovered != 0 }
	if !w.runUntil(w.now+int64(10*time.Second), votes) {
		t.Errorf("the node has not recovered: %+v", p.reps[0].d.Status())
	}
}

// TestEmptiedDirectoryReturns empties a voter before the cluster's UUID is confirmed, and later reverts it to that empty
// directory. Its peers have restarted, so only their record of its first directory shows that it has lost votes.
func TestEmptiedDirectoryReturns(t *testing.T) {
	w := newWorld(Options{Seed: 1, Nodes: 3, Production: true, Knobs: func(k *Knobs) {
		k.unattended = true
		k.Changes = false
	}})
	t.Cleanup(w.close)
	w.net.calm = true
	w.start()
	w.nemesis.over = true
	p, peers := w.procs[0], w.procs[1:]
	await := func(what string, done func() bool) {
		if !w.runUntil(w.now+int64(10*time.Second), done) {
			t.Fatalf("waited in vain until %s: %s", what, w.roles())
		}
	}
	await("every node has the UUID", func() bool {
		return !slices.ContainsFunc(w.procs, func(q *proc) bool { return q.savedIdentity().UUID == 0 })
	})
	p.wipe()
	for _, q := range peers {
		w.net.cut[p.id-1][q.id-1] = true
	}
	p.start(false)
	emptied := p.snapshotVolume()
	w.net.heal()
	await("the node recovers", func() bool { return p.lossState.recovering != 0 })
	for _, q := range peers {
		w.net.disconnect(p.id, q.id)
		await("a peer admits the node", func() bool { return w.net.connected(q, p) && w.net.connected(p, q) })
		if q.savedIdentity().Confirmed || p.lossState.recovered != 0 {
			t.Fatal("the UUID is confirmed or the recovery has ended, so the test shows nothing")
		}
	}
	for _, q := range w.procs {
		q.crash(false)
		q.restartWithin(0)
	}
	p.returnTo(emptied)
	await("the node has recovered", func() bool { return p.lossState.recovered != 0 })
}

// TestWitnessOutlastsAbsentMember reverts a voter to the empty directory of its first start, while the third member has yet
// to start. The voter admits no peer until then, which takes longer than it would wait for its witness.
func TestWitnessOutlastsAbsentMember(t *testing.T) {
	w := newWorld(Options{Seed: 1, Nodes: 3, Production: true, Knobs: func(k *Knobs) {
		k.unattended = false
		k.Changes = false
	}})
	t.Cleanup(w.close)
	w.net.calm = true
	p, witness, late := w.procs[0], w.procs[1], w.procs[2]
	for _, q := range w.procs {
		for _, other := range w.procs {
			w.net.cut[q.id-1][other.id-1] = q != other
		}
	}
	w.start()
	w.nemesis.over = true
	empty := p.snapshotVolume()
	p.earlier = append(p.earlier, empty) // so that the simulator records the witnesses
	late.crash(false)
	late.runID++ // cancel any pending restart
	w.net.heal()
	w.runUntil(w.now+int64(5*time.Second), nil)
	if witness.reps[0].applied == 0 {
		t.Fatalf("two nodes have chosen nothing: %s", w.roles())
	}
	p.crash(false)
	p.returnTo(empty)
	w.runUntil(w.now+int64(10*time.Second), nil)
	late.start(false)
	recovers := func() bool { return p.lossState.recovering != 0 }
	violation := w.violated(func() { w.runUntil(w.now+int64(10*time.Second), recovers) })
	if violation != "" || !recovers() {
		t.Errorf("the node does not recover; violation %q: %s", violation, w.roles())
	}
}
