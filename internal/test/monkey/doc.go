// Package monkey holds a test that plays a careless operator. It runs a seeded sequence of real paxbench commands
// against real processes under load, and makes the mistakes that operators make. It needs Linux. The nodes keep their
// state in memory, on disk, or both.
//
// The test keeps its own ledger of acknowledged writes, and checks four properties:
//
//  1. No acknowledged write is lost or read stale, unless a command warned of that beforehand.
//  2. No client gets acknowledgements from two diverged histories.
//  3. If status exits with 0, stopping any one node leaves the cluster writable.
//  4. No process panics or finds differing states, and following the printed advice makes the cluster healthy.
//
// Properties 1 and 2 are checked after every step, through every running process. Property 3 is checked after every
// step by pausing one node, and at the end by restarting each node in turn. For property 4, the operator undoes a
// mistake only when the output of status or of a stopped node points to it.
//
// The sequences stay within what docs/reference/faults.md promises to survive. In particular, at most one node at a
// time has lost data, unless the step is a disaster from which the operator recovers as a new cluster.
//
// A failing sequence is shortened by leaving out steps, and is then printed as a list of commands. The timing of real
// processes varies, so a replay may take a few tries.
//
//	make monkey SEQUENCES=300                                   # new seeds
//	make monkey SEED=17 SEQUENCES=1                             # one seed again
//	make monkey MONKEYFLAGS='-monkey.steps=three:0,wipe:2,stop:1' # a printed sequence
//	make monkey MONKEYFLAGS=-monkey.commit=9649f3bd             # an earlier build
//
// TestCoordination uses the same processes to check locks, conditions, expiry and watches under faults.
package monkey
