package apply

import (
	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/wire"
)

// shared holds the state that other goroutines read or set. The applier writes each field, unless noted otherwise.
type shared struct {
	applied   aligned.Uint64           // last applied slot
	installed aligned.Uint64           // slot of the last restored snapshot; stored before applied
	restored  atomic.Pointer[Restored] // the last restored snapshot; stored before installed
	commands  aligned.Uint64           // commands executed up to the applied slot
	sessions  aligned.Int64            // open sessions
	time      aligned.Int64            // see Time
	portion   aligned.Int64            // see Portion
	backlog   budget.Account           // see Backlog; increased by Chosen

	level         atomic.Uint32 // the highest level of a batch that has reached Apply
	version       atomic.Int32  // see Version
	hashing       atomic.Bool   // the running hash of the results has started
	uuidConfirmed atomic.Bool
	wantApplied   atomic.Bool // set by ReportProgress
	jumping       atomic.Bool // Applier.jump is set
	snapAsked     atomic.Bool // an itemSnapshot is in the mailbox; set by the caller that queues it
	dropQueued    atomic.Bool // set by DropQueued

}

// Applied returns the last applied slot.
func (a *Applier) Applied() wire.Slot { return wire.Slot(a.shared.applied.Load()) }

// Installed returns the last snapshot that Restore has restored, or nil if its slot is not later than the given one. The
// snapshot is visible here before Applied reaches its slot.
func (a *Applier) Installed(after wire.Slot) *Restored {
	if wire.Slot(a.shared.installed.Load()) <= after {
		return nil
	}
	return a.shared.restored.Load()
}

// Commands returns the number of commands executed up to the applied slot.
func (a *Applier) Commands() uint64 { return a.shared.commands.Load() }

// Sessions returns the number of open sessions.
func (a *Applier) Sessions() int { return int(a.shared.sessions.Load()) }

// Portion returns how many single commands to put in one slot, so that their results stay within ResultsBytesMax.
func (a *Applier) Portion() int { return int(a.shared.portion.Load()) }

// Backlog returns the total size of the chosen slots that are waiting to be applied.
func (a *Applier) Backlog() int64 { return a.shared.backlog.Used() }

// Room returns how much the backlog may grow within the node's memory budget.
func (a *Applier) Room() int64 { return a.shared.backlog.Room() }

// UUIDConfirmed reports whether the log records that every member has stored the cluster UUID.
func (a *Applier) UUIDConfirmed() bool { return a.shared.uuidConfirmed.Load() }

// ReportProgress requests one call to Host.Progressed, at the end of the current or the next Step.
func (a *Applier) ReportProgress() { a.shared.wantApplied.Store(true) }

// Turn returns a number that changes with each item that the applier handles, or 0 if it is idle.
func (a *Applier) Turn() uint32 { return a.turn.Load() }

// Busy reports whether the applier has work.
func (a *Applier) Busy() bool { return a.turn.Load() != 0 || a.Backlog() > 0 }

// Time returns the replicated time in nanoseconds since the Unix epoch, or 0 if the group has none.
func (a *Applier) Time() int64 { return a.shared.time.Load() }

// Clocked reports whether the state machine uses the replicated time.
func (a *Applier) Clocked() bool { return a.clocked != nil }
