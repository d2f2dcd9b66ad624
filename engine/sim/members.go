package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// This file simulates membership changes (Knobs.Changes). The oracle derives its own list of configurations from the
// chosen values, and counts each slot's votes under the configuration that governs the slot.

// initialMembers returns the cluster's first configuration.
func (w *world) initialMembers() wire.Membership {
	m := wire.Membership{From: 1}
	for _, id := range w.k.IDs[:w.k.Nodes] {
		m.Members, m.Last = append(m.Members, wire.Member{Node: id, Addr: initialAddr(id)}), id
	}
	return m
}

// initialAddr returns the address at which a node first runs.
func initialAddr(id wire.NodeID) string { return initialAddrs[id] }

// initialAddrs holds each node's initial address, indexed by node ID. It is precomputed because every sent frame needs
// an address.
var initialAddrs = func() (addrs [wire.NodesMax]string) {
	for id := range addrs {
		addrs[id] = fmt.Sprintf("node-%d", id)
	}
	return addrs
}()

// peers returns the addresses that the node is configured with, and whether it joins an existing cluster. An initial
// member knows all initial members, and a joining node knows one of them, or none (see introduce).
func (p *proc) peers() (members map[wire.NodeID]string, join bool) {
	members = map[wire.NodeID]string{}
	join = p.joined()
	for i, id := range p.w.k.IDs[:p.w.k.Nodes] {
		if !join || !p.w.k.AnyOrder && i == int(p.id)%p.w.k.Nodes {
			members[id] = initialAddr(id)
		}
	}
	members[p.id] = p.addr
	return members, join
}

// introduce stands in for Config.JoinVia. It keeps telling a joining node who the voters are, until it knows them.
func (p *proc) introduce() {
	if p.d == nil {
		return
	}
	again := false
	for _, r := range p.reps {
		if h := r.d.Memberships(); len(h[len(h)-1].Members) == 0 {
			if p.findsOwnCluster() {
				r.d.Introduce(r.o.newest().Members)
			}
			again = true
		}
	}
	if again {
		p.after(200*time.Millisecond, p.introduce)
		p.poke()
	}
}

// Reach records the addresses at which this process dials a peer. The engine calls it when a peer's address changes.
func (t *port) Reach(id wire.NodeID, addrs ...string) {
	if t.calls == nil {
		t.calls = map[wire.NodeID][]string{}
	}
	t.calls[id] = slices.Clone(addrs)
}

// dials reports whether addr is one of the addresses at which this process dials the given node.
func (t *port) dials(to wire.NodeID, addr string) bool {
	if addrs := t.calls[to]; addrs != nil {
		return slices.Contains(addrs, addr)
	}
	return addr == initialAddr(to)
}

// reaches reports whether this process dials the given node at that node's current address.
func (t *port) reaches(to wire.NodeID) bool {
	q := t.p.w.proc(to)
	return t.p.w.allReachable || q == nil || t.dials(to, q.addr)
}

// decides returns the membership configuration whose nodes vote on slot s. If earlier slots are still undecided, it
// uses the newest configuration chosen so far.
func (o *oracle) decides(s wire.Slot) *wire.Membership {
	i := len(o.configs) - 1
	for o.configs[i].From > s {
		i--
	}
	return &o.configs[i]
}

func (o *oracle) newest() *wire.Membership { return &o.configs[len(o.configs)-1] }

// sizes returns the quorum sizes of a configuration.
func (o *oracle) sizes(m *wire.Membership) (prepare, accept int) {
	k := Knobs{Nodes: len(m.Members), Quorums: o.w.k.Quorums}
	return k.quorums()
}

// member reports whether p is a voter or a read replica in the newest configuration of any group.
func (w *world) member(p *proc) bool {
	return slices.ContainsFunc(w.oracles, func(o *oracle) bool { return belongs(o.newest(), p.id) })
}

func belongs(m *wire.Membership, id wire.NodeID) bool { return m.Has(id) || m.HasReadReplica(id) }

