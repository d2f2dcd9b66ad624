package identity

import (
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// A typed state machine adds two conditions for a rise of the levels: every member has checked its build against the
// data, and all builds have the same schema. Whichever node leads can then record its own.

const schemaKey = "schema"

// Stage is how far a member is from letting this node's version come into force. The lowest stage is the cluster's.
type Stage int32

const (
	OtherVersion Stage = iota // its build has another version
	OtherSchema               // its build has the same version, but other declarations
	Objecting                 // it has found a fault in the build
	Holding                   // the operator holds the upgrade back
	Unknown                   // this node has not heard from it
	Checking                  // it is checking the build against the data and the peers
	Offering
)

// holdReasons has the values of holdsKey.
var holdReasons = map[Stage]string{Objecting: "objecting", Holding: "yes", Checking: "checking"}

// holds returns why the node keeps the cluster's levels from rising, or "" if it does not.
func (a *Agreement) holds() string {
	upgrading := !a.Stored.levels().Covers(a.Supported())
	switch {
	case a.Hold && a.stage != Objecting:
		return holdReasons[Holding]
	case upgrading:
		return holdReasons[a.stage]
	}
	return ""
}

// offerOf returns the levels to which a peer lets the cluster rise.
func (a *Agreement) offerOf(peer wire.NodeID, text transport.Details) Levels {
	stage := a.stageIn(text)
	a.stages.Store(peer, stage)
	a.schemaless.Store(peer, text.Get(schemaKey) == "")
	if a.fitsSchema(text) {
		return offeredIn(text)
	}
	blocksRise := stage == OtherSchema && !a.Stored.levels().Covers(a.Supported())
	if blocksRise && a.Log != nil && !a.warnedOfSchema {
		a.warnedOfSchema = true
		a.Log.Warn("a peer's build has the same state machine version but other declarations, so the upgrade waits: "+
			"run the same build on all nodes", "peer", uint32(peer), versionKey, a.Version)
	}
	return Levels{}
}

// fitsSchema reports whether the author of text could execute this build's schemas.
func (a *Agreement) fitsSchema(text transport.Details) bool {
	theirs := text.Get(schemaKey)
	// A state machine in a wrapper has no schema, and would stop at the first one in the log.
	exempt := a.Own[Auxiliary] != "none"
	unknown := theirs == "" || a.schema == ""
	return theirs == a.schema || (unknown && exempt)
}

func (a *Agreement) stageIn(text transport.Details) Stage {
	if supportedIn(text).Version != a.Version {
		return OtherVersion
	}
	if !a.fitsSchema(text) {
		return OtherSchema
	}
	switch text.Get(holdsKey) {
	case "":
		return Offering
	case holdReasons[Checking]:
		return Checking
	case holdReasons[Objecting]:
		return Objecting
	}
	return Holding
}

// StageOf returns the stage that a peer last presented. It is safe for concurrent use.
func (a *Agreement) StageOf(peer wire.NodeID) Stage {
	if stage, ok := a.stages.Load(peer); ok {
		return stage.(Stage)
	}
	return Unknown
}

// Schemaless reports whether a peer is known to run no typed state machine. It is safe for concurrent use.
func (a *Agreement) Schemaless(peer wire.NodeID) bool {
	lacks, _ := a.schemaless.Load(peer)
	return lacks == true
}

// SetSchema sets the digest of this build's schemas, and its stage.
func (b *Registry) SetSchema(digest string, stage Stage) {
	b.mu.Lock()
	defer b.mu.Unlock()
	a := b.c.Descriptor
	held := a.holds()
	started := a.schema != ""
	a.schema = digest
	a.stage = stage
	b.publishDescriptor(started && held != a.holds())
}

// SetSchema is like Registry.SetSchema.
func (x *Exchange) SetSchema(digest string, stage Stage) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.a.schema = digest
	x.a.stage = stage
}
