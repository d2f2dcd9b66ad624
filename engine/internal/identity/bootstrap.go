package identity

import (
	"maps"
	"slices"

	"github.com/paxbench/paxbench/engine/transport"
)

// This file keeps empty nodes from creating a cluster until one of them is asked to. It only delays the rules in empty.go,
// which still decide whether a node may vote. A request is never stored, so it cannot outlive the process that got it.

// bootstrapKey is the detail with which a node passes its request on to the other initial members.
const bootstrapKey = "bootstrap"

// isNew reports whether this node is an initial member whose directory shows no cluster.
func (st *state) isNew() bool {
	return st.empty && st.own.uuid == 0 && !st.recovering && !st.joining
}

// showsCluster reports whether a peer's identity proves that a cluster exists. A recovering peer without a UUID does not,
// because it may have been started with Rejoin on an empty directory.
func showsCluster(s transport.Standing) bool {
	return s.Founding != 0 || hasData(s) && s.Flags&transport.Suspect == 0
}

// requestsBootstrap reports whether this node asks its peers to create the cluster.
func (st *state) requestsBootstrap() bool {
	return st.requests > 0 && st.isNew() && len(st.missing()) == 0
}

// awaitsInit reports whether this node takes no part, because it has found no cluster and no node was asked to create one.
func (st *state) awaitsInit() bool {
	if !st.gated || !st.isNew() {
		return false
	}
	if st.recoveryQuorum == 0 { // the only initial member cannot recover, so it could only start a second cluster
		return st.requests == 0 || st.heardAny(showsCluster)
	}
	if st.own.cleared || st.requests > 0 || st.heardAny(showsCluster) {
		return false
	}
	for id, s := range st.heard {
		if s.Details.Get(bootstrapKey) != "" && slices.Contains(st.initialMembers, id) {
			return false
		}
	}
	return true
}

// AwaitsInit reports whether this node waits for a request to create its cluster. It takes no lock once the node has been
// part of one.
func (b *Registry) AwaitsInit() bool {
	if b.pastInit.Load() {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.pastInit.Store(!b.gated || !b.empty || b.own.uuid != 0 || b.joining)
	return b.awaitsInit()
}

// RequestBootstrap asks for the cluster to be created, until the caller withdraws the request.
func (b *Registry) RequestBootstrap() (withdraw func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.requests == 0 && b.unverified() {
		// The node may have waited for days. A peer that was empty then may have got its volume back since.
		b.heard = maps.Clone(b.heard)
		for id, s := range b.heard {
			if !showsCluster(s) {
				delete(b.heard, id)
			}
		}
	}
	b.requests++
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.requests--
	}
}
