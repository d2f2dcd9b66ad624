package upkeep

import (
	"log/slog"

	"github.com/paxbench/paxbench/internal/feature"
)

// Typed is the state machine of package typed. It can describe its commands and types in a schema, which the leader
// records in the log for each version. docs/internals/schemas.md explains the design.
type Typed interface {
	// UseBuild is called before any other method. It returns an error if the declarations are incomplete.
	UseBuild(Build) error
	// Schema returns the schema of the build's highest version.
	Schema() []byte

	// HasSchema reports whether the state holds the schema of the version in force.
	HasSchema() bool
	// RecordSchema puts a schema from the log in force. If its version, to, is above from, it also does the work of
	// MigrateVersion. It returns an error if this build does not fit the schema.
	RecordSchema(from, to int, schema []byte) error
	// Edited reports whether this build seems to be another than the one that the log was written for. It is cheap.
	Edited() bool
	// Objection returns why the state must be neither saved nor upgraded, if that is known. It is cheap.
	Objection() error
	// CheckLog returns an error if this build seems to have dropped the data of a command. final says that the node has
	// caught up.
	CheckLog(final bool) error
	// Dropped reports whether a command has filled a new field. It is cheap unless search is set, but then misses what is
	// in a collection or behind a pointer.
	Dropped(search bool) Drop
	// TryMigration migrates copies of the state, and compares them.
	TryMigration(from, to int) error

	// HashState encodes the whole state, so it is costly.
	HashState() (StateHash, error)
	// HashLater returns a function that gives the present result of HashState, and may run beside the other methods. If
	// Clones is true, that function does most of the work.
	HashLater() (func() (StateHash, error), error)
	// Partial returns StateHash.Partial. It is cheap.
	Partial() bool
	// Clones reports whether the state can be copied quickly.
	Clones() bool
	// Outgrown reports whether the state was too large to wait for its hash, when it was last encoded or loaded.
	Outgrown() bool
	// ResultChecksum returns a checksum of the last Apply's results, without the texts of errors.
	ResultChecksum() uint32

	// TryEmptyArguments returns an error if a command panics for a zero or an empty argument, on a copy of the state.
	TryEmptyArguments() error
	// TryClone returns an error if a clone differs from the state. Clones must be true. unchanged, which may be nil,
	// returns an error if the clone has changed since.
	TryClone() (unchanged func() error, _ error)
}

// Replaying is a Typed that is not saved when its node closes.
type Replaying interface{ Replays() }

// Drop describes a value that a command has put in a field which the version in force lacks.
type Drop struct {
	Field    string // "" if there is no such value
	Migrates bool   // a migration is pending, so the value may be data that was meant to move
}

// SchemaSnapshot starts the snapshot of a Typed that has a schema.
const SchemaSnapshot = "typed 2\n"

// PlainSnapshot starts the snapshot of a Typed that has none, such as an empty one.
const PlainSnapshot = "typed 1\n"

// Build is what a Typed needs from the node's configuration.
type Build struct {
	Version, VersionMin int
	// Stored returns the levels below which the node cannot be rolled back. It is nil outside a node, and so is Log.
	Stored func() feature.Levels
	Log    *slog.Logger
	Dir    string // the data directory; it is empty outside a node
}

// StateHash describes the state of a Typed.
type StateHash struct {
	Sum     uint64
	Bytes   int  // the size of the encoding
	Partial bool // Sum leaves out values whose encoding may vary
	Unsaved bool // a field has begun to hold data, which the next build must find in a snapshot
}
