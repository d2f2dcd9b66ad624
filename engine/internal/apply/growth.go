package apply

import "github.com/paxbench/paxbench/engine/internal/upkeep"

// Bounded reports whether the state machine is an upkeep.Bounded.
func (a *Applier) Bounded() bool { return a.bounded != nil }

// Ceiling returns the ceiling of such a state machine at the applied slot, or 0 if there is none.
func (a *Applier) Ceiling() uint64 { return a.shared.ceiling.Load() }

// ReceiptLists returns [upkeep.Growth.ReceiptLists] at the applied slot, or 0 for any other state machine.
func (a *Applier) ReceiptLists() uint64 { return a.shared.receiptLists.Load() }

// ReceiptMemory does the same for [upkeep.Growth.ReceiptMemory].
func (a *Applier) ReceiptMemory() uint64 { return a.shared.receiptMemory.Load() }

// SaveMemory asks the applier to call [upkeep.Growth.SaveMemory], and passes the result to done.
func (a *Applier) SaveMemory(tight bool, done func(worked bool)) {
	a.ReadState(func(st *State, _ string) {
		done(st != nil && a.growth().SaveMemory(tight))
	})
}

func (a *Applier) growth() upkeep.Growth { return a.bounded.Growth() }
