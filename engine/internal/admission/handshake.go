package admission

import (
	"slices"

	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// A cluster establishes its UUID in three steps: the leader proposes it, the applier learns it from the log, and each
// node polls its peers' identities until all of them have it.

// HasHandshake reports whether the transport performs the identity handshake.
func (a *Controller) HasHandshake() bool { return a.registry != nil }

// IdentityFor returns the identity that this node presents to a peer in the handshake.
func (a *Controller) IdentityFor(peer wire.NodeID, asker transport.Standing) transport.Standing {
	own := a.registry.IdentityFor(peer, asker)
	a.noteDial(peer, asker, own)
	return own
}

// Admit returns an error if this node must not exchange frames with the peer. It may wait briefly for other handshakes.
func (a *Controller) Admit(peer wire.NodeID, s transport.Standing) error {
	defer a.schedule.notify()
	a.noteBootstrap()
	return a.registry.Admit(peer, s)
}

// Check is like Admit, but returns identity.ErrWait instead of waiting.
func (a *Controller) Check(peer wire.NodeID, s transport.Standing) error {
	defer a.schedule.notify()
	a.noteBootstrap()
	return a.registry.Check(peer, s)
}

// Reconnect repeats the handshakes with all members and the given peers. A node that is being added is not a member yet,
// but already receives the log.
func (a *Controller) Reconnect(peers []wire.NodeID) {
	for _, id := range slices.Concat(a.c.Nodes, a.replicas(), peers) {
		a.host.Disconnect(id)
	}
}

// poll fetches the identities of peers whose last handshake may be outdated, and disconnects those that are no longer
// acceptable. Until the cluster UUID is confirmed, this tells the leader when every member has stored the UUID, and it
// finds peers from another cluster that connected before the UUID was chosen. Afterwards, it polls only peers that are
// joining or whose role has changed. Peers that were rejected are left out unless refused is set.
func (a *Controller) poll(peers Peers, refused bool) {
	a.noteBootstrap()
	a.registry.Review(peers.Ask, peers.Disconnect)
	if a.registry.RetrySave() {
		return
	}
	for _, id := range a.registry.PeersToPoll(a.groups[0].voters(), refused) {
		s, err := peers.Ask(id)
		if err != nil {
			continue
		}
		if err := a.registry.Check(id, s); err != nil && err != identity.ErrWait {
			peers.Disconnect(id)
		}
	}
}

// Mismatches returns the peers that this node refuses because of a different setting.
func (a *Controller) Mismatches() []identity.Mismatch {
	if a.registry == nil {
		return a.exchange.Mismatches()
	}
	return a.registry.Mismatches()
}

// UUID returns the cluster UUID, or 0 if this node has none. It is confirmed once every member has stored it.
func (a *Controller) UUID() (uuid uint64, confirmed bool) {
	if a.registry == nil {
		return 0, false
	}
	own := a.registry.Own()
	return own.Founding, own.Flags&transport.Closed != 0
}

// AwaitsUUID reports whether the cluster has no UUID yet, but will choose one as soon as it has a leader.
func (a *Controller) AwaitsUUID() bool { return a.registry != nil && a.registry.AwaitsUUID() }

// NextUUID returns the entry that a group's leader should propose now, or 0 if there is none. Group 1 chooses and
// confirms the cluster UUID. The other groups only log the confirmed one.
func (a *Controller) NextUUID(id wire.GroupID) (uint64, wire.FoundingStep) {
	if a.registry != nil && id == 1 {
		return a.registry.Next(a.groups[0].voters())
	}
	if uuid, confirmed := a.UUID(); confirmed {
		return uuid, wire.FoundingClosed
	}
	return 0, 0
}

// LearnedUUID stores a cluster UUID that was read from the log or a snapshot. Step retries a failed write.
func (a *Controller) LearnedUUID(uuid uint64, confirmed bool) {
	if a.registry == nil {
		return
	}
	if err := a.registry.Learned(uuid, confirmed); err != nil {
		a.c.Log.Warn("cannot save the cluster UUID; will retry", "err", err)
	}
}

// Refounded stores the UUID of the last recovery as a new cluster that the log records.
func (a *Controller) Refounded(uuid uint64) error {
	if a.registry == nil {
		return nil
	}
	return a.registry.Refounded(uuid)
}

// AwaitsClearance reports whether this node is empty, and does not admit the peers with data yet.
func (a *Controller) AwaitsClearance() bool { return a.registry != nil && a.registry.AwaitsClearance() }

// AwaitsInit reports whether this node has found no cluster, and waits for a request to create one.
func (a *Controller) AwaitsInit() bool { return a.registry != nil && a.registry.AwaitsInit() }

// RequestBootstrap asks for the cluster to be created, until the caller withdraws the request. It needs a handshake.
func (a *Controller) RequestBootstrap() (withdraw func()) {
	defer a.schedule.notify()
	a.noteBootstrap()
	return a.registry.RequestBootstrap()
}
