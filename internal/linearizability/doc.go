// Package linearizability checks histories for linearizability.
//
// It has two independent checkers. They share only the model of a single operation (model.go), which a test compares
// with package kv.
//
// BySlot trusts the slot numbers in the replies and checks everything that follows from them, in linear time after
// sorting:
//
//   - Order: a call that was sent after another call's reply must come later in the log. A linearizable query must read
//     at or after every slot that was known when it was sent. A stale query may read at any slot before it was
//     answered, and its result must match the state at that slot.
//   - Once: no log position and no pair of session and sequence number is acknowledged twice.
//   - Results: replaying a key's operations in log order must give the results that the clients saw. Each missing
//     version must be explained by a separate operation with an unknown outcome that was sent early enough.
//
// ByKey ignores slot numbers. It passes each key's operations to porcupine (by Anish Athalye; the Wing and Gong
// algorithm with Lowe's cache), which searches for any order that agrees with real time and with the results. That
// search is exponential in the worst case. To keep it linear, ByKey splits a key's operations into windows of
// consecutive versions, which must also be consecutive in any linearization. A separate check confirms that real time
// agrees with the order of the windows. An operation with an unknown outcome is considered only where a version is
// missing, because it cannot have taken effect anywhere else. ByKey always has a time limit, and reports the keys that
// it could not decide in time.
//
// Both checkers are sound: everything that they report is a real violation. They are not complete. For keys that were
// not sampled, only the Order and Once rules are checked. A violation among operations after the recording's cut
// (history.Tail.Cut) goes unnoticed.
package linearizability
