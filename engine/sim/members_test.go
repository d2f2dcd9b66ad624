package sim

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestTwoChangesAtOnce checks that the oracle decides by itself which of two concurrent membership changes takes
// effect. An oracle that asked the engine would not notice if the engine applied both.
func TestTwoChangesAtOnce(t *testing.T) {
	w := newWorld(Options{Seed: 3, Nodes: 3, Knobs: withChanges})
	defer w.close()
	o := w.oracles[0]
	chosen := func(s wire.Slot, base wire.Slot, ids ...wire.NodeID) wire.Slot {
		m := wire.Membership{Base: base, Last: 3}
		for _, id := range ids {
			m.Members = append(m.Members, wire.Member{Node: id, Addr: initialAddr(id)})
		}
		f := wire.NewMembersAccept(&m)
		defer f.Release()
		value := f.Bytes()[wire.AcceptHeadroom:]
		o.slot(s).hash = hashBytes(value)
		o.changes[hashBytes(value)] = append([]byte(nil), value...)
		o.changeChosen(s)
		return o.newest().Slot
	}
	if s := chosen(5, 0, 1, 2); s != 5 {
		t.Errorf("the first change did not take effect: the newest configuration is from slot %d", s)
	}
	if s := chosen(6, 0, 2, 3); s != 5 {
		t.Errorf("a second change with the same base took effect: the newest configuration is from slot %d", s)
	}
	if s := chosen(7, 5, 1); s != 5 {
		t.Errorf("a change took effect before the previous one was in force: the newest configuration is from slot %d", s)
	}
	if s := chosen(o.newest().From, 5, 1); s == 5 {
		t.Error("a valid later change did not take effect")
	}
}

// TestNewMemberCrashesWithoutValues crashes a newly added node before any value reaches its disk. The members must not
// mistake its empty log for a lost one and reject the node forever.
func TestNewMemberCrashesWithoutValues(t *testing.T) {
	for _, promised := range []bool{false, true} { // whether the node's first promise is durable
		w := newWorld(Options{Seed: 1, Nodes: 3, Knobs: func(k *Knobs) {
			withChanges(k)
			k.Standing, k.Fsync, k.SnapshotBytes, k.Clients = true, always, 1<<20, 1
			k.Drop, k.Corrupt, k.Late, k.Sync, k.Limits.SyncBacklog = 0, 0, 0, 100*time.Microsecond, 1<<20
		}})
		defer w.close()
		w.start()
		w.nemesis.over = true
		second := func(until func() bool) { w.runUntil(w.now+int64(time.Second), until) }
		second(nil)
		q := w.addProc(4)
		q.start(true)
		for _, p := range w.procs {
			if p.leads() {
				if err := p.reps[0].d.ChangeMembers(paxos.Change{Add: wire.Member{Node: 4, Addr: initialAddr(4)}},
					func(error) {}); err != nil {
					t.Fatal(err)
				}
				p.poke()
			}
		}
		if promised {
			second(func() bool { return q.reps[0].d.Status().Voted })
		}
		q.stalledUntil = 1 << 62
		second(func() bool { return w.member(q) })
		if w.member(q) != promised {
			t.Fatalf("promise on its disk: %v, member: %v", promised, w.member(q))
		}
		if !promised {
			continue
		}
		q.kill()
		q.disk.mem.PowerLoss(memfs.LoseAll, 0)
		second(nil)
		q.start(false)
		if q.reps[0].d.Status().Voted {
			t.Fatal("a value reached the new node's disk, so the test proves nothing")
		}
		if second(nil); q.reps[0].d.Status().Chosen == 0 {
			t.Error("the members reject the new node")
		}
	}
}

