package apply

import (
	"fmt"
	"runtime/debug"
	"time"

	"github.com/paxbench/paxbench/internal/aligned"
)

// userCall identifies the application code that the applier is currently running.
type userCall uint32

const (
	callNone userCall = iota // no state machine call, but possibly a completion callback
	callApply
	callQuery
	callHash
	callSnapshot
	callRestore
	callCommit
	callCheck
	callMigrate
)

var callNames = [...]string{"a callback of a command, block or query", "StateMachine.Apply", "StateMachine.Query",
	"Hasher.StateHash", "StateMachine.Snapshot", "StateMachine.Restore", "DiskStateMachine.Commit", "Checker.Check",
	"Migrator.MigrateVersion"}

// BusyWith returns the name of the application call that the applier is running.
func (a *Applier) BusyWith() string { return callNames[a.calling.Load()] }

// enter records which state machine method the applier is about to call. Pass callNone after the method returns.
func (a *Applier) enter(c userCall) {
	a.lap()
	a.calling.Store(uint32(c))
}

// stopwatch divides the time within Applier.Step among the calls of the state machine.
type stopwatch struct {
	running bool
	last    int64 // the latest reading of the clock
	nanos   [len(callNames)]aligned.Uint64
}

// lap charges the time since the previous lap to the current call.
func (a *Applier) lap() {
	if w := &a.watch; w.running {
		now := a.host.Now()
		w.nanos[a.calling.Load()].Add(uint64(now - w.last))
		w.last = now
	}
}

// Times holds an applier's busy time since its start, in nanoseconds.
type Times struct{ Apply, Query, Commit, Snapshot, Other uint64 }

// Times returns the time spent so far, without the call that is running.
func (a *Applier) Times() Times {
	of := func(c userCall) uint64 { return a.watch.nanos[c].Load() }
	return Times{of(callApply) + of(callMigrate), of(callQuery), of(callCommit), of(callSnapshot) + of(callRestore),
		of(callNone) + of(callHash) + of(callCheck)}
}

// panicLogPause is the minimum interval between logged panics. Without it, a client could flood the log with bad
// queries.
const panicLogPause = int64(time.Second)

// panicked logs a recovered panic, at most once per panicLogPause.
func (a *Applier) panicked(method string, v any) {
	now := a.host.Now()
	if last := a.panicAt.Load(); last != 0 && now-last < panicLogPause {
		return
	}
	a.panicAt.Store(now)
	a.log.Error("the state machine panicked; the node keeps running", "method", method, "panic", fmt.Sprint(v),
		"stack", string(debug.Stack()))
}

// stopOn stops the node if err, an error of the state machine, is not nil.
func (a *Applier) stopOn(err error) {
	if err != nil {
		a.dead = true
		a.snapshots.Fail(err)
	}
}
