package remedy

// A Step is an action, and the condition under which it is safe.
type Step struct {
	If Condition
	Do Action
}

// A Condition is a fact that only the operator can know.
type Condition int

const (
	Always          Condition = iota
	NewCluster                // the cluster has never existed
	NeverRan                  // the node has never run
	RanBefore                 // the node has run, so its data is gone
	PowerLoss                 // the only damage is a last write that a power loss has torn
	NoPowerLoss               // something else has damaged the last write
	OtherVoters               // the cluster has voters besides this node
	FlagsRight                // the flags match the other nodes'
	FlagLeftOver              // --rejoin is only left from an earlier start
	OnlyStore                 // only the store is damaged
	MajorityRuns              // a majority of the members keeps running
	MajorityLost              // a majority of the members has lost its data for good
	CopyCurrent               // the directory is an up-to-date copy
	NodeLost                  // the node's machine is permanently lost
	PeerLost                  // another voter, or its data, cannot be brought back
	DirectoryLost             // only the node's directory is lost
	RestoredWithout           // the cluster was restored without this node
	KeepThisCluster           // the operator prefers this node's cluster to the other one
	WrongDirectory            // the node runs without its volume, and the directory of its last votes still exists
	NeverAdded                // the members have not added the node
	StillWaits                // the node still does not vote after a minute
	Otherwise                 // the earlier steps are impossible, or have not helped

	conditions
)

// An Action is something that an operator does.
type Action int

const (
	// These actions change no data.
	Wait               Action = iota // leave the node running, and start the other members
	Start                            // start the node as it is
	StartAfterPeers                  // start the other members, and then this node
	StopOther                        // stop the process that uses the files
	FixAccess                        // correct the owner or the mode of the files
	FixFlags                         // correct the command line
	FreeSpace                        // free space on the disk
	Upgrade                          // run a newer build
	DropBootstrap                    // start without Bootstrap
	DropRejoin                       // start without Rejoin
	DropAcceptTornTail               // start without AcceptTornTail
	Leave                            // leave the node stopped

	// These actions lose no acknowledged write, as long as a quorum of the other nodes is intact.
	Add              // add the node to the cluster
	PutBack          // put the missing or damaged file back
	UseOriginal      // restart the node on the directory of its last votes
	Repair           // repair the log from other logs
	RebuildStore     // start once with RebuildStore
	Rejoin           // start once with Rejoin
	DiscardAndRejoin // move the directory away, and start once with Rejoin
	ResetAndRejoin   // remove the file "standing", and start once with Rejoin
	StartEmpty       // move the directory away, and start without a flag
	JoinAgain        // move the directory away, and start with Join and the current members
	JoinAsNew        // move the directory away, and start like a new node with the same ID
	Replace          // remove the node, and add one with a new ID
	RemoveStanding   // remove the file "standing"
	RestoreOthers    // restore the same backup on the other initial members, and start them
	Review           // find the cause of a repair, and delete the files that it has left

	// These actions may lose acknowledged writes, unless the step's condition rules that out.
	Init           // create the cluster
	Bootstrap      // start as a new node
	AcceptTornTail // start once with AcceptTornTail
	GiveUpWrite    // the same, to stop waiting for the voters that may hold a discarded write
	RemoveMarker   // remove the file that holds the node back
	RestoreCopy    // restore a copy of the whole directory
	RestoreBackup  // restore a backup
	Refound        // recover as a new cluster

	actions
)

// either returns actions as alternatives without a condition.
func either(actions ...Action) (steps []Step) {
	for _, a := range actions {
		steps = append(steps, Step{Always, a})
	}
	return steps
}

// when gives a condition to those of the steps that have none.
func when(c Condition, steps []Step) []Step {
	for i := range steps {
		if steps[i].If == Always {
			steps[i].If = c
		}
	}
	return steps
}
