package adminapi

import (
	"time"

	"github.com/paxbench/paxbench/wire"
)

// This file lets the serve command read the settings in a data directory, without adding to the engine's API.

// RecordedSettings is what a data directory records. The fields are zero if it does not record them.
type RecordedSettings struct {
	Groups       int
	Quorums      string
	StateMachine string
	Lease        time.Duration
	Level        int

	Unnamed      bool // a program without a StateMachineName has bootstrapped the node
	JustRestored bool // the directory was restored, and its cluster has yet to run with all members
}

// ReadRecorded returns the settings of a node's directory. used is false if it has never belonged to a running cluster. Package
// engine sets ReadRecorded, because only that package may import the code that reads a directory.
var ReadRecorded func(dir string, cluster wire.ClusterID, node wire.NodeID) (_ RecordedSettings, used bool)
