package datadir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/netutil"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// A node that has lost its state has lost no votes. Any snapshot of the cluster that reaches the start of its log
// replaces the state. The directory then looks as after a crash during a snapshot transfer, so an interrupted rebuild
// needs no special handling.

// storeFailedFile exists from the failure of a store until a start has checked the stores. Without it, a supervisor
// would restart the node on the damaged store, and the node would look healthy until it reads the damage again.
const storeFailedFile = "store-failed"

// NoteStoreFailed makes the next start check the stores completely.
func (c *Settings) NoteStoreFailed() error { return c.WriteMarker(storeFailedFile, "") }

// rebuildStores checks the stores if RebuildStore is set or one has failed. It moves a damaged store aside once the
// directory has a snapshot to replace it.
func (l *Loader) rebuildStores() error {
	names, err := l.DirFS().List(l.Dir)
	failed := slices.Contains(names, storeFailedFile)
	if !failed && !l.RebuildStore || l.IsAuxiliary() {
		return err
	}
	dir := scanDir(l.Settings)
	if dir.err != nil {
		return dir.err
	}
	peers := &donors{Loader: l, addrs: append(l.peerAddrs(dir), netutil.Expand(context.Background(), l.JoinVia)...)}
	defer peers.close()
	l.storeRepaired = failed
	for g := wire.GroupID(1); int(g) <= l.Groups; g++ {
		var have, need wire.Slot
		var damage error
		if sm, ok := l.NewStateMachine(g).(api.DiskStateMachine); ok {
			if have, damage = l.checkedSlot(g, sm); damage != nil && !isDamage(damage) ||
				errors.Is(damage, ErrOutdatedLog) {
				return damage
			}
		}
		if scan := dir.groups[g]; scan != nil {
			need = scan.trimmed
		}
		if have < need && !l.hasSnapshot(g, need) {
			if !l.RebuildStore {
				return damage // if it is nil, loading reports what is missing
			}
			if err := peers.fetch(g, need); errors.Is(err, syscall.ENOSPC) {
				return fmt.Errorf("engine: group %d: no room for a peer's snapshot: %w", g, err)
			} else if err != nil {
				return fmt.Errorf("engine: group %d: %w:\n%v", g, ErrNoDonor, errors.Join(damage, err))
			}
		}
		if damage != nil {
			l.Log.Warn("moving the damaged store aside; delete its *"+asideSuffix+" files once the node is ready",
				"reason", damage)
			l.storeRepaired = false
			if err := l.moveAside(g); err != nil {
				return err
			}
		}
	}
	if err := l.DirFS().Remove(filepath.Join(l.Dir, storeFailedFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// ErrNoDonor is returned by Open when Config.RebuildStore is set, and no peer supplies the state.
var ErrNoDonor = remedy.NewSentinel(remedy.NoDonor, "no peer has supplied the state")

// hasSnapshot reports whether group g has a valid snapshot of slot s or later.
func (c *Settings) hasSnapshot(g wire.GroupID, s wire.Slot) bool {
	f, err := snapshot.Latest(c.SnapshotFS, c.SnapDir(), c.Cluster, g)
	return err == nil && f.Meta.Slot >= s
}

// peerAddrs returns every address at which another node may be reached.
func (l *Loader) peerAddrs(dir dirScan) []string {
	addrs := map[string]bool{}
	add := func(id wire.NodeID, addr string) {
		if addr = cmp.Or(l.PeerAddrs[id], addr); id != l.Node && addr != "" && addr != l.Members[l.Node] {
			addrs[addr] = true
		}
	}
	for id, addr := range l.Members {
		add(id, addr)
	}
	for _, g := range dir.groups {
		known, open := g.members(dir.paxos.Alpha)
		for _, c := range slices.Concat(known, open) {
			for _, m := range slices.Concat(c.Members, c.ReadReplicas) {
				add(m.Node, m.Addr)
			}
		}
	}
	return slices.Sorted(maps.Keys(addrs))
}
