package load

// This file holds the part of a load's configuration that only the benchmark sets.

// Plan is the hidden part of a load.Config, which hidden.In returns. The zero value suits an ordinary load on an empty
// store without a quota.
type Plan struct {
	// KeyPrefix precedes the name of each key.
	KeyPrefix string

	// PurgedVersions lets a load recognize the write that creates a key in a store with deletions. Its version is one
	// above its group's entry.
	PurgedVersions []uint64

	// InsertsMax, if set, limits the keys that YCSB adds. Further inserts overwrite the earlier ones.
	InsertsMax uint64

	// Duel marks a load that is meant to make proposers duel. Each client then stays at its first node. A client normally
	// leaves a slow node, so on a busy machine all of them can end up at one node, which has no proposer to duel with.
	Duel bool
}
