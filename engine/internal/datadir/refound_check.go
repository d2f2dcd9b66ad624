package datadir

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// This file checks the old data directories from which a cluster is recovered. It decides whether they belong to the
// same cluster, and whether any of them may have lost votes. Running nodes make the same checks in the identity
// handshake.

// checkOneCluster returns an error unless the directories belong to different nodes of one cluster, and no state is
// known to differ from the others.
func (p *refounding) checkOneCluster() error {
	for i, a := range p.dirs {
		if len(p.dirs) > 1 && a.diverged() {
			return fmt.Errorf("engine: the node of %s has found another state on a peer, and no majority has confirmed its "+
				"own: pass only directories whose state is right, or only this one", a.dir)
		}
		for _, b := range p.dirs[i+1:] {
			if why := a.differsFrom(b); why != "" {
				return errDifferentClusters(a, b, why)
			}
			if a.id.Node == b.id.Node {
				return fmt.Errorf("engine: %s is another directory of node %d: pass only the newer one", b.dir, b.id.Node)
			}
		}
	}
	return nil
}

// diverged reports whether the node was outvoted, or was waiting for a majority to confirm its state.
func (s *source) diverged() bool {
	_, err := os.Stat(filepath.Join(s.dir, OutvotedFile))
	return err == nil || slices.ContainsFunc(s.confirmed, func(c Confirmed) bool { return c.Diverged != 0 })
}

func errDifferentClusters(a, b *source, why string) error {
	return fmt.Errorf("engine: %s and %s are from different clusters: %s; leave out the one that does not belong to "+
		"the cluster that you want to recover", a.dir, b.dir, why)
}

// differsFrom returns evidence that s and o are from different clusters, or "" if there is none.
func (s *source) differsFrom(o *source) string {
	a, b := &s.stored, &o.stored
	setting, differs := s.settings.Differs(o.settings)
	switch {
	case s.id.Cluster != o.id.Cluster:
		return fmt.Sprintf("their cluster IDs are %d and %d", s.id.Cluster, o.id.Cluster)
	case differs && (setting != identity.Origin || !s.sharesUUID(o)):
		return fmt.Sprintf("one has %v %s, and the other %s", setting, s.settings[setting], o.settings[setting])
	case s.sharesUUID(o):
	case a.UUID != 0 && b.UUID != 0:
		// Two leaders of one cluster may have proposed different UUIDs, but only one of them is ever confirmed.
		if a.Confirmed && b.Confirmed || !s.met(o) && !o.met(s) {
			return fmt.Sprintf("their cluster UUIDs are %016x and %016x", a.UUID, b.UUID)
		}
	case !s.hasVotes() || !o.hasVotes():
	case s.metElsewhere(o) || o.metElsewhere(s):
		return "they share no cluster UUID, and one node remembers the other on a different data directory"
	case a.Confirmed && !s.met(o) || b.Confirmed && !o.met(s):
		return "only one of them has a cluster UUID, although every member of that cluster has stored it"
	}
	return ""
}

func (s *source) sharesUUID(o *source) bool {
	return s.stored.UUID != 0 && s.stored.UUID == o.stored.UUID
}

// met reports whether s remembers o: at the last handshake between the two nodes, o's node was running on directory o.
func (s *source) met(o *source) bool {
	m, ok := s.stored.Met[o.id.Node]
	return ok && m.Directory == o.stored.Directory
}

// metElsewhere reports whether s remembers o's node as running on a different directory than o.
func (s *source) metElsewhere(o *source) bool {
	_, ok := s.stored.Met[o.id.Node]
	return ok && o.stored.Directory != 0 && !s.met(o)
}

// hasVotes reports whether the node has voted or learned a value. A snapshot that was restored from a backup does not
// count, because any directory that is restored from that backup has the same snapshot.
func (s *source) hasVotes() bool {
	for _, f := range s.snaps {
		if f.Meta.Ballot != 0 {
			return true
		}
	}
	return s.voted
}

// doubtAbout returns the reason why the directory s may lack votes of its node, or "" if there is none.
func (p *refounding) doubtAbout(s *source) string {
	if s.doubt != "" {
		return s.doubt
	}
	known := false // whether another node remembers s as its peer's directory
	for _, o := range p.dirs {
		switch {
		case o == s:
		case o.metElsewhere(s) && s.sharesUUID(o) && s.stored.Succeeds(o.stored.Met[s.id.Node]):
		case o.metElsewhere(s):
			return fmt.Sprintf("node %d remembers it on a different data directory", o.id.Node)
		case o.met(s) && o.stored.Met[s.id.Node].Count > s.stored.Count:
			return fmt.Sprintf("it is an older copy, because node %d remembers a later start", o.id.Node)
		case o.met(s):
			known = true
		case s.stored.Directory != 0 && o.hasVotes() && !s.sharesUUID(o) && !s.met(o):
			return fmt.Sprintf("nothing shows that it belongs to the same cluster as %s", o.dir)
		}
	}
	if !known && !s.hasVotes() {
		return "it holds no votes, and may have been emptied"
	}
	return ""
}

