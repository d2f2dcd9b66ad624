package engine

import (
	"errors"
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/engine/internal/admission"
	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/internal/replica"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// ErrAlone is returned by Open when a single-node cluster is started with Config.Unattended on an empty data directory.
// No peer exists that could tell a new node from one that has lost its data.
var ErrAlone = datadir.ErrAlone

// ErrMembersChanged is returned by Open when Config.Rejoin is set on a removed node. It cannot recover its vote, and
// must be replaced.
var ErrMembersChanged = datadir.ErrMembersChanged

// ErrLogLost is returned by Open when Config.AcceptTornTail is set after Config.Rejoin has moved the log aside, or on
// a directory that was empty. Such a log has certainly lost data, so the node must recover from its peers.
var ErrLogLost = datadir.ErrLogLost

// recover opens the data directory and rebuilds every group. It must complete before any message is sent. It syncs
// everything that it read, because the node must not act on a vote that exists only in the page cache
// (docs/reference/faults.md F13).
func (n *Node) recover() ([]*paxos.Replica, error) {
	states, err := n.load()
	cores := make([]*paxos.Replica, len(states))
	for i, state := range states {
		cores[i] = paxos.New(n.paxos(wire.GroupID(i+1)), state)
		hidden.In(cores[i]).SetConnectTicks(uint64(connectTime / n.c.Tick))
		if h := cores[i].Memberships(); h[len(h)-1].Slot > 0 && n.c.Learn != paxos.LearnOne && err == nil {
			err = fmt.Errorf("engine: group %d has had a membership change, which needs learners %v, but %v is configured",
				i+1, paxos.LearnOne, n.c.Learn)
		}
	}
	if err == nil {
		err = n.checkOwnCluster(cores[0].Memberships())
	}
	if err == nil {
		err = n.admission.LoadVerdicts(chosenSlots(cores))
	}
	if err == nil {
		if digest := n.schemaDigest(); digest != "" {
			n.admission.UseSchema(digest)
			n.noteLeftovers(cores)
		}
		err = n.admission.Started(slices.ContainsFunc(cores, n.leadsAlone))
	}
	if err == nil {
		return cores, nil
	}
	for _, c := range cores {
		replica.Discard(c.Output())
		c.Close()
	}
	return cores, err
}

// leadsAlone reports whether this node may win an election in the core's group without a peer, and so write to its log.
func (n *Node) leadsAlone(core *paxos.Replica) bool {
	return slices.ContainsFunc(core.Memberships(), func(m wire.Membership) bool {
		return m.Has(n.c.Node) && n.c.Quorums.Of(len(m.Members)).Prepare == 1
	})
}

// load opens the log and the node's identity, and creates the groups. It returns their acceptor states, some of them
// even after an error.
func (n *Node) load() ([]*paxos.State, error) {
	if err := n.checkMarkers(); err != nil {
		return nil, err
	}
	c := &n.c
	startsAlone := c.Unattended && c.Bootstrap && !c.Join
	toldToRejoin := c.Rejoin
	l := &datadir.Loader{
		Settings: *c.settings(), Bootstrap: c.Bootstrap, Rejoin: c.Rejoin, Unattended: c.startsByItself(),
		AcceptTornTail: c.AcceptTornTail, StrictTornTail: c.StrictTornTail, Tuning: n.walConfig(),
		TailBytes: n.budget().Tail(n.limits.TailBytes),
		Handshake: n.runID() != 0, Simulated: n.driver != nil, Host: loaderHost{n}, Log: n.log,
		NewStateMachine: n.newStateMachine, RebuildStore: c.RebuildStore, PeerAddrs: c.PeerAddrs, TLS: c.TLS,
		JoinVia: c.JoinVia, AwaitsInit: c.awaitsInit,
	}
	if n.driver != nil {
		l.FirstLevel = n.driver.c.FirstLevel
	}
	var err error
	if n.wal, err = l.OpenLog(); err != nil {
		return nil, err
	}
	n.view.WAL = hidden.In(n.wal)
	n.view.Quorums = l.Quorums
	if n.watchesHeadroom() {
		n.headroom.MakeRoomToStart()
	}
	c.Bootstrap = l.Bootstrap
	c.Rejoin = l.Rejoin
	c.Quorums = l.Quorums
	if err := n.openAdmission(l.Descriptor, startsAlone); err != nil {
		return nil, err
	}
	if c.SnapshotFS == nil {
		// The directory itself must be durable, because the log is trimmed once a snapshot has been written to it.
		if err := vfs.OS().MkdirAll(c.snapDir()); err != nil {
			return nil, fmt.Errorf("engine: make directory: %w", err)
		}
	}
	if c.Groups > groupsLogged {
		c.SnapshotFS = snapshot.Index(c.SnapshotFS, c.snapDir())
	}
	l.Copied = n.admission.Copied()
	l.TrustsCopy = n.admission.TrustsCopy()
	states, err := l.Load()
	if err == nil && l.Refounded != 0 {
		err = n.admission.Refounded(l.Refounded)
	}
	if err != nil {
		return states, err
	}
	for _, g := range n.groups {
		g.loop.SetVerdict(l.Evidence.Verdict())
		g.loop.AwaitJump(l.Jumps[g.id])
	}
	n.repairs = l.OpenRepairs(toldToRejoin)
	n.stoppedCleanly = l.StoppedCleanly
	n.moved = l.Evidence.Has(remedy.SawMove)
	n.admission.Loaded(admission.StateOf(l.Evidence.Verdict()))
	return states, nil
}

// loaderHost implements datadir.Host for a node.
type loaderHost struct{ n *Node }

func (h loaderHost) Paxos(g wire.GroupID) paxos.Config { return h.n.paxos(g) }
func (h loaderHost) Reconnect(peers []wire.NodeID)     { h.n.admission.Reconnect(peers) }

func (h loaderHost) RecoveryReason() string { return h.n.admission.RecoveryReason() }

func (h loaderHost) NewGroup(pc *paxos.Config) (datadir.Snapshots, datadir.Applier, error) {
	sm := h.n.newStateMachine(pc.Group)
	build := upkeep.Build{Stored: h.n.admission.Levels, Log: h.n.log.With("group", uint32(pc.Group))}
	if err := errors.Join(checkMachine(sm), h.n.c.useBuild(sm, build)); err != nil {
		return nil, nil, err
	}
	g := newGroup(h.n, pc, sm)
	h.n.groups = append(h.n.groups, g)
	h.n.view.Groups = append(h.n.view.Groups, &g.view)
	return g.snapshots, g.applier, nil
}

// walConfig returns the log's configuration.
func (n *Node) walConfig() wal.Config {
	wc := n.c.wal()
	if n.driver != nil {
		wc.Foreground, wc.Salt, wc.FirstBytes = true, n.driver.c.Salt, n.driver.c.FirstSegment
		return wc
	}
	wc.OnSync = n.disk.Fsync.Record
	return wc
}

// paxos returns the configuration of a group's replica.
func (n *Node) paxos(g wire.GroupID) paxos.Config {
	pc := n.c.paxos(g)
	pc.LogBytesMax, pc.Nonce = n.c.logBytesMax(&n.limits), n.randomID()
	pc.AheadBytesMax = n.budget().Votes.Share()
	if n.driver != nil {
		n.driver.c.Core(&pc)
	}
	return pc
}
