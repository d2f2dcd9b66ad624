package apply

import (
	"errors"
	"fmt"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/fileutil"
)

// Scrubber checks an applier's DiskStateMachine, and saves its state if its files are lost.
type Scrubber struct {
	a *Applier

	scrubAsked atomic.Bool    // an itemScrub is in the mailbox
	storeLost  atomic.Error   // see StoreLost
	lostAt     aligned.Uint64 // the applied slot when storeLost was set
}

// Scrub asks the applier to check that the store's files exist, and if verify is set, the next part of the store.
// missing returns an error if it sees that files are gone. The applier calls it between calls to the store.
func (sc *Scrubber) Scrub(missing func() error, verify bool) {
	if !sc.scrubAsked.Swap(true) {
		sc.a.put(item{kind: itemScrub, missing: missing, verify: verify})
	}
}

// scrub handles an itemScrub. Damage stops the node. A store whose files are gone may still hold the only copy of the
// state in the files that it has open, so the applier saves a snapshot instead, from which the next start rebuilds the
// store. The node stops once that is done for all its groups.
func (sc *Scrubber) scrub(missing func() error, verify bool) {
	defer sc.scrubAsked.Store(false)
	st := sc.a.store
	if sc.StoreLost() == nil {
		first, err := sc.check(nil)
		if gone := missing(); err == nil {
			err = gone
		}
		if fileutil.ShortageOf(err) != fileutil.NoShortage {
			return
		}
		if err == nil {
			if st.scrubAt == nil {
				st.scrubAt = first
			}
			if verify && st.scrubAt != nil {
				sc.scrubPart()
			}
			return
		}
		sc.loseStore(err)
	}
	switch {
	case sc.Saved() || !sc.a.snapshots.MayRetry():
	case st.paused:
		sc.a.snapshot()
	default:
		sc.a.store.maintain(&item{asked: true})
	}
}

// loseStore notes that the next start cannot use the store, which makes the node save the state and stop.
func (sc *Scrubber) loseStore(why error) {
	if sc.StoreLost() == nil {
		sc.a.log.Error("files of the store are missing or unusable: saving the state in a snapshot; do not stop this node",
			"err", why)
		sc.a.snapshots.KeepLog()
		sc.lostAt.Store(uint64(sc.a.applied))
		sc.storeLost.Store(why)
	}
}

// Saved reports whether a restart would find the state, as of the last call to Scrub.
func (sc *Scrubber) Saved() bool {
	return sc.StoreLost() == nil || uint64(sc.a.snapshots.Newest()) >= sc.lostAt.Load()
}

// Scrubbing reports whether a call to Scrub has yet to be handled.
func (sc *Scrubber) Scrubbing() bool { return sc.scrubAsked.Load() }

func (sc *Scrubber) scrubPart() {
	if next, err := sc.check(sc.a.store.scrubAt); err == nil {
		sc.a.store.scrubAt = next
		if s, ok := sc.a.sm.(upkeep.Scrubbed); ok {
			s.SaveScrub(next)
		}
	} else if _, gone := sc.check(nil); gone == nil && fileutil.ShortageOf(err) == fileutil.NoShortage { // else the next call rescues
		if !errors.Is(err, api.ErrStoreFailed) {
			err = fmt.Errorf("%w: %w", api.ErrStoreFailed, err)
		}
		sc.a.stopOn(fmt.Errorf("engine: scrub: %w", err))
	}
}

// check calls Checker.Check, if the store has that method.
func (sc *Scrubber) check(from []byte) ([]byte, error) {
	c, ok := sc.a.sm.(api.Checker)
	if !ok {
		return nil, nil
	}
	sc.a.enter(callCheck)
	defer sc.a.enter(callNone)
	return c.Check(from)
}

// StoreLost returns the error that showed that files of the store are missing, or nil.
func (sc *Scrubber) StoreLost() error { return sc.storeLost.Load() }
