// Package budget divides the memory that a node may use beside its state. docs/operate/sizing.md describes it for
// operators.
//
// Each stage of the node has a Pool of its own, so no stage waits for memory that an earlier one holds, and the budget
// cannot deadlock. The groups share each pool through an Account. Messages without a value are not charged.
package budget

// Bounds of a budget, in bytes.
const (
	Default = 1 << 30
	Min     = 64 << 20
)

// Needed returns the smallest budget for a node with the given number of groups and size of a batch.
func Needed(groups, batchBytes int) int64 {
	const groupBytes = 64 << 10
	return max(Min, int64(groups)*groupBytes, 32*int64(batchBytes))
}

// Budget holds the pools of one node. In the zero value, all are unlimited.
type Budget struct {
	Total int64
	Pools []*Pool // all of the following

	Uploads  *Pool // large frames that are arriving from clients
	Calls    *Pool // blocks that Group.Do may have to send again
	Requests *Pool // blocks that wait for a loop, and pending queries
	Batches  *Pool // blocks that wait for a slot
	Replies  *Pool // frames that wait for a client to read them
	HTTP     *Pool // bodies and responses of the HTTP API
	Watches  *Pool // recent changes of watched keys

	Inbox  *Pool // values from peers that wait for a loop
	Links  *Pool // frames that wait for a link to a peer
	Votes  *Pool // values above the chosen prefix
	Sync   *Pool // records that wait for the disk
	Apply  *Pool // chosen values that wait for the state machine
	Reload *Pool // values that are being read back from the log
	Chunks *Pool // received parts of snapshots that wait for the disk

	Cache  *Pool // applied values, and buffers that are kept for reuse
	Stores *Pool // caches and write buffers of the stores on disk
}

// New divides total bytes for a node with the given number of groups.
func New(total int64, groups int) Budget {
	b := Budget{Total: total}
	pool := func(name string, sixtyFourths int64, holders int) *Pool {
		p := NewPool(name, total/64*sixtyFourths, holders)
		b.Pools = append(b.Pools, p)
		return p
	}
	b.Uploads = pool("uploads", 2, 1)
	b.Calls = pool("calls", 2, groups)
	b.Requests = pool("requests", 4, groups)
	b.Batches = pool("batches", 4, groups)
	b.Replies = pool("replies", 4, 1)
	b.HTTP = pool("http", 6, 1)
	b.Watches = pool("watches", 2, groups)
	b.Inbox = pool("inbox", 3, groups)
	b.Links = pool("links", 4, 1)
	b.Votes = pool("votes", 3, groups)
	b.Sync = pool("sync", 4, groups+1) // even a single group must leave a reserve for catching up
	b.Apply = pool("apply", 4, groups)
	b.Reload = pool("reload", 1, groups)
	b.Chunks = pool("chunks", 2, groups)
	b.Cache = pool("cache", 3, 2*groups) // a loop and an applier for each group
	b.Stores = pool("stores", 16, 1)
	return b
}

// Tail returns how much of its log each group may keep in memory at all times, up to the given bytes. All of them
// together then fill a quarter of the cache.
func (b *Budget) Tail(most int64) int64 {
	if b.Cache == nil {
		return most
	}
	return min(most, 2*b.Cache.share)
}

// Scale converts a limit that suits the default budget to one that suits total bytes. It never raises the limit.
func Scale(limit int, total int64) int {
	return int(max(int64(limit)*min(total, Default)/Default, 1))
}
