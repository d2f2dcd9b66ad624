// Package kv provides two state machines. KV is a key-value store. Null executes nothing and only counts commands, so
// it measures the cost of replication alone. Package diskkv keeps the same store on disk, and package kvclient is a
// typed client for it.
//
// Both are designed to be audited:
//
//   - Each key has a version, which counts all writes to that key and is not reset by a deletion. A lost or duplicated
//     write shows up as a version that differs from the one that clients received.
//   - Null counts the commands of each session and sums their sequence numbers. A lost or duplicated block changes the
//     count or the sum.
//   - Both keep a running hash of every applied slot, including the results (StateHash). Replicas that applied the same
//     log have the same hash.
//
// # Commands and results of KV
//
//	command = op u8 | uvarint key length | key | arguments
//	result  = status u8 | uvarint version | value
//
//	op      arguments                               value in the result
//	get                                             the key's value
//	put     value
//	delete
//	cas     expect u8 | uvarint length | old | new  on a mismatch, the current value
//	incr    delta i64, little endian                the new value (8 bytes)
//
// A multi has no key. In its lists and its result, each item is prefixed with its uvarint length:
//
//	multi  = op u8 | uvarint n | n guards | uvarint n | n commands | uvarint n | n commands
//	guard  = kind u8 | uvarint key length | key | operand
//	         (the operand is uvarint length | value for GuardEquals, and uvarint version for GuardVersion)
//	result = status u8 | 0 | uvarint n | n results
//
// The operations behave as follows:
//
//   - put creates or replaces a value.
//   - delete removes a value, or returns StatusNotFound if there is none.
//   - cas writes new if the current value equals old. If expect is 0, it writes new only if the key has no value.
//   - incr treats the value as an 8-byte little-endian integer, and a missing value as 0. It wraps around on overflow.
//   - multi atomically executes its first list if all guards hold. Otherwise it executes its second list and returns
//     StatusGuard. This is MultiOp from "Paxos Made Live", section 5.6.
//
// A malformed command changes nothing and returns StatusMalformed. A result contains the key's version after the
// command, which is 0 if the key was never written.
//
// # Queries
//
//	query   request                                           answer
//	get     op u8 | key                                       status u8 | uvarint version | uvarint slot | value
//	scan    op u8 | uvarint from | uvarint limit | values u8  see ScanPage
//	range   op u8 | uvarint limit, length | prefix | from     see RangePage
//	digest  op u8                                             hash u64 | uvarint slot, rows, commands
//
// A scan returns keys in the order of their creation. That order is the same on all replicas and never changes, so
// consecutive pages contain every key exactly once, even while writes continue. A range query returns keys in key
// order.
//
// # Memory
//
// Keys are never freed, because a deleted key keeps its name and version. A key takes about 110 bytes if the key and
// its value total at most 32 bytes. Larger ones grow in steps of 64 bytes. Values are overwritten in place, so an
// overwrite of similar size allocates nothing. The memory of records up to 256 bytes is reused for other records of the
// same size.
//
// The state grows incrementally, so no command waits for millions of keys to be moved.
//
// # Snapshots
//
// Snapshot copies only one pointer per 4096 keys. While a snapshot is open, the first write to a key allocates a new
// record and leaves the old one to the snapshot. Writing a snapshot out temporarily takes another 8 bytes per key. A
// snapshot lists the keys in the order of their creation, so replicas in the same state produce identical bytes.
package kv
