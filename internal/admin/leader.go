package admin

import (
	"slices"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
)

// Leader returns the leader according to the members that responded, or 0 if there is none. answers reports whether the
// leader itself responded.
//
// If no majority agrees on a leader, Leader trusts the member with the highest ballot. That view cannot be stale for
// long: within an election timeout, a leader without a majority steps down and a follower forgets a leader that has
// gone silent.
func (f *Found) Leader() (leader wire.NodeID, answers bool) {
	all, errs := make([]engine.Status, len(f.Members)), make([]error, len(f.Members))
	var latest wire.Ballot
	for i, m := range f.Members {
		all[i], errs[i] = m.Status, m.Err
		// A recovering node has no election timeout, so it may still name a leader that stepped down long ago. If the
		// node that it names has answered, trust that node's own status instead.
		outdated := m.Status.Suspect != "" && f.answers(m.Status.Leader)
		if m.Err == nil && !outdated && m.Status.Leader != 0 && m.Status.Ballot > latest {
			leader, latest = m.Status.Leader, m.Status.Ballot
		}
	}
	if sure := leaderOf(all, errs); sure != 0 {
		leader = sure
	}
	return leader, f.answers(leader)
}

// answers reports whether the node is a member that has responded.
func (f *Found) answers(id wire.NodeID) bool {
	return slices.ContainsFunc(f.Members, func(m Replica) bool { return m.Node == id && m.Err == nil })
}