// checkChosen returns an error if two directories have different chosen values for the same slot of group g. It checks
// the slots starting at first. This also detects directories from different clusters that have no UUID.
func (p *refounding) checkChosen(g wire.GroupID, first wire.Slot) error {
	type value struct {
		sum  uint64
		from *source
	}
	seed, chosen := maphash.MakeSeed(), map[wire.Slot]value{}
	for _, s := range p.dirs {
		err := s.eachChosen(g, first, func(slot wire.Slot, v wire.Batch) error {
			sum := maphash.Bytes(seed, v.Bytes())
			if other, ok := chosen[slot]; ok && other.sum != sum {
				return errDifferentClusters(other.from, s,
					fmt.Sprintf("they have different values in slot %d of group %d", slot, g))
			}
			chosen[slot] = value{sum, s}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// missing describes the writes that may be lost, assuming the membership in the parameter in. A write may be lost if
// none of the nodes that accepted it has an intact directory among the sources. missing returns "" if every possible
// quorum includes an intact directory.
func (p *refounding) missing(c paxos.Config, in wire.Membership) string {
	n := len(in.Members)
	if n == 0 {
		return "any write, because the directories do not record who the members were"
	}
	var lost, doubts []string
	for _, m := range in.Members {
		if i := slices.IndexFunc(p.dirs, func(s *source) bool { return s.id.Node == m.Node }); i >= 0 {
			why := p.doubtAbout(p.dirs[i])
			if why == "" {
				continue
			}
			doubts = append(doubts, fmt.Sprintf("; %s may lack votes of node %d: %s", p.dirs[i].dir, m.Node, why))
		}
		lost = append(lost, fmt.Sprint(m.Node))
	}
	q, have := c.Quorums.Of(n), n-len(lost)
	if slices.ContainsFunc(p.dirs, func(s *source) bool {
		return s.settings.Normal()[identity.Quorums] == identity.Majority
	}) {
		// Explicit sizes that equal a majority shrink with the membership in this build, but not in older ones. Assume
		// the smaller quorum.
		q.Accept = min(q.Accept, n/2+1)
	}
	enough := have > n-q.Accept
	if c.Mode == paxos.ModeFast {
		// At a fast ballot, acceptors may vote for different values. Finding the chosen one needs a full phase 1 quorum
		// of intact directories.
		enough = have >= q.Prepare && len(doubts) == 0
	}
	if enough {
		return ""
	}
	return fmt.Sprintf("writes that depend on the votes of nodes %s: the cluster had %d members and a quorum of %d, "+
		"and the complete data of only %d is available%s", strings.Join(lost, ", "), n, q.Accept, have,
		strings.Join(doubts, ""))
}

// missingSlots describes the slots that are known to be chosen, but whose values are in no directory. It returns
// "" if there are none.
func missingSlots(r api.RefoundedGroup) string {
	first := r.Last + 1
	if len(r.Holes) > 0 {
		first = r.Holes[0]
	}
	if first > r.Chosen {
		return ""
	}
	return fmt.Sprintf("writes from slot %d of group %d on, because that slot was chosen but is in no directory",
		first, r.Group)
}

// checkDamaged lists group g's damaged stores in the plan. It returns an error unless the newest snapshot, which is of
// slot reach, and the logs hold every slot that only such a store held in its own directory.
func (p *refounding) checkDamaged(g wire.GroupID, reach wire.Slot) error {
	byStart := func(a, b *source) int { return cmp.Compare(a.trimmed[g], b.trimmed[g]) }
	for _, s := range slices.SortedFunc(slices.Values(p.dirs), byStart) {
		if why := s.damaged[g]; why != nil {
			if reach < s.trimmed[g] {
				return fmt.Errorf("%w\n  no other directory has slots %d to %d: add one that does, restore a backup, or "+
					"leave out %s and give up the writes from there on", why, reach+1, s.trimmed[g], s.dir)
			}
			p.Damaged = append(p.Damaged, why)
		}
		if st := s.states[g]; st != nil && !s.auxiliary() {
			reach = max(reach, st.Chosen())
		}
	}
	return nil
}
