package status

import (
	"fmt"
	"maps"
	"slices"

	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/internal/units"
	"github.com/paxbench/paxbench/wire"
)

// divergenceFindings reports replicas whose state hashes differ at the same slot. If the same nodes disagree in several
// groups, one finding covers all of those groups.
func (s *Status) divergenceFindings() (all []Finding) {
	if s.seen == nil {
		return nil
	}
	type conflict struct {
		groups []wire.GroupID
		slot   wire.Slot // the slot at which the hashes differ in groups[0]
		sides  [][]wire.NodeID
	}
	conflicts := map[string]*conflict{}
	for i := range s.seen.states {
		slot, sides := s.seen.states[i].Conflict()
		if sides == nil {
			continue
		}
		key := fmt.Sprint(sides)
		if conflicts[key] == nil {
			conflicts[key] = &conflict{slot: slot, sides: sides}
		}
		conflicts[key].groups = append(conflicts[key].groups, wire.GroupID(i+1))
	}
	for _, key := range slices.Sorted(maps.Keys(conflicts)) {
		c := conflicts[key]

		f := Finding{What: fmt.Sprintf("%s inconsistent: the states have diverged. At slot %d, the state of %s",
			admin.GroupList(c.groups), c.slot, units.List(c.sides, " differs from the state of ", admin.NodeList)),
			Do: "all nodes must run the same deterministic state machine: fix that first. If only the wording of a " +
				"result has differed, call Group.ResetResultHash instead of discarding a state. "}
		voters := slices.DeleteFunc(slices.Clone(c.sides[0]), s.isReadReplica)
		if odd := slices.Concat(c.sides[1:]...); 2*len(voters) > s.stateHolders() {
			f.Node = odd[0]
			f.Do += s.minorityRemedy(odd[0], voters)
		} else {
			f.Do += s.noMajorityRemedy()
			s.unsettled = true // another node may still report its hash for this slot, and create a majority
		}
		all = append(all, f)
	}
	if why := s.noMajority(); why != "" && all == nil {
		return []Finding{{What: "the states have diverged", Do: why}}
	}
	return all
}

// noMajority returns a voter's reason for refusing requests because the replicas differ, or "" if no voter does.
func (s *Status) noMajority() string {
	for _, m := range s.Members {
		if m.report != nil && m.report.Diverged != "" {
			return m.report.Diverged
		}
	}
	return ""
}

// minorityRemedy returns the advice for node odd, whose state differs from that of the given majority.
func (s *Status) minorityRemedy(odd wire.NodeID, majority []wire.NodeID) string {
	discard := fmt.Sprintf("discard the state of node %d: %s", odd, s.discardRemedy(odd))
	couldSpread := func(m Member) bool { return m.Node != odd && !m.auxiliary && !slices.Contains(majority, m.Node) }
	if s.leaderSupplies() && slices.ContainsFunc(s.Members, couldSpread) {
		discard = fmt.Sprintf("let one of its nodes lead%s:\n%s\nThen %s", s.keepLeading(),
			s.transferCommand(fmt.Sprint(majority[0])), discard)
	}
	return "If the majority's state is the right one, " + discard
}

// noMajorityRemedy returns the advice for a divergence in which no state has a majority.
func (s *Status) noMajorityRemedy() string {
	const (
		decide  = "No majority agrees, so decide which node's state is right. "
		refound = "stop all nodes, and create a new cluster from that node's directory: paxbench refound --from DIR --to NEWDIR"
	)
	discard := s.remedy(remedy.Case{Cause: remedy.WrongData, Situation: s.situation(s.Leader)})
	sparesOne := len(s.Members) > s.needed()
	if !s.leaderSupplies() || !sparesOne || !discard.Has(remedy.StartEmpty) {
		return decide + "Then " + refound
	}
	return decide + fmt.Sprintf("Let that node lead each such group:\n%s\nThen take one node that differs from it: %s. Check again "+
		"before you take the next.\nOnly if an emptied node still differs from the right node, %s",
		s.transferCommand("NODE"), advice(discard), refound)
}

// leaderSupplies reports whether there is a leader from which an empty node gets its data.
func (s *Status) leaderSupplies() bool {
	m := s.member(s.Leader)
	return m != nil && m.Answers && m.Status.Mode == "multi"
}

// keepLeading returns the words that warn of leader balancing, which would undo a transfer.
func (s *Status) keepLeading() string {
	if s.Groups != nil {
		return " these groups, and make it the preferred leader (--prefer) until the repair is over"
	}
	return ", and prefer no other (--prefer) until the repair is over"
}

// stateHolders returns the number of members that run the state machine.
func (s *Status) stateHolders() (n int) {
	for _, m := range s.Members {
		if !m.auxiliary {
			n++
		}
	}
	return n
}

// uncomparedFindings returns a finding for each node whose state could not be compared with any other node's, unless
// one of the known findings already explains why. A state machine without a hash, or with a slow one, is not a problem,
// so those causes go to s.Unchecked instead.
func (s *Status) uncomparedFindings(known []Finding) (all []Finding) {
	nodes := slices.DeleteFunc(s.inspectedNodes(), func(m Member) bool { return m.auxiliary })
	if len(nodes) < 2 || s.Leader == 0 { // without a leader, no node can catch up
		return nil
	}
	groups := map[wire.NodeID][]wire.GroupID{}
	for i := range s.seen.states {
		for _, id := range s.seen.states[i].Uncompared() {
			groups[id] = append(groups[id], wire.GroupID(i+1))
		}
	}
	var noHash, slow []wire.NodeID
	for _, m := range nodes {
		hashless := slices.ContainsFunc(s.seen.states, func(c adminapi.Comparison) bool { return !c.Has(m.Node) })
		large := slices.ContainsFunc(m.report.Groups, func(g adminapi.Group) bool { return g.Large })
		switch {
		case concerns(known, m.Node), !hashless && groups[m.Node] == nil:
		case large:
			slow = append(slow, m.Node)
			s.unsettled = true
		case hashless:
			noHash = append(noHash, m.Node)
		default:
			all = append(all, Finding{m.Node, fmt.Sprintf("node %d has not reached the same slot as the others, so %s "+
				"not checked for divergence", m.Node, admin.GroupList(groups[m.Node])),
				"check again when it has caught up. If it does not, its disk, network or state machine is too slow"})
		}
	}
	if noHash != nil {
		s.Unchecked = append(s.Unchecked, "the state of "+admin.NodeList(noHash)+", because it reports no hash in some group: "+
			"without an engine.Hasher, the hash starts with the first command")
	}
	if slow != nil {
		s.Unchecked = append(s.Unchecked, "the state of "+admin.NodeList(slow)+", because it takes too long to hash: the "+
			"nodes finish the comparison by themselves, and stop serving if they differ")
	}
	return all
}
