package admission

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"sync"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/internal/recovery"
	"github.com/paxbench/paxbench/engine/internal/transient"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/adminapi/health"
	"github.com/paxbench/paxbench/wire"
)

// recovery.ConfirmedFile holds what the comparisons have shown. It has two lines:
//
//	confirmed 1 CRC-32C of the second line, in hexadecimal
//	a JSON array of storedGroup

const (
	confirmedHeader   = "confirmed 1 %08x"
	confirmedBytesMax = 1 << 20

	savesPerRound = 2 // of hashes; it limits the syncs, because the groups are confirmed one by one
)

// stored is the part of a verdict that survives a restart.
type stored struct {
	Confirmed health.Sample // the last hash that a majority had too; a replay must reach it
	Disputed  wire.Slot     // the slot from which a majority must confirm the replica, or 0 if there is no dispute
}

type storedGroup struct {
	Group    wire.GroupID `json:"group"`
	Slot     wire.Slot    `json:"slot"`
	Hash     uint64       `json:"hash"`
	Results  bool         `json:"results,omitempty"`
	Log      uint32       `json:"log"`
	Disputed wire.Slot    `json:"disputed,omitempty"`
}

// verdicts is the node's state for the verdicts of its groups.
type verdicts struct {
	disputes atomic.Int32 // the number of groups with a dispute
	unsaved  atomic.Bool
	saveAt   int64 // by Host.Now; only Step uses it

	mu     sync.Mutex // is held while the file is written
	closed bool       // the directory may belong to another process
}

func (a *Controller) confirmedPath() string { return filepath.Join(a.c.Dir, recovery.ConfirmedFile) }

// LoadVerdicts resumes the disputes of the last run, and tells each group which hash its replay must reach. Call it once all
// groups are added.
func (a *Controller) LoadVerdicts() error {
	if a.c.Bootstrap { // a file would be from an earlier log
		return nil
	}
	text, err := vfs.ReadSmall(a.c.FS, a.confirmedPath(), confirmedBytesMax)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if transient.Inaccessible(err) {
		return fmt.Errorf("engine: %w", err)
	}
	header, line, _ := bytes.Cut(bytes.TrimSpace(text), []byte("\n"))
	var all []storedGroup
	if !bytes.Equal(header, headerOf(line)) || json.Unmarshal(line, &all) != nil {
		a.c.Log.Warn("a file is damaged, so only the peers can check this start's replay", "file", a.confirmedPath())
		return nil
	}
	for _, s := range all {
		if s.Group == 0 || int64(s.Group) > int64(len(a.groups)) {
			continue
		}
		g := a.groups[s.Group-1]
		g.hashes.verdict.Confirmed = health.Sample{Slot: s.Slot, Hash: s.Hash, Results: s.Results, Log: s.Log}
		g.ExpectHash(g.hashes.verdict.Confirmed, a.confirmedPath())
		if s.Disputed != 0 {
			a.dispute(g, s.Disputed)
		}
	}
	return nil
}

func headerOf(line []byte) []byte {
	return fmt.Appendf(nil, confirmedHeader, crc32.Checksum(line, wire.Castagnoli))
}

// saveVerdictsIfDue saves a dispute at once, and confirmations at intervals.
func (a *Controller) saveVerdictsIfDue(now int64) {
	v := &a.verdicts
	if v.unsaved.Load() && (now >= v.saveAt || v.disputes.Load() > 0) {
		v.saveAt = now + int64(a.c.HashInterval)/savesPerRound
		a.saveVerdicts()
	}
}

// saveVerdicts writes the file if it is outdated. After an error, the earlier content still holds, and Step tries again.
func (a *Controller) saveVerdicts() {
	v := &a.verdicts
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.closed || !v.unsaved.Swap(false) {
		return
	}
	var all []storedGroup
	for _, g := range a.groups {
		g.hashes.mu.Lock()
		s := g.hashes.verdict.stored
		g.hashes.mu.Unlock()
		if s != (stored{}) {
			c := s.Confirmed
			all = append(all, storedGroup{g.id, c.Slot, c.Hash, c.Results, c.Log, s.Disputed})
		}
	}
	line, _ := json.Marshal(all) // it has only numbers
	if vfs.ReplaceSmall(a.c.FS, a.confirmedPath(), fmt.Appendf(nil, "%s\n%s\n", headerOf(line), line)) != nil {
		v.unsaved.Store(true)
	}
}

// closeVerdicts saves the verdicts for the last time.
func (a *Controller) closeVerdicts() {
	a.saveVerdicts()
	a.verdicts.mu.Lock()
	defer a.verdicts.mu.Unlock()
	a.verdicts.closed = true
}
