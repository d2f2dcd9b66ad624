package apply

import (
	"errors"
	"fmt"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/transient"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
)

// Scrub asks the applier to check that the store's files exist, and if verify is set, the next part of the store.
// missing returns an error if it sees that files are gone. The applier calls it between calls to the store.
func (a *Applier) Scrub(missing func() error, verify bool) {
	if !a.shared.scrubAsked.Swap(true) {
		a.put(item{kind: itemScrub, missing: missing, verify: verify})
	}
}

// scrub handles an itemScrub. Damage stops the node. A store whose files are gone may still hold the only copy of the
// state in the files that it has open, so the applier saves a snapshot instead, from which the next start rebuilds the
// store. The node stops once that is done for all its groups.
func (a *Applier) scrub(missing func() error, verify bool) {
	defer a.shared.scrubAsked.Store(false)
	st := a.store
	if a.StoreLost() == nil {
		first, err := a.check(nil)
		if gone := missing(); err == nil {
			err = gone
		}
		if transient.Of(err) != transient.None {
			return
		}
		if err == nil {
			if st.scrubAt == nil {
				st.scrubAt = first
			}
			if verify && st.scrubAt != nil {
				a.scrubPart()
			}
			return
		}
		a.loseStore(err)
	}
	switch {
	case a.Saved() || !a.snapshots.MayRetry():
	case st.paused:
		a.snapshot()
	default:
		a.maintainStore(&item{asked: true})
	}
}

// loseStore notes that the next start cannot use the store, which makes the node save the state and stop.
func (a *Applier) loseStore(why error) {
	if a.StoreLost() == nil {
		a.log.Error("files of the store are missing or unusable: saving the state in a snapshot; do not stop this node", "err", why)
		a.snapshots.KeepLog()
		a.shared.lostAt.Store(uint64(a.applied))
		a.shared.storeLost.Store(why)
	}
}

// Saved reports whether a restart would find the state, as of the last call to Scrub.
func (a *Applier) Saved() bool {
	return a.StoreLost() == nil || uint64(a.snapshots.Newest()) >= a.shared.lostAt.Load()
}

// Scrubbing reports whether a call to Scrub has yet to be handled.
func (a *Applier) Scrubbing() bool { return a.shared.scrubAsked.Load() }

func (a *Applier) scrubPart() {
	if next, err := a.check(a.store.scrubAt); err == nil {
		a.store.scrubAt = next
		if s, ok := a.sm.(upkeep.Scrubbed); ok {
			s.SaveScrub(next)
		}
	} else if _, gone := a.check(nil); gone == nil && transient.Of(err) == transient.None { // else the next call rescues
		if !errors.Is(err, api.ErrStoreFailed) {
			err = fmt.Errorf("%w: %w", api.ErrStoreFailed, err)
		}
		a.stopOn(fmt.Errorf("engine: scrub: %w", err))
	}
}

// check calls Checker.Check, if the store has that method.
func (a *Applier) check(from []byte) ([]byte, error) {
	c, ok := a.sm.(api.Checker)
	if !ok {
		return nil, nil
	}
	a.enter(callCheck)
	defer a.enter(callNone)
	return c.Check(from)
}

// StoreLost returns the error that showed that files of the store are missing, or nil.
func (a *Applier) StoreLost() error { return a.shared.storeLost.Load() }

// StateSize returns the size of the state at the applied slot. It is zero unless the state machine is an api.Sizer.
func (a *Applier) StateSize() api.StateSize {
	s := &a.shared.size
	return api.StateSize{Bytes: s[0].Load(), Quota: s[1].Load(), Keys: s[2].Load(), DeletedKeys: s[3].Load()}
}

func (a *Applier) publishSize() {
	if a.bounded != nil {
		a.shared.ceiling.Store(a.growth().Ceiling())
		a.shared.receiptLists.Store(a.growth().ReceiptLists())
		a.shared.receiptMemory.Store(a.growth().ReceiptMemory())
	}
	if a.sizer != nil {
		s := a.sizer.StateSize()
		for i, v := range [...]uint64{s.Bytes, s.Quota, s.Keys, s.DeletedKeys} {
			a.shared.size[i].Store(v)
		}
	}
}
