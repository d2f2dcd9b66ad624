package admission

import (
	"fmt"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/wire"
)

// This file keeps the evidence of another cluster for the nodes that fence.go does not stop.

// dialReportedFor is much longer than the pause between a running peer's attempts to connect.
const dialReportedFor = 5 * time.Second

// dial is a connection from a peer with a confirmed cluster UUID that this node did not have.
type dial struct {
	peer wire.NodeID
	uuid uint64
	at   int64 // by Host.Now
}

func (a *Controller) noteDial(peer wire.NodeID, theirs, own transport.Standing) {
	if theirs.Flags&transport.Closed != 0 && theirs.Founding != own.Founding {
		a.lastDial.Store(&dial{peer, theirs.Founding, a.host.Now()})
	}
}

// Dialer returns the member of another cluster that has recently dialed this node, or nil. A node without a cluster UUID
// remembers it for the whole run, because it proves that a bootstrap would create a second cluster.
func (a *Controller) Dialer() *adminapi.Dialer {
	d := a.lastDial.Load()
	uuid, _ := a.UUID()
	if d == nil || d.uuid == uuid {
		return nil
	}
	if uuid != 0 && time.Duration(a.host.Now()-d.at) > dialReportedFor {
		return nil
	}
	return &adminapi.Dialer{Node: d.peer, UUID: fmt.Sprintf("%016x", d.uuid)}
}
