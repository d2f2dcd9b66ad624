package identity

import (
	"fmt"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// agree resolves a conflict between two cluster UUIDs that two leaders chose concurrently, unaware of each other. It
// applies only if this node has met the peer on the same directory before, which proves that both belong to one
// cluster. A confirmed UUID wins, and otherwise the higher one.
func (d *decision) agree(peer wire.NodeID, s transport.Standing) {
	if !d.foreign(s) || d.own.confirmed || d.own.met[peer].directory != s.Directory {
		return
	}
	// A cluster adds no member before it has a UUID, so a joined peer may have another cluster's.
	if s.Flags&transport.Joining != 0 {
		return
	}
	if s.Flags&transport.Closed != 0 || s.Founding > d.own.uuid {
		d.put(func(r *record) { r.uuid = s.Founding }) // on error, the next handshake retries
	}
}

// adoptsUUID reports whether this initial member takes the cluster UUID from a peer with identity s. A member that
// presents the UUID from a new directory counts as recovered (see checkHistory). A node that is not recovering
// therefore takes it only from an intact initial member that does not remember it on another directory. A node that
// joined may have got its UUID from another cluster.
func (st *state) adoptsUUID(s transport.Standing) bool {
	const flags = transport.Empty | transport.Suspect | transport.Judges | transport.Forgotten | transport.Joining
	return st.own.uuid == 0 && s.Founding != 0 && (st.recovering || s.Flags&flags == transport.Judges)
}

// ofOwnCluster reports whether a recovering node without a UUID can believe the UUID in s. A lone node that it has
// never met may be left over from another cluster.
func (st *state) ofOwnCluster(peer wire.NodeID, s transport.Standing) bool {
	agreeing := 0
	for _, other := range st.heard {
		if other.Founding == s.Founding {
			agreeing++
		}
	}
	return st.own.met[peer].directory == s.Directory || agreeing >= st.recoveryQuorum
}

const fromElsewhere = "one of the two data directories is from an earlier bootstrap or from another cluster with this id; " +
	"if it is the other node's, move that directory away and start the node on an empty one; " +
	"otherwise correct the members' addresses"

// lacksUUID returns this node's refusal of a peer whose cluster has confirmed a UUID, although this node has none.
func lacksUUID(peer wire.NodeID, uuid uint64) error {
	return transport.Refuse(transport.RejectFounding,
		"this node has data but no cluster UUID, while every member of node %d's cluster has %016x: if that is the right "+
			"cluster, move this node's data directory away and start it on an empty one; otherwise correct the members' addresses",
		peer, uuid)
}

// checkUUID handles the case where this node and the peer both have data, but at least one of them has no cluster UUID.
func (d *decision) checkUUID(peer wire.NodeID, s transport.Standing) error {
	const new = transport.Empty | transport.Suspect | transport.Joining
	// This node has no UUID, although every member of the peer's cluster has stored one.
	lacks := d.own.uuid == 0 && s.Flags&transport.Closed != 0
	if d.recovering && !d.joining && d.own.uuid == 0 && s.Founding != 0 && !d.ofOwnCluster(peer, s) {
		return ErrWait
	}
	if d.recovering || d.joining || (s.Flags&new != 0 || d.empty) && !lacks {
		return nil
	}
	switch {
	case s.Flags&transport.Forgotten != 0:
		return transport.Refuse(transport.RejectFounding,
			"node %d remembers this node on another data directory: "+fromElsewhere, peer)
	case s.Founding == 0 && d.own.confirmed:
		return transport.Refuse(transport.RejectFounding,
			"node %d has data but no cluster UUID, while every member of node %d's cluster has %016x: "+fromElsewhere,
			peer, d.node, d.own.uuid)
	case lacks && s.Flags&(transport.Judges|flagRemoved) == transport.Judges && d.own.met[peer].directory == s.Directory:
		// This node has met the peer before, so it belongs to the cluster, and it must once have stored the UUID.
		return d.startRecovery(fmt.Sprintf("node %d knows that this node has stored the cluster UUID, which it now "+
			"lacks: its data directory is an older copy", peer))
	case lacks:
		return lacksUUID(peer, s.Founding)
	case s.Founding != 0 && d.own.uuid == 0 && s.Flags&transport.Judges == 0:
		return ErrWait // the peer has not yet said whether it remembers this node
	}
	return nil
}

// Learned records a cluster UUID read from the log or a snapshot, and returns once it is durable. It never replaces a
// UUID that is confirmed or that a joining node got from its peers, because the data may be an earlier cluster's.
func (b *Registry) Learned(uuid uint64, confirmed bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.own.uuid != 0 && b.own.uuid != uuid && (b.own.confirmed || b.c.Joining || !confirmed) {
		return nil
	}
	b.learned = record{uuid: uuid, confirmed: confirmed}
	return b.saveLearned()
}

// Refounded is called before the node meets a peer, with the UUID of the last recovery as a new cluster that its log
// records. The identity file may lack that UUID if it was lost, or if v0.2.0 wrote the directory.
//
// A node that fetches its log from peers may not have reached the last recovery yet, so it prefers its identity file.
// That applies to a joining node, and to any node that has had peers, because it may have lost its log since.
func (b *Registry) Refounded(uuid uint64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	joined := b.c.Joining && !b.older
	hadPeers := b.own.confirmed && len(b.own.met) > 0
	if joined || hadPeers {
		return nil
	}
	b.learned = record{uuid: uuid, confirmed: true}
	return b.saveLearned()
}

// saveLearned saves the UUID learned from the log. Peers don't see the UUID until it is saved.
func (b *Registry) saveLearned() error {
	l := b.learned
	if l.uuid == 0 || b.own.uuid == l.uuid && (b.own.confirmed || !l.confirmed) {
		return nil
	}
	err := b.put(func(r *record) { r.uuid, r.confirmed = l.uuid, l.confirmed })
	if err == nil {
		b.learned = record{}
	}
	return err
}

// RetrySave retries a save that failed in Learned. It reports whether the cluster UUID is confirmed, after which it
// never needs to be called again.
func (b *Registry) RetrySave() (confirmed bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.saveLearned() == nil && b.own.confirmed
}

// PeersToPoll returns the members whose identity should be requested again: those that don't have this node's cluster
// UUID yet, or all of them while this node has no UUID or does not know whether it may vote. Rejected peers are
// included only if refused is set.
func (b *Registry) PeersToPoll(members []wire.NodeID, refused bool) (ids []wire.NodeID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	unsure := b.own.uuid == 0 || b.empty && !b.own.cleared && !b.c.Joining
	for _, id := range members {
		s, ok := b.heard[id]
		if ok && id != b.c.Node && (unsure || s.Founding != b.own.uuid || b.refused[id]) &&
			(refused || !b.refused[id]) {
			ids = append(ids, id)
		}
	}
	return ids
}

// AwaitsUUID reports whether the cluster has no UUID yet, but will choose one as soon as it has a leader.
func (b *Registry) AwaitsUUID() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.own.uuid == 0
}

// Next returns what the leader should propose now to establish the cluster UUID:
//
//   - a new UUID, if there is none yet;
//   - the UUID's confirmation (wire.FoundingClosed), once every member has the UUID;
//   - otherwise nothing, and the returned UUID is 0.
func (b *Registry) Next(members []wire.NodeID) (uuid uint64, step wire.FoundingStep) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.own.confirmed {
		return 0, 0
	}
	all := true // every member has this node's UUID
	for _, id := range members {
		if id == b.c.Node {
			continue
		}
		s := b.heard[id]
		if s.Founding != 0 && b.own.uuid == 0 && !b.refused[id] {
			return 0, 0 // a UUID already exists, and this node is about to adopt it
		}
		all = all && s.Founding == b.own.uuid && !b.refused[id]
	}
	switch {
	case b.own.uuid == 0:
		if b.proposal == 0 {
			b.proposal = b.randomID() | wire.FoundingMin
		}
		return b.proposal, wire.FoundingOpen
	case all:
		return b.own.uuid, wire.FoundingClosed
	}
	return 0, 0
}
