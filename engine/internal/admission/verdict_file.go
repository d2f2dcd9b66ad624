package admission

import (
	"fmt"
	"path/filepath"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/wire"
)

// savesPerRound limits how often the file is synced in one round of hashes, because the groups are confirmed one by one.
const savesPerRound = 2

// verdictFile is the node's state for datadir.ConfirmedFile.
type verdictFile struct {
	outdated atomic.Bool
	urgent   atomic.Bool // a divergence has begun since the last attempt to write it
	saveAt   int64       // by Host.Now; only Step uses it

	// writing holds a token while the file is written, and guards the fields below.
	writing chan struct{}
	failed  bool // the last write has failed
	closed  bool // the directory may belong to another process
}

// LoadVerdicts resumes the divergences of the last run, and tells each group which hash its replay must reach. chosen holds
// the slots up to which the groups' logs are known to be chosen.
func (a *Controller) LoadVerdicts(chosen []wire.Slot) error {
	all, err := datadir.ReadConfirmed(a.c.FS, a.c.Dir)
	if fileutil.Inaccessible(err) {
		return fmt.Errorf("engine: %w", err)
	} else if err != nil {
		a.c.Log.Warn("only the peers can check this start's replay", "err", err)
	}
	if a.c.Bootstrap || a.c.Audited { // the file is from an earlier log, or the audit compares the states across a restart
		a.file.outdated.Store(len(all) > 0)
		return nil
	}
	for _, c := range all {
		if c.Group == 0 || int64(c.Group) > int64(len(a.groups)) {
			continue
		}
		g := a.groups[c.Group-1]
		want := adminapi.Sample{Slot: c.Slot, Hash: c.Hash, Results: c.Results, Log: c.Log}
		inLog := c.Slot <= chosen[c.Group-1] // not after a rejoin, or after a power loss with relaxed fsync
		g.ExpectHash(want, inLog, filepath.Join(a.c.Dir, datadir.ConfirmedFile))
		if inLog {
			g.hashes.verdict.confirmed = want
		}
		if c.Diverged != 0 {
			a.beginDivergence(g, c.Diverged)
		}
	}
	return nil
}

// saveVerdictsIfDue saves a divergence at once, and confirmations at intervals. It does not wait for the disk, which may hang.
func (a *Controller) saveVerdictsIfDue(now int64) {
	f := &a.file
	due := f.outdated.Load() && (f.urgent.Load() || now >= f.saveAt)
	if !due {
		return
	}
	select {
	case f.writing <- struct{}{}:
	default:
		return
	}
	f.urgent.Store(false)
	f.saveAt = now + int64(a.c.HashInterval)/savesPerRound
	if a.c.Simulated {
		a.writeVerdicts()
	} else {
		go a.writeVerdicts()
	}
}

func (a *Controller) saveVerdicts() {
	a.file.writing <- struct{}{}
	a.writeVerdicts()
}

// writeVerdicts writes the file if it is outdated, and returns the caller's token. After an error, the earlier content still
// holds, and Step tries again.
func (a *Controller) writeVerdicts() {
	f := &a.file
	defer func() { <-f.writing }()
	if f.closed || !f.outdated.Swap(false) {
		return
	}
	var all []datadir.Confirmed
	for _, g := range a.groups {
		g.hashes.mu.Lock()
		x := g.hashes.verdict.confirmed
		diverged := g.hashes.verdict.diverged
		g.hashes.mu.Unlock()
		if x.Slot != 0 || diverged != 0 {
			all = append(all, datadir.Confirmed{
				Group: g.id, Slot: x.Slot, Hash: x.Hash, Results: x.Results, Log: x.Log, Diverged: diverged,
			})
		}
	}
	err := datadir.WriteConfirmed(a.c.FS, a.c.Dir, all)
	if err != nil {
		f.outdated.Store(true)
	}
	if err != nil && !f.failed {
		a.c.Log.Warn("cannot save the outcome of comparing the replicas; the node keeps trying", "err", err)
	}
	f.failed = err != nil
}

// closeVerdicts saves the verdicts for the last time.
func (a *Controller) closeVerdicts() {
	a.saveVerdicts()
	a.file.writing <- struct{}{}
	a.file.closed = true
	<-a.file.writing
}
