package engine

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/internal/recovery"
	"github.com/paxbench/paxbench/engine/internal/transient"
	"github.com/paxbench/paxbench/internal/adminapi/health"
)

// In each interval, the node scrubs a part of the stores of at most scrubGroups groups.
const (
	scrubInterval = time.Second
	scrubGroups   = 16
)

// startScrub starts the goroutine that scrubs and measures the groups' DiskStateMachines, if there are any. The appliers
// must not be running yet.
func (n *Node) startScrub() {
	var watches []*recovery.StoreWatch
	settings := n.c.settings()
	for _, g := range n.groups {
		if g.applier.OnDisk() {
			_, checked := g.applier.Machine().(Checker)
			w := &recovery.StoreWatch{Settings: settings, Group: g.id, Checked: checked}
			_ = w.Missing() // the first call only notes the files
			w.Measure()
			g.store, watches = w, append(watches, w)
		}
	}
	if len(watches) == 0 {
		return
	}
	n.background.Go(func() {
		for next := 0; n.sleep(scrubInterval); {
			for range min(len(watches), scrubGroups) {
				w := watches[next]
				n.Group(w.Group).applier.Scrub(w.Missing, true)
				w.Measure()
				next = (next + 1) % len(watches)
			}
			for _, g := range n.groups {
				if err := g.applier.StoreLost(); err != nil {
					n.rescue(watches, err)
					return
				}
			}
		}
	})
}

// rescue stops the node after a store has lost files. It waits until every group has checked its own files, because the
// cause may have hit several, and until those that have lost some have saved their state.
func (n *Node) rescue(watches []*recovery.StoreWatch, cause error) {
	for saved := false; !saved; {
		for _, w := range watches {
			n.Group(w.Group).applier.Scrub(w.Missing, false)
		}
		for wait := true; wait; wait = slices.ContainsFunc(n.groups, func(g *Group) bool { return g.applier.Scrubbing() }) {
			if !n.sleep(scrubInterval / 20) {
				return
			}
		}
		saved = !slices.ContainsFunc(n.groups, func(g *Group) bool { return !g.applier.Saved() })
	}
	if !errors.Is(cause, ErrStoreFailed) {
		cause = fmt.Errorf("%w: %w", ErrStoreFailed, cause)
	}
	n.fail(fmt.Errorf("%w; the state is saved in a snapshot", cause))
}

// sleep waits for d, and reports whether the node is still running.
func (n *Node) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-n.stopping:
		return false
	}
}

// noteStoreFailure makes the next start check the stores, if err says that one is damaged and the directory is this node's.
func (n *Node) noteStoreFailure(err error) error {
	if n.wal == nil || !errors.Is(err, ErrStoreFailed) || transient.Inaccessible(err) {
		return nil
	}
	return n.c.settings().NoteStoreFailed()
}

// storeReport returns the size of the node's states.
func (n *Node) storeReport() (r health.Store) {
	for _, g := range n.groups {
		s, files := g.applier.StateSize(), uint64(0)
		if g.store != nil {
			files = uint64(g.store.Bytes.Load())
		}
		r.Bytes, r.QuotaBytes, r.DiskBytes = r.Bytes+s.Bytes, r.QuotaBytes+s.Quota, r.DiskBytes+files
		r.Keys, r.DeletedKeys = r.Keys+s.Keys, r.DeletedKeys+s.DeletedKeys
		if s.Quota > 0 {
			r.QuotaUsed = max(r.QuotaUsed, float64(s.Bytes)/float64(s.Quota))
		}
		r.SnapshotRoom += g.snapshots.Room(uint64(g.stateBytes()))
	}
	return r
}

// measureStores appends the metrics of storeReport.
func (n *Node) measureStores(m *measurements) {
	r := n.storeReport()
	m.gauge("store_bytes", float64(r.Bytes), "Size of the state, as the quota counts it.")
	m.gauge("store_disk_bytes", float64(r.DiskBytes), "Size of the files of the store on disk.")
	m.gauge("store_keys", float64(r.Keys), "Keys that have a value.")
	m.gauge("store_deleted_keys", float64(r.DeletedKeys), "Deleted keys that take space until a compaction.")
	m.gauge("store_quota_bytes", float64(r.QuotaBytes), "Limit on the size of the state; 0 without a quota.")
	m.gauge("store_quota_used_ratio", r.QuotaUsed, "Part of its quota that the fullest group uses.")
	m.gauge("snapshot_room_bytes", float64(r.SnapshotRoom),
		"Free disk space that the next snapshot needs, such as one for a backup or a new peer.")
}

// ErrNoDonor is returned by Open when Config.RebuildStore is set, and no peer supplies the state.
var ErrNoDonor = recovery.ErrNoDonor

// ErrOutdatedLog is wrapped by a *MissingError if a store is newer than the rest of the directory. The node may have
// lost votes, so it needs Config.Rejoin, and Config.RebuildStore does not help.
var ErrOutdatedLog = recovery.ErrOutdatedLog

// CheckStores reads the DiskStateMachines of a stopped node completely. It needs c.Dir and c.NewStateMachine, and
// returns the directories of the intact stores. Each damaged store gives a *MissingError. If the node is running, the
// error is wal.ErrInUse.
func CheckStores(c Config) (intact []string, err error) {
	return recovery.CheckStores(*c.settings(), c.NewStateMachine)
}
