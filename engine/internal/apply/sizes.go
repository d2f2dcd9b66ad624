package apply

import (
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/internal/aligned"
)

// Sizes publishes how large an applier's state is, and how far it may grow.
type Sizes struct {
	a       *Applier
	sizer   api.Sizer      // nil if the state machine does not report its size
	bounded upkeep.Bounded // nil if the state machine is not one

	size          [4]aligned.Uint64 // see StateSize
	ceiling       aligned.Uint64    // see Ceiling
	receiptLists  aligned.Uint64    // see ReceiptLists
	receiptMemory aligned.Uint64    // see ReceiptMemory
	unsorted      aligned.Int64     // see Unsorted
}

// Bounded reports whether the state machine is an upkeep.Bounded.
func (z *Sizes) Bounded() bool { return z.bounded != nil }

// Ceiling returns the ceiling of such a state machine at the applied slot, or 0 if there is none.
func (z *Sizes) Ceiling() uint64 { return z.ceiling.Load() }

// ReceiptLists returns [upkeep.Growth.ReceiptLists] at the applied slot, or 0 for any other state machine.
func (z *Sizes) ReceiptLists() uint64 { return z.receiptLists.Load() }

// ReceiptMemory does the same for [upkeep.Growth.ReceiptMemory].
func (z *Sizes) ReceiptMemory() uint64 { return z.receiptMemory.Load() }

// SaveMemory asks the applier to call [upkeep.Growth.SaveMemory], and passes the result to done.
func (z *Sizes) SaveMemory(tight bool, done func(worked bool)) {
	z.a.Status.ReadState(func(st *State, _ string) {
		done(st != nil && z.growth().SaveMemory(tight))
	})
}

// Unsorted returns [upkeep.Growth.Unsorted], or 0 for any other state machine.
func (z *Sizes) Unsorted() int { return int(z.unsorted.Load()) }

// Sort asks the applier to call [upkeep.Growth.Sort], and passes the time that it took to done, unless the applier stops.
func (z *Sizes) Sort(keys int, done func(time.Duration)) {
	z.a.put(item{kind: itemCall, call: func() {
		began := z.a.host.Now()
		z.growth().Sort(keys)
		z.publish()
		done(time.Duration(z.a.host.Now() - began))
	}})
}

func (z *Sizes) growth() upkeep.Growth { return z.bounded.Growth() }

// StateSize returns the size of the state at the applied slot. It is zero unless the state machine is an api.Sizer.
func (z *Sizes) StateSize() api.StateSize {
	s := &z.size
	return api.StateSize{Bytes: s[0].Load(), Quota: s[1].Load(), Keys: s[2].Load(), DeletedKeys: s[3].Load()}
}

func (z *Sizes) publish() {
	if z.bounded != nil {
		z.ceiling.Store(z.growth().Ceiling())
		z.receiptLists.Store(z.growth().ReceiptLists())
		z.receiptMemory.Store(z.growth().ReceiptMemory())
		z.unsorted.Store(int64(z.growth().Unsorted()))
	}
	if z.sizer != nil {
		s := z.sizer.StateSize()
		for i, v := range [...]uint64{s.Bytes, s.Quota, s.Keys, s.DeletedKeys} {
			z.size[i].Store(v)
		}
	}
}
