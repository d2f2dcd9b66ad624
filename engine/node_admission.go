package engine

import (
	"errors"
	"path/filepath"
	"time"

	"github.com/paxbench/paxbench/engine/internal/admission"
	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/replica"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// This file connects package admission to the node, its groups and its transport.

// homeFile is the name of the file in the data directory that shows whether the directory is a copy.
const homeFile = "home"

// handshaker is a transport that performs the identity handshake with peers.
type handshaker interface {
	// Life returns the run ID, a random number that identifies this process run. It returns 0 if the handshake is
	// disabled.
	Life() uint64
	// Discard drops all frames that are queued for sending.
	Discard()
}

// runID returns the transport's run ID, or 0 if it has no handshake.
func (n *Node) runID() uint64 {
	if net, ok := n.net.(handshaker); ok {
		return net.Life()
	}
	return 0
}

// openAdmission loads or creates the node's identity. The log must already be open.
func (n *Node) openAdmission(descriptor *identity.Agreement, startsAlone bool) (err error) {
	c, pc := &n.c, n.c.paxos(1)
	ac := admission.Config{
		Node: c.Node, Nodes: c.nodes(), Join: c.Join, Bootstrap: c.Bootstrap, Unattended: c.startsByItself(),
		AwaitsInit: c.awaitsInit, Requested: c.requestsCluster,
		AcceptTornTail: c.AcceptTornTail, StartsAlone: startsAlone, Auxiliary: c.auxiliary(), Simulated: n.driver != nil,
		Quorums: c.Quorums, RecoveryQuorum: min(pc.HealQuorum(), len(pc.Nodes)-1),
		RunID: n.runID(), Descriptor: descriptor, FS: c.dirFS(), Dir: c.Dir, Log: n.log,
		CannotRecover: !c.Join && remedy.NeedsAll(len(pc.Nodes), pc.HealQuorum()),
		AutoBootstrap: c.fromCommand().AutoBootstrap, AuxiliaryNodes: c.Auxiliary, Audited: c.fromCommand().Benchmark,
	}
	if _, ok := c.FS.(identity.CopyDetector); ok || c.FS == nil {
		ac.Home = filepath.Join(c.Dir, homeFile)
	}
	if n.driver != nil {
		ac.Random = n.driver.c.Salt
		ac.HashInterval = n.driver.c.HashInterval
	}
	n.admission, err = admission.Open(ac, admissionHost{n})
	return err
}

// runAdmission runs the periodic work of package admission until the node stops.
func (n *Node) runAdmission() {
	host := admissionHost{n}
	peers := admission.Peers{Ask: host.ask, Disconnect: host.Disconnect}
	for !n.down() {
		n.wait(n.admission.Step(peers), n.admission.Wake(), n.stopping, nil)
	}
}

// admissionHost implements admission.Host for a node.
type admissionHost struct{ n *Node }

func (h admissionHost) Now() int64   { return h.n.leaseTime() }
func (h admissionHost) Ready() error { return h.n.caughtUp() }
func (h admissionHost) Send(to wire.NodeID, m *wire.Message) {
	h.n.net.Send(to, m.Encode(h.n.c.Cluster))
}

func (h admissionHost) Discard() {
	h.n.links.Discard()
	if net, ok := h.n.net.(handshaker); ok {
		net.Discard()
	}
}

func (h admissionHost) Disconnect(peer wire.NodeID) {
	if net, ok := h.n.net.(interface{ Part(wire.NodeID) }); ok {
		net.Part(peer)
	}
}

func (h admissionHost) Fence(why string) {
	if !h.n.down() {
		h.n.fail(h.n.secondClusterError(why))
		h.n.writeMarker(datadir.FenceFile, why)
	}
}

// Outvoted writes the marker first, because the process may exit as soon as the node has stopped.
func (h admissionHost) Outvoted(g wire.GroupID, why string) {
	h.n.writeMarker(datadir.OutvotedFile, why)
	h.n.fail(h.n.outvotedError(why, h.n.Group(g).loop.Situation()))
}

// askTimeout is how long a peer may stay silent when it is asked for its identity.
const askTimeout = time.Second

func (h admissionHost) ask(id wire.NodeID) (transport.Standing, error) {
	ctx, cancel := h.n.view.Within(askTimeout)
	defer cancel()
	return h.n.tcp.Ask(ctx, id)
}

// admissionGroup implements admission.Group. The loop has the methods that are not listed here.
type admissionGroup struct {
	*replica.Loop
	g *Group
}

func (a admissionGroup) Removed() bool         { return a.Status().Removed }
func (a admissionGroup) LastSlot() wire.Slot   { return a.Status().Last }
func (a admissionGroup) Applied() wire.Slot    { return a.g.applier.Applied() }
func (a admissionGroup) Version() int          { return a.g.applier.Version() }
func (a admissionGroup) Barrier(fn func())     { _ = a.g.GoBarrier(onSuccess(fn)) }
func (a admissionGroup) ReadBarrier(fn func()) { _ = a.g.requests.GoReadBarrier(onSuccess(fn)) }

func (a admissionGroup) NextStamp() apply.Stamp { return a.g.applier.NextStamp() }
func (a admissionGroup) LacksSchema() bool      { return a.g.applier.Typed.LacksSchema() }
func (a admissionGroup) Build() admission.Build { return &a.g.applier.Typed }

func (a admissionGroup) Propose(d wire.Directive, done func()) {
	if a.ProposeDirective(d, 0, CompletionFunc(func(*Result) { done() })) != wire.StatusOK {
		done()
	}
}

func (a admissionGroup) Sample(urgent bool, fn func([]adminapi.Sample)) {
	a.g.applier.Hashes.ReadSamples(urgent, fn)
}

func (a admissionGroup) Divergence() *apply.Divergence     { return a.g.applier.Hashes.Divergence() }
func (a admissionGroup) SetDivergence(d *apply.Divergence) { a.g.applier.Hashes.SetDivergence(d) }

func (a admissionGroup) ExpectHash(want adminapi.Sample, inLog bool, file string) {
	a.g.applier.Replay.Expect(want, inLog, file)
}

// onSuccess is the CommandDone of a barrier, and ignores failures. A barrier that ends with ErrDiverged has passed, and only
// the state must not be read.
type onSuccess func()

func (fn onSuccess) CommandDone(r *CommandResult) {
	if r.Err == nil || errors.Is(r.Err, ErrDiverged) {
		fn()
	}
}
