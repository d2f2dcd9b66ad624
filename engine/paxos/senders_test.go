package paxos

import (
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// withoutNode4 starts a cluster of four nodes, and has its leader, node 1, remove node 4.
func withoutNode4(t *testing.T) *simCluster {
	c := newTestCluster(t, 4, Config{Window: 2, Alpha: 2, Seed: 1})
	tr := &trace{c: c, quiet: true}
	tr.elect(t, c.node(1))
	tr.change(t, Change{Remove: 4})
	return c
}

// TestOutsidersHaveNoEffect sends the members every kind of message that could change their state, from a removed node,
// from a node whose addition was aborted and from an unknown node. Nothing may change or be recorded.
func TestOutsidersHaveNoEffect(t *testing.T) {
	c := withoutNode4(t)
	accept := testAccept("forged")
	wire.SealAccept(accept, testCluster, 1, 4, wire.NewBallot(9, 4), 1, 0)
	defer accept.Release()
	for _, nd := range c.nodes[:3] {
		r := nd.r
		r.members.contact(wire.Member{Node: 5}, true)
		r.Output()
		for from := wire.NodeID(4); from <= 6; from++ {
			b, next := wire.NewBallot(9, from), r.learner.chosen+1
			alone := wire.Membership{Slot: 900, From: 902, Last: 9, Members: []wire.Member{{Node: from}}}
			all := alone
			all.Members = []wire.Member{{Node: 1}, {Node: 2}, {Node: 3}, {Node: from}}
			lost := wire.AppendIncarnation(nil, wire.Incarnation{Node: nd.id, Number: 7 << 32})
			for _, m := range []wire.Message{
				{Kind: wire.KindMembers, Slot: 900, Members: wire.AppendMembership(nil, &alone)},
				{Kind: wire.KindMembers, Slot: 900, Members: wire.AppendMembership(nil, &all)},
				{Kind: wire.KindPrepare, Ballot: b, Slot: next},
				{Kind: wire.KindAccept, Ballot: b, Slot: next, Value: wire.TrustedValue(accept)},
				{Kind: wire.KindLearn, Ballot: b, Slot: next, Value: wire.TrustedValue(accept)},
				{Kind: wire.KindHeartbeat, Ballot: b, Slot: 900},
				{Kind: wire.KindReject, Ballot: r.acceptor.promised, Promised: b},
				{Kind: wire.KindSum, Slot: 1, Round: 1},
				{Kind: wire.KindBack, Incarnations: lost},
				{Kind: wire.KindHealRequest, Slot: 1, Incarnations: lost},
				{Kind: wire.KindFetch, Slot: 1, Until: 2},
			} {
				m.Group, m.From = 1, from
				m.Frame = m.Encode(testCluster)
				was := r.Status()
				r.Step(&m)
				m.Frame.Release()
				now, out := r.Status(), r.Output()
				if now.Ignored = was.Ignored; now != was || len(out.Records)+len(out.Events) > 0 {
					t.Fatalf("%v from node %d changes node %d: %+v, was %+v", m.Kind, from, nd.id, now, was)
				}
				for _, sent := range out.Messages {
					if mustDecode(sent.Frame).Kind != wire.KindMembers || from != 4 {
						t.Errorf("%v from node %d is answered: %s", m.Kind, from, describe(sent.Frame.Bytes()))
					}
					sent.Frame.Release()
				}
			}
		}
	}
}

// TestFoundedWithGaps checks that Config.Founded still recognizes the initial voters when node IDs have gaps. A wrong
// answer would keep a node from recovering its votes.
func TestFoundedWithGaps(t *testing.T) {
	nodes := func(ids ...wire.NodeID) (list []wire.Member) {
		for _, id := range ids {
			list = append(list, wire.Member{Node: id})
		}
		return list
	}
	c := Config{Nodes: []wire.NodeID{2, 5, 7}}
	for _, test := range []struct {
		m    wire.Membership
		want bool
	}{
		{wire.Membership{Last: 7, Members: nodes(2, 5, 7)}, true},
		{wire.Membership{Last: 90, Members: nodes(2, 5, 7), ReadReplicas: nodes(20, 90)}, true},
		{wire.Membership{Last: 90, Members: nodes(2, 5, 20), ReadReplicas: nodes(90)}, false},
		{wire.Membership{Last: 7, Members: nodes(2, 7)}, false},
	} {
		if got := c.Founded(&test.m); got != test.want {
			t.Errorf("%v: %v, want %v", test.m, got, test.want)
		}
	}
}

// TestEmptiedReplicaKeepsIncarnation promotes a read replica that has restarted on an empty directory, and so has
// forgotten the incarnation number from an earlier recovery. It must adopt that number again, or the members would
// ignore its votes as outdated.
func TestEmptiedReplicaKeepsIncarnation(t *testing.T) {
	c := newTestCluster(t, 3, Config{Window: 2, Alpha: 2, Seed: 1})
	tr := &trace{c: c, quiet: true}
	tr.elect(t, c.node(1))
	replica := c.join(0)
	tr.change(t, Change{Add: wire.Member{Node: 4}, ReadReplica: true})
	const earlier = 3 << 32
	leader := c.node(1).r
	leader.incarnations.set(leader.index(4), earlier)
	tr.change(t, Change{Promote: 4})
	if st := replica.r.Status(); st.Replica || st.Suspect != "" || st.Incarnation != earlier {
		t.Errorf("%+v", st)
	}
}

// change makes node 1 carry out a membership change. It runs the cluster for some ticks before and after the request.
func (tr *trace) change(t *testing.T, ch Change) {
	for tick := range 60 {
		if tick == 20 {
			if o, err := tr.c.change(tr.c.node(1), ch); o != Taken {
				t.Fatal(o, err)
			}
		}
		for _, nd := range tr.c.nodes {
			tr.c.tick(nd)
		}
		tr.settle()
	}
}

// TestCandidateIntroducesItself covers a candidate that finds a pending addition in phase 1, and so needs the joining
// node's promise. That node has restarted and knows only a member that is down. The candidate must send it the
// configuration, or its Prepare would be ignored.
func TestCandidateIntroducesItself(t *testing.T) {
	c := newTestCluster(t, 3, Config{Window: 2, Alpha: 2, Seed: 1})
	tr := &trace{c: c, quiet: true}
	tr.elect(t, c.node(1))
	c.crash(c.node(2), 0)
	c.join(2)
	for _, id := range []wire.NodeID{1, 3} {
		// Both nodes have voted for the addition, but do not know whether it was chosen.
		nd := c.node(id)
		next := wire.Membership{Last: 4, Members: []wire.Member{{Node: 1}, {Node: 2}, {Node: 3}, {Node: 4}}}
		f := wire.NewMembersAccept(&next)
		b := nd.r.acceptor.promised
		wire.SealAccept(f, testCluster, 1, 1, b, 2, 1)
		nd.r.Resign("the test says so")
		nd.r.log.put(nd.r.log.ensure(2), f, b)
		c.collect(nd)
	}
	for range 400 {
		for _, id := range []wire.NodeID{1, 3, 4} {
			c.tick(c.node(id))
		}
		tr.settle()
	}
	if st := c.node(4).r.Status(); st.Leader == 0 || st.Members == 0 {
		t.Errorf("%+v", st)
	}
}