// changeChosen is called once all slots up to s are chosen. If slot s holds a membership change, changeChosen decides
// whether the change takes effect, without consulting the engine. A change takes effect only if it was derived from the
// newest configuration, and that configuration is already in force at slot s. So of two concurrent changes, only the
// first takes effect.
func (o *oracle) changeChosen(s wire.Slot) {
	v, ok := o.changes[o.slots[s].hash]
	if !ok {
		return
	}
	change, last := membershipIn(v), o.newest()
	next := &change
	if o.decides(s) != last || next.Base != last.Slot {
		o.w.counts["changes that came too late"]++
		return
	}
	next.Slot, next.From = s, s+wire.Slot(o.w.k.Alpha)
	// S13: a change may add, remove, promote or move only one node, and the old and new quorums must intersect.
	apart, was := 0, last.All()
	for _, x := range was {
		if !belongs(next, x.Node) {
			apart++
		}
	}
	for _, x := range next.All() {
		i := slices.IndexFunc(was, func(y wire.Member) bool { return x.Node == y.Node })
		switch {
		case i < 0 && o.hasHad(x.Node):
			o.w.fail("S13", 0, s, "node %d becomes a member again: %v follows %v", x.Node, next, last)
		case last.Has(x.Node) && next.HasReadReplica(x.Node):
			o.w.fail("S13", 0, s, "node %d has lost its vote: %v follows %v", x.Node, next, last)
		case i < 0, last.HasReadReplica(x.Node) && next.Has(x.Node),
			last.Slot != 0 && was[i].Addr != x.Addr:
			// Addresses are not compared for the initial configuration (Slot 0), because each node takes the initial
			// addresses from its own settings.
			apart++
		}
	}
	o.checkUsedIDs(last, next)
	o.checkOrder(next)
	p1, a1 := o.sizes(last)
	p2, a2 := o.sizes(next)
	if all := max(len(last.Members), len(next.Members)); apart > 1 || next.Last < last.Last || p1+a2 <= all ||
		p2+a1 <= all {
		o.w.fail("S13", 0, s, "configuration %v cannot safely follow %v", next, last)
	}
	o.promoted = o.promoted || slices.ContainsFunc(last.ReadReplicas, func(x wire.Member) bool { return next.Has(x.Node) })
	for _, p := range o.w.procs {
		if belongs(next, p.id) && !o.w.member(p) {
			p.reachedWhenAdded = o.w.reached
		}
	}
	o.configs = append(o.configs, *next)
	o.w.note(0, o.g, "members chosen", uint64(s), uint64(next.From), uint64(len(next.Members)))
	o.w.counts["members chosen"]++
}

// checkOrder checks that configuration next gives no node a role that it has never had in group 1. A leader that has left
// group 1 cannot know, so the check ends once group 1 has removed a voter of this group.
func (o *oracle) checkOrder(next *wire.Membership) {
	first := o.w.oracles[0]
	left := func(p *proc) bool { return first.hasHad(p.id) && !belongs(first.newest(), p.id) && o.hasVoter(p.id) }
	if o == first || slices.ContainsFunc(o.w.procs, left) {
		return
	}
	for _, x := range next.All() {
		if !first.hasHad(x.Node) || next.Has(x.Node) && !first.hasVoter(x.Node) {
			o.w.fail("S13", 0, next.Slot, "group %d gives node %d a role before group 1 does: %v", o.g, x.Node, next)
		}
	}
}

// hasHad reports whether the node is or was a voter or a read replica of the group.
func (o *oracle) hasHad(id wire.NodeID) bool {
	return slices.ContainsFunc(o.configs, func(m wire.Membership) bool { return belongs(&m, id) })
}

// checkUsedIDs checks that configuration next, which follows last, offers no ID again (S13). It must also
// keep offering all others (L8).
func (o *oracle) checkUsedIDs(last, next *wire.Membership) {
	for _, id := range o.w.k.IDs {
		switch had := o.hasHad(id); {
		case (had || last.Removes(id) && slices.Contains(o.cancelled, id)) && !next.Used(id):
			o.w.fail("S13", 0, next.Slot, "node %d could become a member again: %v follows %v", id, next, last)
		case !had && next.Removes(id) && slices.Contains(o.cancelled, id):
			if !last.Used(id) {
				o.w.counts["joiners cancelled"]++
			}
		case !had && next.Removes(id):
			o.w.fail("L8", 0, next.Slot, "node %d can never join: %v follows %v", id, next, last)
		case !had && belongs(next, id) && id < last.Last:
			o.w.counts["nodes added below the highest id"]++
		}
	}
}

// membershipIn decodes a value that is a membership change.
func membershipIn(value []byte) wire.Membership {
	b, err := wire.ParseBatch(value)
	must(err)
	return b.Membership()
}

// checkMembership checks that a replica that has just learned a membership change has the same configuration as the
// oracle (S13).
func (o *oracle) checkMembership(p *proc, r *replica) {
	h, chosen := r.d.Memberships(), r.d.Status().Chosen
	last, want := &h[len(h)-1], &o.configs[0]
	for i := range o.configs {
		if c := &o.configs[i]; c.Slot <= chosen {
			want = c
		}
	}
	if last.Slot != want.Slot || last.From != want.From || last.Slot != 0 &&
		(!slices.Equal(last.Members, want.Members) || !slices.Equal(last.ReadReplicas, want.ReadReplicas) ||
			!slices.Equal(last.Unused, want.Unused)) {
		o.w.fail("S13", p.id, chosen, "uses configuration %v, expected %v", last, want)
	}
}

