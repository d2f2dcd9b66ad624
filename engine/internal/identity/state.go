package identity

import (
	"strconv"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// state is what a node knows about itself and its peers. It is a plain value: its maps are replaced and never modified,
// so a copy is independent of the original.
type state struct {
	node           wire.NodeID // this and the next three fields are as in Config
	joining        bool
	recoveryQuorum int
	initialMembers []wire.NodeID

	gated    bool // the node creates no cluster unless it or a peer is asked to (see bootstrap.go)
	requests int  // the number of requests to create the cluster that stand

	own        record
	details    transport.Details // the descriptor, as peers see it
	runID      uint64            // ID of this process run
	empty      bool              // the node has neither voted nor learned a value
	older      bool              // the directory was created by a build without identity files
	recovering bool
	copied     bool                               // the directory is a copy, and the peers have not confirmed it yet
	trustsCopy bool                               // an operator's word ends the copy's recovery; see acceptsVouch
	behind     bool                               // the directory is a copy, and the node has yet to adopt its peers' votes
	uncounted  bool                               // the start count does not include this start yet (see postponeCount)
	unjudged   bool                               // no peer has judged this start, so it is not counted yet (see Started)
	outdatedBy wire.NodeID                        // a peer that knows of a later start, until the recovery is saved
	heard      map[wire.NodeID]transport.Standing // the identities that peers have presented during this process run
}

// view is the input of a decision that comes from the running node.
type view struct {
	View
	peer wire.NodeID
	// knows is false if the peer is not a member, as far as this node knows. A non-member may connect, but its identity
	// is not recorded, and its verdicts are ignored; voter.go and outdated.go have the exceptions.
	knows              bool
	member, removed    bool       // the results of Config.Member and Cluster.Removed
	running, described bool       // whether Config.Cluster and Config.Descriptor are set
	settings           Descriptor // Agreement.Own
	version            int        // Agreement.Version
	stored             Stored     // Agreement.Stored
	saveErr            error      // why the record cannot be saved; it is nil until a save has failed
}

// identity returns the identity to present to v.peer. See Registry.IdentityFor.
func (st *state) identity(v view, asker transport.Standing) transport.Standing {
	s := transport.Standing{Founding: st.own.uuid, Directory: st.own.directory, Starts: st.own.starts, Life: st.runID,
		Flags: capabilities, Details: st.details}
	set := func(on bool, f transport.Flags) {
		if on {
			s.Flags |= f
		}
	}
	if st.uncounted || st.unjudged {
		s.Starts++
	}
	set(st.empty, transport.Empty)
	set(st.recovering, transport.Suspect)
	set(st.joining, transport.Joining)
	set(st.own.confirmed, transport.Closed)
	set(st.empty && st.witness(), transport.Witness)
	s.Details = s.Details.With(bootstrapKey, yes(st.requestsBootstrap()))
	if v.running {
		votes := v.Members.Has(st.node)
		set(st.uninvited(), flagUninvited)
		set(st.uncounted || st.unjudged, flagUncounted)
		set(v.Unchanged && !st.empty && !st.recovering && !st.uncounted && !st.behind, flagIntact)
		// Only the dialing node can claim that the other address belongs to a member.
		set(!asker.Tells() && v.Members.Used(v.peer) && (votes || v.Members.HasReadReplica(st.node)), flagClaims)
		set(votes, flagVotes)
		if st.namesVoter(v) {
			s.Details = s.Details.With(voterInKey, strconv.FormatUint(uint64(v.voterIn()), 10))
		}
		if m, met := st.own.met[v.peer]; met {
			s.Details = s.Details.With(metStartsKey, strconv.FormatUint(m.starts, 10))
			s.Details = s.Details.With(metRunKey, strconv.FormatUint(m.runID, 10))
		}
		s.Details = s.Details.With(outdatedKey, st.outdatedStart(v))
		set(v.Leader != 0 && v.Leader != v.peer, flagServing)
	}
	if asker.Tells() && !st.foreign(asker) {
		s.Flags |= transport.Judges | st.checkHistory(v, asker)
		set(v.removed, flagRemoved)
	}
	return s
}

// foreign reports whether s has a different cluster UUID from this node.
func (st *state) foreign(s transport.Standing) bool {
	return s.Founding != 0 && st.own.uuid != 0 && s.Founding != st.own.uuid
}

// checkHistory compares the directory and start count that a peer presents with the ones on record. It returns
// Forgotten for a replaced directory, Older for an outdated copy, and 0 otherwise.
func (st *state) checkHistory(v view, s transport.Standing) transport.Flags {
	m, met := st.own.met[v.peer]
	ours := s.Founding != 0 && s.Founding == st.own.uuid
	recoveries := compareRecoveries(s.Starts, m.starts)
	switch joins := s.Flags&transport.Joining != 0; {
	case s.Flags&transport.Suspect != 0:
		return 0
	case st.empty && (!met || m.directory != s.Directory):
		return 0 // an empty node judges only a directory that it has met, because the cluster may be bootstrapping again
	case joins && s.Flags&transport.Empty != 0:
		if v.member && !st.empty { // an empty node cannot know who votes
			return transport.Forgotten
		}
		return 0
	case ours && recoveries > 0:
		return 0 // the peer has completed a recovery since, which leaves an idle auxiliary node empty
	case !met && !hasData(s) && (st.own.confirmed || st.older):
		// Treat an unknown peer with an empty directory as having lost votes. A confirmed UUID proves that every member
		// once had data. A directory that predates identity files has no record of whom it met.
		return transport.Forgotten
	case !met:
		return 0
	case m.directory != s.Directory:
		if joins && s.Starts < m.starts && m.starts >= startsPerSlot && v.member {
			return transport.Older // the peer abandoned this directory while it was a read replica (see Invited)
		}
		superseded := ours && recoveries < 0 && v.member
		if superseded && !plant.Is(plant.TornTailHidesRollback) {
			return transport.Older // the peer has since recovered on the directory on record
		}
		if !ours || !hasData(s) {
			return transport.Forgotten
		}
	case s.Starts < m.starts || s.Starts == m.starts && s.Life != m.runID:
		return transport.Older
	}
	return 0
}

// heardAny reports whether f holds for the identity of any peer.
func (st *state) heardAny(f func(transport.Standing) bool) bool {
	for _, s := range st.heard {
		if f(s) {
			return true
		}
	}
	return false
}

// hasData reports whether a peer has voted or learned a value. A recovering peer counts too: it may have lost votes,
// but it still remembers which directories it has met.
func hasData(s transport.Standing) bool { return s.Flags&transport.Empty == 0 }
