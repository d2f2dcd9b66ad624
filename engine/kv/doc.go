// Package kv provides two state machines. KV is a key-value store. Null executes nothing and only counts commands, so
// it measures the cost of replication alone. Package diskkv keeps the same store on disk, and package kvclient is a
// typed client for it.
//
// Both are designed to be audited:
//
//   - Each key has a version, which rises by one with each write or deletion. A lost or duplicated write shows up as a
//     version that differs from the one that clients received.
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
//	op             arguments                                       value in the result
//	get                                                            the key's value
//	put            value
//	delete
//	cas            expect u8 | uvarint length | old | new          on a mismatch, the current value
//	incr           delta i64, little endian                        the new value (8 bytes)
//	put if         conditions u8 | uvarint version, ttl | value
//	delete if      uvarint version
//	delete prefix  first key                                       more u8 | next key
//	once           the first 32 bytes of a receipt | command       that of the command
//	compact                                                        more u8
//	quota          uvarint bytes
//	ceiling        uvarint bytes
//	purge receipts uvarint part, seconds since 1970                most were old u8
//	tick           uvarint time, step, [slack]                     more u8 | [uvarint longest next step]
//
// The last five have an empty key, and other times are in milliseconds. In place of a version, the result of a prefix deletion
// or a compaction has the number of keys, and that of a tick the time.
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
// The functions that encode the others describe them. A malformed command changes nothing and returns StatusMalformed.
//
// # Levels
//
// A store executes each batch by the rules of its level (wire.Batch.Level), so that an old log has the results that it had.
// The level is part of the state, and never falls. The engine gives every new batch at least level 6. A state machine that
// wraps a store must embed *KV, or the engine neither raises the level nor makes keys expire.
//
// At level 0, which is that of a store before its first batch, there are only the operations up to OpMulti. Level 1 adds
// the others.
//
// Level 2 adds the parts of a tick in brackets. A multi is then executed only if the values that it gets fit in the reply,
// or if it has the reply to itself.
//
// Level 3 adds the commands with which package kvclient acquires and releases locks. Their queues are records under keys
// that start with "\xff\xff", so snapshots hold them like any other key.
//
// Level 4 adds the ceiling, a second quota that the engine sets while the nodes are short of memory or disk space.
//
// Level 5 drops old receipts of idempotency keys, and lets a lock that is a conditional write exceed the ceiling.
//
// Level 6 lets the proposer of a prefix deletion, a compaction or a tick limit its step, in a header after the first byte.
// DecodeCommand skips that header. A tick with a key and no arguments deletes only that key, if it has expired.
//
// # Versions
//
// A result contains the key's version after the command. A deleted key keeps its record and its version until a
// compaction purges it. A key without a record has the highest version that was ever purged, at first 0. A key's version
// therefore never falls or repeats, and can serve as a fencing token. A condition on the version fails if the key was
// written meanwhile, even if it was then deleted and purged. For a key without a value, it can also fail because other
// keys were purged. Expiry counts as a deletion.
//
// After a restore or a refound, writes count from Stats.Base, which is above any version that the old cluster may have
// handed out. A key that has a value keeps its version until then.
//
// # Queries
//
//	query   request                                           answer
//	get     op u8 | key                                       status u8 | uvarint version | uvarint slot | value
//	scan    op u8 | uvarint from | uvarint limit | values u8  see ScanPage
//	range   op u8 | uvarint limit, length | prefix | from     see RangePage
//	live    op u8 | uvarint budget | the same                 see RangePage
//	digest  op u8                                             hash u64 | uvarint slot, rows, commands
//	stats   op u8                                             the fields of Stats, as uvarints
//
// A scan returns records in the order of their creation. Each has a row number, which is the same on all replicas and is
// never reused, so consecutive pages contain every record exactly once, even while writes continue. A range query
// returns them in key order, and a live query leaves out the deleted keys.
//
// # Structure
//
// The executor (executor.go) holds all logic, and changes keys only in its method change. It keeps the records in a store
// (store.go), which is in memory (memory.go) or on disk (disk.go). What was different below level 6 is in old_levels.go.
//
// In memory, a key takes about 110 bytes if the key and its value total at most 32 bytes. Larger ones grow in steps of
// 64 bytes. Values are overwritten in place, so an overwrite of similar size allocates nothing. Once purged keys take a
// fifth of the memory, the others are copied and the old memory is freed. That happens in small steps, as growth does, so
// no command waits for millions of keys to be moved.
//
// KV.Snapshot copies only one pointer per 4096 keys. While a snapshot is open, the first write to a key allocates a new
// record and leaves the old one to the snapshot. Writing a snapshot out temporarily takes another 8 bytes per key.
// Replicas in the same state write the same records, but from level 1 on the two stores write them in different orders.
package kv
