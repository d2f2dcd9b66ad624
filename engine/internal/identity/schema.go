package identity

import (
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/base/feature"
	"github.com/paxbench/paxbench/wire"
)

// A typed state machine adds two conditions for a rise of the levels: every member has checked its build against the
// data, and all builds have the same schema. Whichever node leads can then record its own.

const schemaKey = "schema"

// holds reports whether the node keeps the cluster's levels from rising.
func (a *Agreement) holds() bool {
	upgrading := !a.Stored.levels().Covers(a.Supported())
	return a.Hold || (a.unchecked && upgrading)
}

// offerOf returns the levels to which a peer lets the cluster rise.
func (a *Agreement) offerOf(peer wire.NodeID, text transport.Details) Levels {
	theirs := text.Get(schemaKey)
	a.schemaless.Store(peer, theirs == "")
	// A state machine in a wrapper has no schema, and would stop at the first one in the log.
	exempt := supportedIn(text).Level < feature.Schemas || a.Own[Auxiliary] != "none"
	unknown := theirs == "" || a.schema == ""
	if theirs == a.schema || (unknown && exempt) {
		return offeredIn(text)
	}
	blocksRise := supportedIn(text) == a.Supported() && !a.Stored.levels().Covers(a.Supported())
	if blocksRise && a.Log != nil && !a.warnedOfSchema {
		a.warnedOfSchema = true
		a.Log.Warn("a peer's build has the same state machine version but other declarations, so the upgrade waits: "+
			"run the same build on all nodes", "peer", uint32(peer), versionKey, a.Version)
	}
	return Levels{}
}

// Schemaless reports whether a peer is known to run no typed state machine. It is safe for concurrent use.
func (a *Agreement) Schemaless(peer wire.NodeID) bool {
	lacks, _ := a.schemaless.Load(peer)
	return lacks == true
}

// SetSchema sets the digest of this build's schemas, and whether the build has been checked against the data.
func (b *Registry) SetSchema(digest string, checked bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	a := b.c.Descriptor
	held := a.holds()
	started := a.schema != ""
	a.schema = digest
	a.unchecked = !checked
	b.publishDescriptor(started && held != a.holds())
}

// SetSchema is like Registry.SetSchema.
func (x *Exchange) SetSchema(digest string, checked bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.a.schema = digest
	x.a.unchecked = !checked
}
