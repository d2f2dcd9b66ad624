package datadir

import (
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"

	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// Every repair leaves files in the data directory, and is reported until the operator deletes them. They are the files that
// were set aside, or else an empty marker with one of these names.
const (
	RepairedVotes    = "repaired-votes"
	RepairedSnapshot = "repaired-snapshot"
	RepairedStore    = "repaired-store"
)

var repairTexts = map[string]string{
	RepairedVotes:    "has had to recover its votes, because its directory was empty, damaged, a copy or rolled back",
	RepairedSnapshot: "has replaced a damaged snapshot",
	RepairedStore:    "has started again after its store had failed or was deleted",
}

// Repairs keeps track of the files that repairs have left. It is safe for concurrent use. A nil *Repairs tracks nothing.
type Repairs struct {
	c   *Settings
	log *slog.Logger

	// knownRecovery is set while a recovery needs no marker, because it has left files, or an operator has asked for it.
	knownRecovery atomic.Bool

	mu     sync.Mutex // held during I/O
	places []place    // where such files may still be
	found  atomic.Pointer[[]adminapi.Repair]
}

// place is where one kind of repair leaves its files.
type place struct {
	list         func(dir string) ([]string, error)
	dir, pattern string
	what         string
}

// OpenRepairs records what a successful Load has repaired, and finds the files of earlier repairs. told is the value that
// Rejoin had before OpenLog.
func (l *Loader) OpenRepairs(told bool) *Repairs {
	if l.Simulated {
		return nil
	}
	c := l.Settings
	r := &Repairs{c: &c, log: l.Log}
	r.knownRecovery.Store(told || l.log.Lost() && !l.Rejoin)
	const aside = "*" + asideSuffix
	r.places = []place{
		{c.DirFS().List, c.WALDir(), aside, "has set aside a log that it could not use"},
		{c.snapFS().List, c.SnapDir(), aside, "has set aside the snapshots of a diverged log"},
		r.marker(RepairedVotes), r.marker(RepairedSnapshot), r.marker(RepairedStore),
	}
	for i := range l.groups {
		if l.groups[i].onDisk {
			r.places = append(r.places, place{c.DirFS().List, c.StoreDir(wire.GroupID(i + 1)), aside,
				"has set aside a store that it could not use"})
		}
	}
	r.Refresh()
	if l.storeRepaired && !told && !l.RebuildStore {
		r.Note(RepairedStore)
	}
	return r
}

// storeDeleted reports whether the directory of group g's store is empty, although the store has committed.
func (l *Loader) storeDeleted(g wire.GroupID) bool {
	if l.Simulated {
		return false
	}
	names, err := l.DirFS().List(l.StoreDir(g))
	empty := len(names) == 0 || slices.Equal(names, []string{"lost+found"})
	return err == nil && empty && l.lastCommit(g) > 0
}

func (r *Repairs) marker(name string) place {
	return place{r.c.DirFS().List, r.c.Dir, name, repairTexts[name]}
}

// Note leaves the marker with the given name. A failure is only logged, because the repair must go on.
func (r *Repairs) Note(name string) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.c.WriteMarker(name, ""); err != nil {
		r.log.Warn("cannot record that this node "+repairTexts[name], "err", err)
	}
	if !slices.ContainsFunc(r.places, func(p place) bool { return p.pattern == name }) {
		r.places = append(r.places, r.marker(name))
	}
	r.refresh()
}

// Recovering is called when a group begins to recover lost votes, and with false when all groups have recovered.
func (r *Repairs) Recovering(on bool) {
	if r != nil && !r.knownRecovery.Swap(on) && on {
		r.Note(RepairedVotes)
	}
}

// Refresh forgets the repairs whose files are gone. It does no I/O if there are none.
func (r *Repairs) Refresh() {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refresh()
}

func (r *Repairs) refresh() {
	var found []adminapi.Repair
	var left []place
	for _, p := range r.places {
		repair := adminapi.Repair{What: p.what, Files: filepath.Join(p.dir, p.pattern)}
		names, err := p.list(p.dir)
		unknown := err != nil && !errors.Is(err, fs.ErrNotExist)
		there := slices.ContainsFunc(names, p.matches)
		if there || unknown {
			left = append(left, p)
		}
		if there || unknown && slices.Contains(r.Found(), repair) {
			found = append(found, repair)
		}
	}
	r.places = left
	r.found.Store(&found)
}

func (p place) matches(name string) bool {
	ok, _ := filepath.Match(p.pattern, name) // the patterns are constants
	return ok
}

// Found returns the result of the last Refresh. It never blocks.
func (r *Repairs) Found() []adminapi.Repair {
	if r == nil || r.found.Load() == nil {
		return nil
	}
	return *r.found.Load()
}
