package adminapi

import "github.com/paxbench/paxbench/wire"

// Build describes what a node has found out about the build of its typed state machine.
type Build struct {
	// Objection says why the node takes no snapshots and holds the upgrade back, and what to do.
	Objection string `json:"objection,omitempty"`
	// OtherSchema lists the peers that block the upgrade, because they have the same version but other declarations.
	OtherSchema []wire.NodeID `json:"other_schema,omitempty"`
	// Dropped names a new field whose values are dropped, while no member runs the previous build.
	Dropped string `json:"dropped,omitempty"`
	// Migrates reports that a migration is pending too, so those values may be data that was meant to move.
	Migrates bool `json:"migrates,omitempty"`
	// Diverged reports that a peer's state differed from the node's when they were last compared.
	Diverged bool `json:"diverged,omitempty"`
}
