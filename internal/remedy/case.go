package remedy

// A Cause is the reason why a node does not start, or does not vote.
type Cause int

const (
	Unknown Cause = iota // no remedy is known

	// The node does not start, but nothing is wrong with its data.
	InUse        // another process has the directory open
	StoreInUse   // another process has the store open
	NoAccess     // a file cannot be opened: its owner or mode is wrong, or the file system is read-only
	NotDirectory // the path of the directory leads through a file
	HasRun       // it was told to bootstrap, but has data
	OtherNode    // the directory belongs to another node, another cluster or other settings
	OtherGroups  // the directory has another number of groups
	StateOnDisk  // its state is in a store, but it was started with a state machine in memory
	NoDonor      // no peer has supplied the state for a rebuild
	CannotRejoin // it was told to rejoin, but could never finish
	LostAccepted // it was told to accept a torn tail, but its log was set aside

	// The node does not start, and may have lost data.
	Empty          // the directory holds no log
	EmptyAlone     // the same, and the node knows no peer that could say whether it is new
	LogGone        // the directory holds snapshots or a store, but no log
	IdentityGone   // the log lacks its identity file
	CorruptLog     // the log is damaged before its last write
	TornTail       // the last write of the log is damaged
	UnrepairedTail // the same, and no other log has that write
	UnusableLog    // the log cannot be repaired, or is older than the store
	OlderLog       // the log is shorter than the file Case.Path says that it has been
	SnapshotGone   // the log begins after the newest intact snapshot
	StoreDamaged   // the store is damaged or missing
	StandingBad    // the file "standing" is damaged
	Diverged       // the node has stopped, because its log differs from another member's
	SecondCluster  // the node has bootstrapped a cluster of its own; the file Case.Path says so

	// The node runs.
	Recovering          // it does not vote, because of Case.Verdict
	Stuck               // the same, and too many of its peers have lost votes too
	WrongData           // its state, its cluster UUID or its fixed settings differ from its cluster's
	OldBuild            // its build does not support the levels that its cluster has reached
	AwaitsWitnesses     // its directory is a copy, which too few peers have confirmed; the file Case.Path says so
	AwaitsSpace         // it cannot record its start
	AwaitsInvitation    // it is empty, and has not been added
	AwaitsMembers       // it is empty, and initial members have yet to say whether they have data
	AwaitsInit          // all initial members are empty, and none was asked to create the cluster
	AwaitsInitOrMembers // the same, but some have yet to answer
	AwaitsOwnCluster    // it is empty and knows no peer, but a cluster expects a member at its address
	AwaitsQuorum        // it is empty, its cluster has data, and too few peers have answered
	AwaitsRestored      // it was restored from a backup, and other initial members have yet to answer
	Repaired            // it has repaired its data, and left the files Case.Path

	// The node does not run.
	Down        // it does not answer, for an unknown reason
	StoreFailed // it has stopped, because its store is damaged
	Unfinished  // the last write of its log looks unfinished

	causes
)

// A Case holds all that a remedy depends on.
type Case struct {
	Cause   Cause
	Verdict Verdict // for Recovering and Stuck
	Situation
	Flags

	NeedsPeers  bool // a peer's answer has begun the recovery, so AcceptTornTail would not end it
	PartlyAdded bool // the node is a voter of only some groups, and the others may be unable to invite it

	// The remaining fields only appear in the text.
	Path        string // the file or directory that Cause refers to
	AllAnswer   bool   // every member is known to be running
	Groups      int    // for OtherGroups, the directory's number of groups
	Replacement string // the commands that replace the node, if the caller can spell them out
}

// Flags says how a node was started. engine.Config documents the fields.
type Flags struct {
	Dir            string
	Peers          int // the number of entries in Config.Members
	Unattended     bool
	Join           bool
	AcceptTornTail bool
	FixedMembers   bool // the settings rule out membership changes
}

// RecoversUnattended reports whether a node that has lost data sets it aside by itself, once enough intact peers answer.
func (c Case) RecoversUnattended() bool {
	if !c.Unattended || c.AcceptTornTail || c.FixedMembers {
		return false
	}
	return c.CanRecover()
}

// Status is what a running node and its peers report. engine.Status documents the first three fields.
type Status struct {
	Suspect    bool
	TornTail   bool
	HealQuorum int

	Verdict      string // the name of its Verdict, or "" if it is unknown
	DamagedPeers int    // other voters that report Suspect without TornTail, or that still wait although all members run
	PendingPeers int    // intact voters whose addition is not in force yet, so that their answers do not count
}

// Case returns the case of a running node. A verdict that is missing, or contradicts the other fields because it was
// read at another moment, is derived from them.
func (st Status) Case(s Situation) Case {
	c := Case{Cause: Recovering, Situation: s}
	reported := ParseVerdict(st.Verdict)
	switch {
	case !st.Suspect:
		c.Verdict = Intact
	case reported != Intact && reported.BestEffort() == st.TornTail:
		c.Verdict = reported
	case st.TornTail:
		c.Verdict = Copied
	default:
		c.Verdict = Damaged
	}
	inForce := len(s.Members) - st.PendingPeers
	stillAlone := st.PendingPeers > 0 && inForce == 1 // the addition needs this node's vote
	tooFewIntact := st.DamagedPeers > 0 && NeedsAll(inForce-st.DamagedPeers, st.HealQuorum)
	if stillAlone || tooFewIntact {
		c.Cause = Stuck
	}
	return c
}
