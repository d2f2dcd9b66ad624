// Package budget divides the memory that a node may use beside its state. docs/operate/sizing.md describes it for
// operators.
//
// The budget has three pools: for clients, for replication, and for the stores. Each stage of the node is a Part of one,
// and borrows the memory that the others do not use. It also has a reserve, so no stage depends on memory that an earlier
// one holds, and the budget cannot deadlock. The groups share each part through an Account. Messages without a value are
// not charged.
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

// Budget holds the parts of one node. In the zero value, all are unlimited.
type Budget struct {
	Total int64
	Parts []*Part // all of the following

	Uploads  *Part // large frames that are arriving from clients
	Calls    *Part // blocks that Group.Do may have to send again
	Requests *Part // blocks that wait for a loop, and pending queries
	Batches  *Part // blocks that wait for a slot
	Replies  *Part // frames that wait for a client to read them
	HTTP     *Part // bodies and responses of the HTTP API
	Watches  *Part // recent changes of watched keys

	Inbox  *Part // values from peers that wait for a loop
	Links  *Part // frames that wait for a link to a peer
	Votes  *Part // values above the chosen prefix, and collected promises and recovery replies
	Sync   *Part // records that wait for the disk
	Apply  *Part // chosen values that wait for the state machine
	Reload *Part // values that are being read back from the log
	Chunks *Part // received parts of snapshots that wait for the disk

	Cache  *Part // applied values, and buffers that are kept for reuse
	Stores *Part // caches and write buffers of the stores on disk, which divide its Share among themselves
}

// New divides total bytes for a node with the given number of groups.
func New(total int64, groups int) Budget {
	b := Budget{Total: total}
	clients := new(pool)
	replication := new(pool)
	stores := new(pool)
	part := func(of *pool, name string, sixtyFourths int64, holders int) *Part {
		p := of.add(name, total/64*sixtyFourths, holders)
		b.Parts = append(b.Parts, p)
		return p
	}
	b.Uploads = part(clients, "uploads", 2, 1)
	b.Calls = part(clients, "calls", 2, groups)
	b.Requests = part(clients, "requests", 4, groups)
	b.Batches = part(clients, "batches", 4, groups)
	b.Replies = part(clients, "replies", 4, 1)
	b.HTTP = part(clients, "http", 6, 1)
	b.Watches = part(clients, "watches", 2, groups)
	b.Inbox = part(replication, "inbox", 3, groups)
	b.Links = part(replication, "links", 4, 1)
	b.Votes = part(replication, "votes", 3, groups)
	b.Sync = part(replication, "sync", 4, groups+1) // even a single group must leave a reserve for catching up
	b.Apply = part(replication, "apply", 4, groups)
	b.Reload = part(replication, "reload", 1, groups)
	b.Chunks = part(replication, "chunks", 2, groups)
	b.Cache = part(replication, "cache", 3, 2*groups) // a loop and an applier for each group
	b.Stores = part(stores, "stores", 16, 1)
	return b
}

// Tail returns how much of its log each group may keep in memory at all times, up to the given bytes. All of them
// together then fill a quarter of the cache.
func (b *Budget) Tail(most int64) int64 {
	if b.Cache == nil {
		return most
	}
	return min(most, 2*b.Cache.portion)
}

// Scale converts a limit that suits the default budget to one that suits total bytes. It never raises the limit.
func Scale(limit int, total int64) int {
	return int(max(int64(limit)*min(total, Default)/Default, 1))
}
