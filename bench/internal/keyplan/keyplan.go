// Package keyplan holds the part of a load's configuration that the benchmark derives from a running store.
package keyplan

// Plan adapts a load's keys to a store. A load.Config has one, which hidden.In returns. The zero value suits an empty
// store without a quota.
type Plan struct {
	// KeyPrefix precedes the name of each key.
	KeyPrefix string

	// PurgedVersions and FirstVersions let a load recognize the write that creates a key in a store with deletions. Its
	// version is one above its group's entry in PurgedVersions, unless FirstVersions has the key. There, 0 means that the
	// key exists.
	PurgedVersions []uint64
	FirstVersions  map[uint32]uint64

	// InsertsMax, if set, limits the keys that YCSB adds. Further inserts overwrite the earlier ones.
	InsertsMax uint64
}
