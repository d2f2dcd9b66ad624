package datadir

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"math"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
)

// The applier never executes a version that the build has retired. This file finds such data earlier, so that Open and
// Restore can return the error.

// checkVersion returns an error unless this build supports the state machine version of a snapshot or a checkpoint.
func (c *Settings) checkVersion(f *snapshot.File) error {
	body, err := f.Open()
	if err != nil {
		return err
	}
	defer body.Close()
	version, commands, err := readHead(bufio.NewReader(body))
	return cmp.Or(err, apply.CheckSupported(identity.Levels{Version: version}, c.StateMachineVersion),
		apply.CheckRetired(version, commands, c.StateMachineVersionMin))
}

// checkStoreVersions refuses a store of a retired version before it is opened. Its state machine might no longer know the
// format, and the node would then take the store for damaged.
func (c *Settings) checkStoreVersions() error {
	for g := wire.GroupID(1); int(g) <= c.Groups && c.StateMachineVersionMin > 0; g++ {
		f, err := snapshot.Latest(snapshotter.Checkpoints(c.SnapshotFS), c.SnapDir(), c.Cluster, g)
		if err == nil && !c.hasSnapshot(g, f.Meta.Slot+1) { // a newer snapshot replaces the store
			err = c.checkVersion(f)
		}
		if errors.Is(err, api.ErrVersionRetired) { // loading the store reports any other error
			return fmt.Errorf("engine: the store in %s: %w", c.StoreDir(g), err)
		}
	}
	return nil
}

// checkLogVersions refuses a log whose replay would begin with a retired version.
func (l *Loader) checkLogVersions() error {
	for i := range l.groups {
		scan := &l.groups[i].versions
		if scan.first != nil && l.Descriptor.Stored.Version < l.StateMachineVersionMin {
			scan.advance(math.MaxUint64) // the last votes may have been chosen too
		}
		if !scan.found {
			continue
		}
		if err := apply.CheckRetired(scan.version, 1, l.StateMachineVersionMin); err != nil {
			return fmt.Errorf("engine: the log in %s, group %d, slot %d: %w", l.WALDir(), i+1, scan.next, err)
		}
	}
	return nil
}

// versionScan finds the first version in the log of a group whose state is still empty. Its zero value finds nothing.
type versionScan struct {
	first   map[wire.Slot]int // the firstVersion of each slot from next on; nil when the scan is over
	next    wire.Slot
	found   bool
	version int
}

const noVersion = -1

// load takes the next record. chosen is the chosen prefix after it; the value of a later slot may still be replaced.
func (v *versionScan) load(rec *wire.Record, chosen wire.Slot) {
	if v.first == nil {
		return
	}
	if rec.Kind != wire.KindRecPromise && rec.Kind != wire.KindRecTrim && rec.Slot >= v.next {
		v.first[rec.Slot] = firstVersion(wire.TrustedValue(rec.Frame))
	}
	v.advance(chosen)
}

func (v *versionScan) advance(upTo wire.Slot) {
	for ; v.next <= upTo; v.next++ {
		version, ok := v.first[v.next]
		if !ok {
			return
		}
		if version != noVersion {
			*v = versionScan{next: v.next, found: true, version: version}
			return
		}
		delete(v.first, v.next)
	}
}

// firstVersion returns the version that b gives an empty state: 0 if a command comes first, or noVersion if it stays empty.
func firstVersion(b wire.Batch) int {
	if b.IsNoop() || b.IsMembers() {
		return noVersion
	}
	buf := wire.Get(b.RawLen())
	defer buf.Release()
	plain, err := b.Plain(buf)
	if err != nil {
		return noVersion // the applier skips it too
	}
	for blk := range plain.Blocks().All() {
		if blk.Count() > 0 || blk.Version() > 0 {
			return blk.Version()
		}
	}
	return noVersion
}
