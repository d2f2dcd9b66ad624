// Package feature is the table of the cluster levels from which features are in force. Code compares a level with the
// feature that it depends on, never with a number. A released row never changes. At or below Lowest, a row stays only
// while code needs it to replay old entries or to read old files.
package feature

// Highest is the highest level that this build supports. Builds up to v0.3.0 support level 0.
const Highest = 7

// Lowest is the level of the last release. A node refuses a peer whose build supports less, so code that does not replay
// the log or read a file may use every feature up to this level without asking.
const Lowest = 6

// Level 1, released in v0.4.0.
const (
	Coordination = 1 // kv: versions as conditions, expiry, prefix deletion, receipts, compaction and the quota
)

// Level 2, released in v0.5.0.
const (
	ResultHash = 2 // replicas keep a hash of their results
	ClockSlack = 2 // kv: a tick may take a longer step after a slow commit
	TxnValues  = 2 // kv: a transaction reserves space in the reply for the values that it gets
)

// Level 3, released in v0.6.0.
const (
	OwnKinds    = 3 // every directive has a kind of its own, which this build always writes
	LockQueues  = 3 // kv: waiters for a lock form a queue
	ReceiptSkew = 3 // kv: a receipt from the future does not block its list
	ValueFiles  = 3 // kv: a store on disk keeps long values in files of their own
)

// Level 4, released in v0.7.0.
const (
	Schemas  = 4 // typed: the log records the schema of each version, and replicas compare their states
	Shortage = 4 // kv: the store refuses to grow while a quorum is short of memory or disk space
)

// Level 5, released in v0.8.0.
const (
	ReceiptExpiry = 5 // kv: receipts go once they are old, without waiting for their list to fill
	SavedAtClose  = 5 // typed: a node that stops cleanly has recorded every slot that it knew to be chosen
	PlainLocks    = 5 // kv: a lock that is taken with a conditional write may exceed the ceiling
)

// Level 6, released in v0.9.0.
const (
	SizedSteps = 6 // kv: the proposer states the size of a step of cleanup, and may expire one key ahead of the others
)

// Level 7, unreleased.
const (
	Renumbering = 7 // the slots of a recovered cluster jump, and the versions of its keys with them
	QuorumTime  = 7 // the voters tell each other their clocks, and the time is that of a majority
)
