// Package feature is the table of the cluster levels from which features are in force. Code compares a level with the
// feature that it depends on, never with a number. A released row never changes.
package feature

// Highest is the highest level that this build supports. Builds up to v0.3.0 support level 0.
const Highest = 7

// Lowest is the level of the last release. A node refuses a peer whose build supports less, so code that does not replay
// the log or read a file may use every feature up to this level without asking.
const Lowest = 6

// Level 1, released in v0.4.0.
const (
	ForwardedChanges = 1 // a leader accepts membership changes that a follower forwards
	Coordination     = 1 // kv: versions as conditions, expiry, prefix deletion, receipts, compaction and the quota
)

// Level 2, released in v0.5.0.
const (
	ResultHash   = 2 // replicas keep a hash of their results
	HashExchange = 2 // replicas send each other their state hashes
	VoteRequests = 2 // every member answers a node that asks for votes after a power loss
	ClockSlack   = 2 // kv: a tick may take a longer step after a slow commit
	TxnValues    = 2 // kv: a transaction reserves space in the reply for the values that it gets
)

// Level 3, released in v0.6.0.
const (
	Recovery       = 3 // a node recovers lost votes after any membership history, and in a cluster of two
	Fences         = 3 // a block may have a fence; see wire.Block.Fence
	OwnKinds       = 3 // every message and every directive has a kind of its own
	UnusedIDs      = 3 // a new node may take any ID that was never used
	InvitationUUID = 3 // an invitation is bound to the cluster UUID
	LongLog        = 3 // the log may grow beyond what fits in memory
	ResultDigest   = 3 // a backup's digest has the hash of the results, if the state machine has no hash
	LockQueues     = 3 // kv: waiters for a lock form a queue
	ReceiptSkew    = 3 // kv: a receipt from the future does not block its list
	ValueFiles     = 3 // kv: a store on disk keeps long values in files of their own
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
	SizedSteps   = 6 // kv: the proposer states the size of a step of cleanup, and may expire one key ahead of the others
	InviteChecks = 6 // before a leader invites a node, it asks the groups to which it does not belong
)

// Level 7, unreleased.
const (
	Divergence  = 7 // replicas compare typed states of every size, and one that differs stops
	Renumbering = 7 // the slots of a recovered cluster jump, and the versions of its keys with them
	QuorumTime  = 7 // the voters tell each other their clocks, and the time is that of a majority
)
