// Package inspect lets the tests in engine/internal/test see the parts of a node that the API does not show, and lets the
// simulator drive a node step by step. No other code may use it.
package inspect

import (
	"github.com/paxbench/paxbench/engine/internal/admission"
	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/internal/duty"
	"github.com/paxbench/paxbench/engine/internal/flow"
	"github.com/paxbench/paxbench/engine/internal/headroom"
	"github.com/paxbench/paxbench/engine/internal/membership"
	"github.com/paxbench/paxbench/engine/internal/pacing"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/internal/server"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/wire"
)

// Package engine sets these functions. They take an *engine.Node, an *engine.Group and an *engine.Config.
var (
	OfNode   func(any) Node
	OfGroup  func(any) Group
	OfConfig func(any) Config
)

// Node holds the parts of a node.
type Node struct {
	Config      any // an *engine.Config, with its defaults
	LogBytesMax int64
	Receive     func(from wire.NodeID, f *wire.Buffer)

	Net       transport.Transport
	TCP       *transport.TCP
	Links     *flow.Links
	Admission *admission.Controller
	Server    *server.Server
	WAL       *wal.Log
	Gate      *pacing.Gate
	Addrs     *membership.AddressBook
	Checkup   *duty.Checkup
	Sponsor   *membership.Sponsor
	Waiting   *headroom.LogWait
}

// Group holds the stages of a group.
type Group struct {
	*duty.Group
	Node          any // an *engine.Node
	Requests      *request.Tracker
	Addr          func(wire.NodeID) string
	ChangeMembers func(ch paxos.Change, done func(error)) error
}

// Config holds the settings that only tests change, and those that the engine derives.
type Config struct {
	Limits     any // an *engine.Limits
	StallTicks *int

	Directory        func() *datadir.Settings
	WAL              func() wal.Config
	SnapDir          func() string
	Auxiliary        func() bool
	HoldMax          func() int
	SnapshotBytesMax func() int64
}
