package paxos

import (
	"bytes"
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// This file holds the invariants that simCluster checks. Most are local to a node or a slot, so that a schedule fails as
// soon as a fault becomes possible, and not only if the remaining steps happen to make two nodes disagree.

type slotBallot struct {
	slot   wire.Slot
	ballot wire.Ballot
}

// slotHistory is everything that has happened in one slot, on any node.
type slotHistory struct {
	proposals []proposal
	value     []byte      // the value that a node has learned, or nil
	learnedAt wire.Ballot // the lowest ballot at which a node has held value as chosen
	delivered bool
}

// proposal is a value at a ballot. Only a fast ballot may have several in one slot.
type proposal struct {
	ballot  wire.Ballot
	value   []byte
	tag     uint64  // identifies the value at a fast ballot, and is 0 otherwise
	voters  nodeSet // the nodes that have voted, by ID
	durable nodeSet // the nodes whose vote has been durable at some time
}

func (c *simCluster) slot(s wire.Slot) *slotHistory {
	h := c.slots[s]
	if h == nil {
		h = &slotHistory{}
		c.slots[s] = h
	}
	return h
}

func (c *simCluster) isFast(b wire.Ballot) bool { return c.cfg.Mode == ModeFast && isFast(b) }

// tagAsSlot converts a value's tag so that it can be stored in the Chosen field of testNode.said.
func tagAsSlot(v wire.Batch) wire.Slot { return wire.Slot(v.Tag()) }

// proposalOf returns the proposal that an entry of testNode.said votes for, or nil if it is no vote.
func (c *simCluster) proposalOf(said *wire.Record) *proposal {
	if said.Kind != wire.KindAccept && said.Kind != wire.KindRecVote {
		return nil
	}
	all := c.slot(said.Slot).proposals
	return &all[slices.IndexFunc(all, func(p proposal) bool { return p.ballot == said.Ballot && p.tag == uint64(said.Chosen) })]
}

func (c *simCluster) durableVote(nd *testNode, said *wire.Record) {
	if p := c.proposalOf(said); p != nil {
		p.durable = p.durable.with(int(nd.id))
	}
}

// unvote forgets a vote that was lost in a crash. It was never acknowledged, so the node may vote differently.
func (c *simCluster) unvote(nd *testNode, said *wire.Record) {
	if p := c.proposalOf(said); p != nil {
		p.voters = p.voters.without(int(nd.id))
	}
}

// checkVote checks that all votes in a slot at one ballot are for the same value. A fast ballot may have several
// values, so there it checks that each node votes for only one.
func (c *simCluster) checkVote(nd *testNode, rec *wire.Record) {
	h, v := c.slot(rec.Slot), wire.TrustedValue(rec.Frame)
	cast, own := rec.Kind == wire.KindAccept, -1
	for i, p := range h.proposals {
		switch {
		case p.ballot != rec.Ballot:
		case bytes.Equal(p.value, v.Bytes()):
			own = i
		case !c.isFast(p.ballot) || cast && p.voters.has(int(nd.id)):
			c.t.Fatalf("ONE VALUE PER BALLOT: slot %d ballot %v: %x and %x", rec.Slot, p.ballot, p.value, v.Bytes())
		}
	}
	if own < 0 {
		own, h.proposals = len(h.proposals), append(h.proposals, proposal{ballot: rec.Ballot, value: bytes.Clone(v.Bytes())})
		if c.isFast(rec.Ballot) {
			h.proposals[own].tag = v.Tag()
		}
		c.checkProposals(rec.Slot)
	}
	if cast {
		h.proposals[own].voters = h.proposals[own].voters.with(int(nd.id))
	}
	for _, before := range nd.said {
		if before.Slot == rec.Slot && before.Ballot > rec.Ballot && before.Kind != wire.KindRecPromise {
			c.t.Fatalf("LEARNED BALLOT: node %d lowers the ballot of slot %d from %v to %v", nd.id, rec.Slot, before.Ballot,
				rec.Ballot)
		}
	}
}

// checkLearned is called when nd holds v as the chosen value of slot s, at ballot b. All nodes must learn the same value.
func (c *simCluster) checkLearned(nd *testNode, s wire.Slot, b wire.Ballot, v wire.Batch) {
	h := c.slot(s)
	if h.value == nil {
		h.value, h.learnedAt = bytes.Clone(v.Bytes()), b
	} else if !bytes.Equal(h.value, v.Bytes()) {
		c.t.Fatalf("AGREEMENT: slot %d: node %d learned %x, before it was %x", s, nd.id, v.Bytes(), h.value)
	}
	if own := nd.r.ballots.classic(nd.r.election.ballot); nd.r.election.role == Leader && b > own &&
		slices.ContainsFunc(h.proposals, func(p proposal) bool { return p.ballot == own }) {
		c.t.Fatalf("ANNOUNCEMENT: node %d leads at ballot %v, but has replaced its proposal for slot %d with that of %v",
			nd.id, own, s, b)
	}
	h.learnedAt = min(h.learnedAt, b)
	c.checkProposals(s)
}

// checkProposals checks the invariants I1 and I2 of the learner type, for every proposal that has lost slot s.
func (c *simCluster) checkProposals(s wire.Slot) {
	h := c.slot(s)
	for _, p := range h.proposals {
		switch {
		case h.value == nil || bytes.Equal(p.value, h.value):
		case c.prefixes[p.ballot] >= s:
			c.t.Fatalf("ANNOUNCEMENT: the leader of ballot %v holds slot %d as chosen, but has proposed another value there",
				p.ballot, s)
		case p.ballot > h.learnedAt || p.ballot == h.learnedAt && !c.isFast(p.ballot):
			c.t.Fatalf("LEARNED BALLOT: slot %d is held as chosen at ballot %v, but another value is proposed at %v", s,
				h.learnedAt, p.ballot)
		}
	}
}

// announced checks an announcement that nd has received, or that it could make as the leader.
func (c *simCluster) announced(nd *testNode, a announcement) {
	if a.upTo > c.maxSeen {
		c.t.Fatalf("ANNOUNCEMENT: node %d takes slot %d for chosen, but only slot %d is", nd.id, a.upTo, c.maxSeen)
	}
	for s := c.prefixes[a.ballot] + 1; s <= a.upTo; s++ {
		c.prefixes[a.ballot] = s
		c.checkProposals(s)
	}
}

// checkDelivered checks a slot that nd delivers. A quorum of the slot's configuration must have made their votes for the
// value durable, all at one ballot.
func (c *simCluster) checkDelivered(nd *testNode, ch *Chosen) {
	c.checkLearned(nd, ch.Slot, ch.Ballot, ch.Value)
	if ch.Checksum == 0 && c.random {
		c.t.Fatalf("CHECKSUM: node %d has none for slot %d", nd.id, ch.Slot)
	}
	h := c.slot(ch.Slot)
	if h.delivered {
		return
	}
	h.delivered = true
	m, members := c.decides(ch.Slot), nodeSet(0)
	for _, n := range m.Members {
		members = members.with(int(n.Node))
	}
	q := c.cfg.Quorums.of(len(m.Members))
	if !slices.ContainsFunc(h.proposals, func(p proposal) bool {
		need := q.Accept
		if c.isFast(p.ballot) {
			need = q.Fast
		}
		return (p.durable&members).size() >= need && bytes.Equal(p.value, h.value)
	}) {
		c.t.Fatalf("CONFIGURATION: node %d learned slot %d, but no quorum of the members that decide it (%v) has voted for that value",
			nd.id, ch.Slot, m)
	}
	if ch.Value.IsMembers() {
		c.changeChosen(ch.Slot, ch.Value.Membership())
	}
}

// checkRetained checks the slots before its snapshot that a starting node has kept.
func (c *simCluster) checkRetained(nd *testNode) {
	c.stats["retained logs"]++
	for s := nd.r.learner.trimmed + 1; s <= nd.snapshot.slot; s++ {
		ballot := nd.r.log.eviction.index.ballot(s)
		if e := nd.r.log.get(s); e != nil {
			ballot = e.ballot
		}
		for i, said := range slices.Backward(nd.said) {
			if said.Slot == s && said.Kind != wire.KindRecPromise && said.Kind != wire.KindRecTrim {
				f := wire.GetCopy(nd.disk[i])
				c.checkLearned(nd, s, ballot, wire.TrustedValue(f))
				f.Release()
				break
			}
		}
	}
}

// agrees checks that a node which has just learned a membership change uses the correct configuration.
func (c *simCluster) agrees(nd *testNode) {
	for _, m := range slices.Backward(c.configs) {
		if m.Slot <= nd.r.learner.chosen {
			if got := nd.r.members.newest(); got.Slot != m.Slot || got.From != m.From {
				c.t.Fatalf("CONFIGURATION: node %d uses configuration %v, want %v", nd.id, got.Membership, m)
			}
			return
		}
	}
}

// changeChosen applies a chosen membership change to the cluster's model, independently of the code under test. The
// change counts only if it is based on the newest configuration and that configuration decides its slot.
func (c *simCluster) changeChosen(s wire.Slot, next wire.Membership) {
	last := c.configs[len(c.configs)-1]
	if s < last.From || next.Base != last.Slot {
		c.stats["changes too late"]++
		return
	}
	next.Slot, next.From = s, s+wire.Slot(c.cfg.WithDefaults().Alpha)
	apart := map[wire.NodeID]bool{} // true for nodes whose presence, address or voting status differs
	for _, of := range [...][2]wire.Membership{{last, next}, {next, last}} {
		for _, x := range of[0].Members {
			apart[x.Node] = apart[x.Node] || !slices.Contains(of[1].Members, x)
		}
		for _, x := range of[0].ReadReplicas {
			apart[x.Node] = apart[x.Node] || !slices.Contains(of[1].ReadReplicas, x)
		}
	}
	changes := 0
	for id, differs := range apart {
		switch was, is := last.HasReadReplica(id), next.HasReadReplica(id); {
		case !differs:
			continue
		case !was && is:
			c.stats["read replicas"]++
		case was && next.Has(id):
			c.stats["promoted"]++
		case last.Has(id) && next.Has(id):
			c.stats["moves"]++
		}
		changes++
	}
	cancelsJoin := changes == 0 && next.Last > last.Last
	if changes != 1 && !cancelsJoin {
		c.t.Fatalf("ADJACENT: configuration %v follows %v", next, last)
	}
	c.configs = append(c.configs, next)
	c.stats["changes"]++
}

// forgetVotes is called when an auxiliary discards its votes up to slot s. It checks that every main node durably holds
// those slots.
func (c *simCluster) forgetVotes(nd *testNode, s wire.Slot) {
	nd.forgets = s
	for _, n := range c.nodes {
		for t := n.snapshot.slot + 1; t <= s && !n.auxiliary(c) && !c.rotted; t++ {
			if !n.hasDurable(t) {
				c.t.Fatalf("HELD: auxiliary node %d forgets its votes up to slot %d, node %d lacks slot %d", nd.id, s,
					n.id, t)
			}
		}
	}
}

// once checks that a proposal is chosen in one slot only. Tests propose every payload once.
func (c *simCluster) once(ch *Chosen) {
	if ch.Value.BlockCount() == 0 {
		return
	}
	p := payload(ch.Value)
	if was, ok := c.where[p]; ok && was != ch.Slot {
		c.t.Fatalf("ONCE: %s is chosen in slot %d and in slot %d", p, was, ch.Slot)
	}
	c.where[p] = ch.Slot
}

// claims checks that Chosen.Own is set exactly for the values that the node proposed.
func (c *simCluster) claims(nd *testNode, ch *Chosen) {
	if c.cfg.Mode == ModeMulti {
		return
	}
	p, ok := nd.proposed[ch.Slot]
	if ok != ch.Own || ok && (ch.Value.IsNoop() || p != payload(ch.Value)) {
		c.t.Fatalf("CLAIM: node %d proposed %q in slot %d; %s is chosen there, its own: %v", nd.id, p, ch.Slot,
			payload(ch.Value), ch.Own)
	}
	delete(nd.proposed, ch.Slot)
	if ok {
		c.stats["own"]++
	}
}

// checkMessage checks a message as it leaves nd. Above all, the promise or vote that it reports must be durable.
func (c *simCluster) checkMessage(nd *testNode, m *wire.Message) {
	switch m.Kind {
	case wire.KindLearn, wire.KindFetch, wire.KindHealRequest, wire.KindSeen, wire.KindHeld, wire.KindChosen,
		wire.KindFastChosen, wire.KindBack, wire.KindMembers, wire.KindPresent:
	default:
		if nd.recoveryReason != "" && nd.r.recovery.state.on() && !isBestEffort(m) {
			c.t.Fatalf("AMNESIA: node %d sends %v while it is recovering", nd.id, m.Kind)
		}
	}
	c.checkOwner(nd, m)
	switch m.Kind {
	case wire.KindPromise, wire.KindAccepted, wire.KindFastAccepted, wire.KindPrepare, wire.KindHealReply:
		if p := nd.durablePromise(m); p < m.Ballot && m.Trimmed < m.Slot &&
			(m.Kind != wire.KindAccepted && m.Kind != wire.KindFastAccepted || m.Slot > nd.told(c)) {
			c.t.Fatalf("DURABLE BEFORE VISIBLE: node %d sends %v of slot %d at ballot %v, its disk holds promise %v",
				nd.id, m.Kind, m.Slot, m.Ballot, p)
		}
	}
	if m.Kind == wire.KindAccepted || m.Kind == wire.KindFastAccepted {
		for s := m.Slot; s < m.Slot+wire.Slot(m.Count); s++ {
			if s > nd.told(c) && !nd.hasDurable(s) {
				c.t.Fatalf("DURABLE BEFORE VISIBLE: node %d says it accepted slot %d, its disk does not", nd.id, s)
			}
		}
	}
}

// owner is the run of a node's process that prepared a ballot.
type owner struct {
	start, incarnation uint64
	led                bool // it completed phase 1
}

// checkOwner checks that a node never prepares the same ballot in two process runs. The one exception is a ballot that
// the node has lost the record of, and never led at: no peer need have heard of it, so no recovery can reveal it.
func (c *simCluster) checkOwner(nd *testNode, m *wire.Message) {
	k := slotBallot{ballot: m.Ballot}
	if m.Scope == wire.ScopeSlot {
		k.slot = m.Slot
	}
	was, incarnation := c.owners[k], nd.r.recovery.incarnations.own()
	switch {
	case was != nil && m.Ballot.Node() == nd.id && (m.Kind == wire.KindAccept || m.Kind == wire.KindHeartbeat):
		was.led = true
	case m.Kind != wire.KindPrepare, was != nil && was.start == nd.starts:
	case was != nil && (was.led || was.incarnation>>32 == incarnation>>32):
		c.t.Fatalf("BALLOT REUSED: node %d prepares ballot %v in run %d, and already did in run %d", nd.id, m.Ballot,
			nd.starts, was.start)
	default:
		if was != nil {
			c.stats["ballots prepared again"]++
		}
		c.owners[k] = &owner{start: nd.starts, incarnation: incarnation}
	}
}

// durablePromise returns the highest ballot that the node has durably promised for m's slot. If m is a recovery reply,
// it returns the highest ballot promised for any slot.
func (nd *testNode) durablePromise(m *wire.Message) (b wire.Ballot) {
	nd.eachDurable(func(rec *wire.Record) {
		ofSlot := rec.Kind == wire.KindRecPromise && rec.Slot != 0 || rec.Kind == wire.KindAccept &&
			rec.Scope == wire.ScopeSlot
		if rec.Kind != wire.KindLearn && (!ofSlot || rec.Slot == m.Slot || m.Kind == wire.KindHealReply) {
			b = max(b, rec.Ballot)
		}
	})
	return b
}

func (nd *testNode) hasDurable(s wire.Slot) (found bool) {
	nd.eachDurable(func(rec *wire.Record) {
		found = found || rec.Slot == s && rec.Kind != wire.KindRecPromise && rec.Kind != wire.KindRecTrim
	})
	return found
}

func (nd *testNode) eachDurable(fn func(*wire.Record)) {
	for i := range nd.said[:nd.synced] {
		fn(&nd.said[i])
	}
}

// checkLeases checks that no node leads at a higher ballot while a leader's lease is valid, and that each grant lasts as
// long as the leader relies on it.
func (c *simCluster) checkLeases() {
	for _, a := range c.nodes {
		if a.r == nil || a.r.election.role != Leader || a.r.proposer.leading.leaseUntil() <= a.now(c) {
			continue
		}
		for _, b := range c.nodes {
			i := a.r.index(b.id)
			switch {
			case b.r == nil || i < 0:
			case b.r.election.role == Leader && b.r.election.ballot > a.r.election.ballot:
				c.t.Fatalf("LEASE: node %d leads at ballot %v, the lease of node %d at ballot %v is not over", b.id,
					b.r.election.ballot, a.id, a.r.election.ballot)
			case a.r.proposer.leading.followers[i].leased > a.now(c) && !b.r.lease.unknown &&
				!b.r.lease.grant.Blocks(b.now(c), changesMax+1):
				c.t.Fatalf("LEASE: node %d relies on a grant of node %d that is over", a.id, b.id)
			}
		}
	}
}