// TestInvitationByNodeThatLeftAnotherGroup removes a node from group 2 while it is down, and then lets it add a node to
// group 1. If it waited for group 2 to confirm its members, the new node would never be invited.
func TestInvitationByNodeThatLeftAnotherGroup(t *testing.T) {
	w := newWorld(Options{Seed: 1, Nodes: 3, Knobs: func(k *Knobs) {
		withChanges(k)
		k.Groups, k.Standing, k.Fsync, k.SnapshotBytes, k.Clients = 2, true, always, 1<<20, 1
		k.Drop, k.Corrupt, k.Late, k.Sync, k.Think, k.ApplyLagMax = 0, 0, 0, 100*time.Microsecond, time.Second, 1024
	}})
	defer w.close()
	w.start()
	w.nemesis.over = true
	await := func(what string, until func() bool) {
		t.Helper()
		if !w.runUntil(w.now+int64(time.Minute), until) {
			t.Fatalf("%s: %s", what, w.roles())
		}
	}
	leader := func(g int) (p *proc) {
		await("no leader", func() bool {
			i := slices.IndexFunc(w.procs, func(p *proc) bool {
				return p.d != nil && p.reps[g].d.Status().Role == paxos.Leader
			})
			p = w.procs[max(i, 0)]
			return i >= 0
		})
		return p
	}
	change := func(p *proc, g int, ch paxos.Change) {
		t.Helper()
		pending := errors.New("pending")
		outcome := pending
		if err := p.reps[g].d.ChangeMembers(ch, func(err error) { outcome = err }); err != nil {
			t.Fatal(err)
		}
		p.poke()
		if await("the change did not end", func() bool { return outcome != pending }); outcome != nil {
			t.Fatalf("%+v: %v", ch, outcome)
		}
	}
	settle := func() { w.runUntil(w.now+int64(3*time.Second), nil) }
	settle()
	p := w.proc(w.preferred())
	p.kill()
	settle()
	change(leader(1), 1, paxos.Change{Remove: p.id})
	p.start(false)
	await("the node was not told of its removal", func() bool { return p.reps[1].d.Status().Removed })
	await("the preferred leader did not return", func() bool { return p.reps[0].d.Status().Role == paxos.Leader })
	settle()
	w.addProc(4).start(true)
	change(p, 0, paxos.Change{Add: wire.Member{Node: 4, Addr: initialAddr(4)}})
}

// TestWipeDuringJoin wipes a node that only some groups have added, and then injects the usual faults. The node must recover
// in all groups, without voting twice.
func TestWipeDuringJoin(t *testing.T) {
	testutil.Slow(t)
	const event = "recoveries in a group that has yet to add the node"
	total := Counts{}
	for seed := uint64(1); seed <= 12; seed++ {
		r := Run(Options{Seed: seed, Nodes: 3, Knobs: func(k *Knobs) {
			withChanges(k)
			k.Groups = 3
			k.Clients = max(k.Clients, k.Groups)
			k.Standing = true
			k.ReplicaFirst = false
			k.MissedJoin = true
		}})
		if r.Violation != nil {
			t.Fatal(r.Violation)
		}
		total.Add(r.Counts)
	}
	if total[event] == 0 {
		t.Errorf("this event never occurred: %q", event)
	}
}

// TestMoveDuringChange moves one of two voters to a copy of its directory, after it has voted for a membership change and
// before it learns the outcome. If it took the copy for an outdated one, it would have too few peers to recover.
func TestMoveDuringChange(t *testing.T) {
	w := calmWorldWith(t, func(k *Knobs) { k.Groups = 1 })
	o := w.oracles[0]
	leader := w.leaderOf(o)
	moved, third := w.procs[leader.id%3], w.procs[(leader.id+1)%3]
	w.request(leader, o, paxos.Change{Remove: third.id})
	w.runUntil(w.now+int64(5*time.Second), nil)
	before := o.newest().Slot
	w.request(leader, o, paxos.Change{Remove: leader.id})
	learned := func(p *proc) bool { return p.reps[0].d.Status().Members > before }
	if !w.runUntil(w.now+int64(time.Second), func() bool { return learned(leader) }) || learned(moved) {
		t.Fatal("the leader is not the only node that knows of the change")
	}
	moved.crash(false)
	moved.disk.isCopy = true
	moved.disk.moved = true
	moved.start(false)
	if !w.runUntil(w.now+int64(10*time.Second), moved.leads) {
		t.Errorf("the remaining voter does not lead: %+v", moved.reps[0].d.Status())
	}
}
