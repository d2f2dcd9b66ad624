package replica

import (
	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/wire"
)

const stopReason = "its node stops"

// retire carries out Retire.
func (l *Loop) retire(started func(error)) {
	if !l.controls.Retire(stopReason) {
		started(api.ErrTransfer)
		return
	}
	l.retired = true
	started(nil)
}

// notLeading returns the status of a request that needs a leader. Node.Close promises ErrClosed for those that it fails.
func (l *Loop) notLeading() wire.Status {
	if l.retired {
		return wire.StatusClosed
	}
	return wire.StatusNotLeader
}