// within returns a copy of r that holds only the votes of m's members.
func (r *round) within(m *wire.Membership) round {
	in := round{ballot: r.ballot, hash: r.hash}
	for _, c := range r.casts {
		if m.Has(c.by) {
			in.casts = append(in.casts, c)
		}
	}
	return in
}

// changeEnded receives the result of a membership change from p, the leader that was asked to make it.
func (o *oracle) changeEnded(p *proc, ch paxos.Change, err error) {
	w := o.w
	w.changeErr = err
	switch {
	case err == nil:
		w.injected("changes of members")
		if ch.Move.Node != 0 {
			w.injected("members that moved")
		}
		if ch.ReadReplica {
			w.counts["read replicas added"]++
		}
		if ch.Promote != 0 {
			w.counts["read replicas promoted"]++
		}
		if ch.Remove == p.id {
			w.counts["leaders that removed themselves"]++
		}
		for i := range o.configs {
			c := &o.configs[i]
			if c.From <= o.prefix+1 && (ch.ReadReplica && c.HasReadReplica(ch.Add.Node) ||
				!ch.ReadReplica && c.Has(ch.Add.Node) || c.Has(ch.Promote) ||
				ch.Remove != 0 && !belongs(c, ch.Remove) && c.Used(ch.Remove) || slices.Contains(c.All(), ch.Move)) {
				o.completed = max(o.completed, i)
				return
			}
		}
		w.fail("S13", p.id, o.prefix, "reports change %+v as done, but no configuration in force includes it", ch)
	case errors.Is(err, engine.ErrMembers), errors.Is(err, engine.ErrBusy), errors.Is(err, engine.ErrNotLeader),
		errors.Is(err, engine.ErrClosed):
		w.counts["changes refused or given up"]++
	case errors.Is(err, engine.ErrUnknown):
		w.counts["changes with an unknown end"]++
	default:
		w.fail("L8", p.id, 0, "change %+v ended with %v", ch, err)
	}
}

// changing reports whether a membership change is in progress in any group.
func (w *world) changing() bool { return slices.ContainsFunc(w.oracles, (*oracle).changing) }

// checkChangesEnd checks that every pending membership change completes or is abandoned (L8).
func (w *world) checkChangesEnd() {
	if !w.runUntil(w.now+int64(time.Minute), func() bool { return !w.changing() }) {
		w.fail("L8", 0, w.oracles[0].prefix,
			"a membership change is still pending a minute after the faults stopped: %s", w.roles())
	}
}

// checkChangeSucceeds checks that a membership change succeeds once the faults have ended (L8).
func (w *world) checkChangeSucceeds() {
	if !w.k.Changes {
		return
	}
	// Usually run without load, because simulating load until a change times out is slow. With the smallest backlog, a
	// joining node logs only a few values in each sync, and the engine rightly asks for less load.
	w.clientsActive = w.chance(4) && w.linksOutrunClients() && w.k.Limits.SyncBacklog > 1<<10
	defer func() { w.clientsActive = true }()
	made := w.counts["changes of members"]
	o, asked := pick(w.rng, w.oracles...), int64(0)
	done := func() bool {
		if w.counts["changes of members"] > made {
			return true
		}
		if w.now >= asked && !w.changing() {
			asked = w.now + int64(w.k.Tick)
			w.change(o)
		}
		return false
	}
	if !w.runUntil(w.now+int64(time.Minute), done) {
		w.fail("L8", 0, w.oracles[0].prefix,
			"no membership change succeeded in a minute without faults; the last failed with %v: %s", w.changeErr,
			w.roles())
	}
	w.checkChangesEnd() // the loop may have requested one more change
}

// checkAddresses checks that all members eventually dial each other at the addresses in the newest configuration (L8).
func (w *world) checkAddresses() {
	if !w.k.Changes {
		return
	}
	for _, o := range w.oracles {
		w.checkAddressesOf(o.newest())
	}
}

func (w *world) checkAddressesOf(m *wire.Membership) {
	known := func() bool {
		for _, x := range m.All() {
			for _, y := range m.All() {
				if p := w.proc(x.Node); x != y && !p.lost && (p.d == nil || !p.port.dials(y.Node, y.Addr)) {
					return false
				}
			}
		}
		return true
	}
	if !w.runUntil(w.now+int64(10*time.Second), known) {
		w.fail("L8", 0, w.oracles[0].prefix, "some members dial addresses that differ from the configuration: %v", m)
	}
}
