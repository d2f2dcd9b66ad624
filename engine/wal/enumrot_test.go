package wal

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// smallScript produces a log that is small enough for a test to flip each of its bits. The log ends up with two
// segments, at least one of them in a reused file, and one spare file that is waiting for reuse.
var smallScript = []string{
	// The next line starts the second segment.
	"append 1/100 2/100", "sync", "promise 2", "append 1/2500", "sync", "append 1/2500", "sync",
	"append 2/200", "sync", "trim 1 0", "trim 2 0", // These trims free the first segment.
	"append 1/1500", "sync", "append 1/2500", "sync", // This starts the third segment, in the first segment's file.
	// The next line starts the fourth segment.
	"append 1/30 1/20 2/10", "sync", "append 1/2900", "sync", "append 2/100", "sync",
	"trim 1 2", "trim 2 1", // These trims free the second segment.
	"append 1/900", "sync",
}

// sectorScripts are the logs in which each sector is damaged. The last one has no trims, so only the groups that follow a
// damaged one show that it is not a torn write.
var sectorScripts = [][]string{smallScript, fixedScript,
	{"append 1/100", "sync", "append 2/100", "sync", "append 1/100", "sync", "append 2/100", "sync"}}

// closedRun runs the script and closes the log cleanly, so that all records are acknowledged. Tests then damage copies
// of this log. If cluster is true, the log belongs to node 2 instead of node 1.
func closedRun(t testing.TB, script []string, cluster bool) *run {
	t.Helper()
	m := memfs.New()
	m.KeepHistory()
	node := 1
	if cluster {
		node = 2
	}
	r := newRun(t, m, testMembers[node-1], Policy{})
	if err := r.play(script); err != nil {
		t.Fatal(err)
	}
	if err := r.l.Close(); err != nil {
		t.Fatal(err)
	}
	if r.acked < len(r.items) {
		r.before, r.acked = r.acked, len(r.items)
	}
	return r
}

// files returns the paths of the files in the log's directory.
func (r *run) files(t testing.TB) []string {
	t.Helper()
	names, err := r.m.List(testDir)
	if err != nil {
		t.Fatal(err)
	}
	for i := range names {
		names[i] = filepath.Join(testDir, names[i])
	}
	return names
}

// damaged copies the log, damages the copy with the given function, and replays it. Replay may refuse the log or report
// that it truncated the end, but must never lose acknowledged records silently. Unless the wide argument is true, a
// truncation may remove only the last batch of synced records.
func (r *run) damaged(all *tally, row, what string, wide bool, do func(m *memfs.FS)) outcome {
	m := r.m.Clone()
	do(m)
	c := r.configOn(m, 77)
	l, rec, err := openReplay(c)
	var v Verdict
	if err == nil {
		v = l.Verdict()
		l.Close()
	}
	o, n, bad := r.outcome(rec, v, err)
	if o == ambiguous && n < r.before && !wide {
		bad = fmt.Errorf("%d items were acknowledged before the last group, and %d are there", r.before, n)
	}
	all.note(row, o, bad, fmt.Sprintf("%s: %v %v", what, v, err), complete, torn, refused, ambiguous)
	return o
}

// TestEnumerateBits flips every bit of a small log, one at a time. In spares and in the unused part of segments, it
// flips only one bit per byte. If a flipped bit could look like the end of the log, acknowledged votes would be lost
// silently (docs/reference/faults.md F17).
func TestEnumerateBits(t *testing.T) {
	testutil.Long(t)
	all := newTally()
	r := closedRun(t, smallScript, false)
	enumerateBits(t, all, r)
	all.report(t)
	all.must(t, complete, torn, refused, ambiguous)
}

func enumerateBits(t testing.TB, all *tally, r *run) {
	for _, name := range r.files(t) {
		p, err := vfs.ReadFile(r.m, name)
		if err != nil {
			t.Fatal(err)
		}
		row, used := "bit flip in the identity file", int64(len(p))
		if id, ok := parseName(filepath.Base(name), segmentPrefix); ok {
			row = "bit flip in a segment"
			_, used = groupsOf(t, r.m, id)
			used += sectorSize
		} else if strings.Contains(name, sparePrefix) {
			row, used = "bit flip in a spare", 0
		}
		for i := int64(0); i < int64(len(p)); i += stride {
			bits, in := []int{int(i) % 8}, ""
			if i < used {
				bits = []int{0, 1, 2, 3, 4, 5, 6, 7}
			} else if used > 0 {
				in = " (unused part)"
			}
			for _, bit := range bits {
				r.damaged(all, row+in, fmt.Sprintf("%s, byte %d, bit %d", name, i, bit), false, func(m *memfs.FS) {
					m.Corrupt(name, func(p []byte) []byte { p[i] ^= 1 << bit; return p })
				})
			}
		}
	}
}

// TestEnumerateSectors damages each sector of each file in turn. The sector is zeroed, reverted to its previous
// content, made unreadable, or overwritten with another sector of this log or of another node's log. The test also
// zeroes entire pages and file tails (docs/reference/faults.md F16, F18, F19).
func TestEnumerateSectors(t *testing.T) {
	testutil.Slow(t)
	scripts := sectorScripts
	if !testutil.LongEnabled() {
		scripts = scripts[:1]
	}
	all := newTally()
	for _, script := range scripts {
		enumerateSectors(t, all, closedRun(t, script, false), closedRun(t, script, true))
	}
	all.report(t)
	all.must(t, complete, torn, refused, ambiguous)
}

// place identifies a sector of a file.
type place struct {
	name string
	s    int64
}

func (r *run) sectors(t testing.TB) (all []place) {
	t.Helper()
	for _, name := range r.files(t) {
		for s := int64(0); len(r.m.Sector(name, s)) > 0; s++ {
			all = append(all, place{name, s})
		}
	}
	return all
}

func enumerateSectors(t testing.TB, all *tally, r, foreign *run) {
	places := r.sectors(t)
	set := func(row string, at place, p []byte, what string) {
		if len(p) == 0 || bytes.Equal(p, r.m.Sector(at.name, at.s)) {
			return
		}
		r.damaged(all, row, fmt.Sprintf("%s, sector %d: %s", at.name, at.s, what), false,
			func(m *memfs.FS) { m.SetSector(at.name, at.s, p) })
	}
	for _, at := range places {
		set("a sector zeroed", at, make([]byte, sectorSize), "zeros")
		set("a sector reverted to its old content", at, r.m.SectorBefore(at.name, at.s), "stale")
		for _, from := range places {
			set("a sector overwritten by another", at, r.m.Sector(from.name, from.s),
				fmt.Sprintf("copied from %s, sector %d", from.name, from.s))
			old := r.m.SectorBefore(from.name, from.s)
			if len(old) == 0 || at == from {
				continue
			}
			r.damaged(all, "misdirected write", fmt.Sprintf("%v instead of %v", at, from), true, func(m *memfs.FS) {
				m.SetSector(at.name, at.s, m.Sector(from.name, from.s))
				m.SetSector(from.name, from.s, old)
			})
		}
		if _, err := vfs.ReadFile(foreign.m, at.name); err == nil {
			set("a sector of another node's log", at, foreign.m.Sector(at.name, at.s), "foreign")
		}
		r.damaged(all, "a sector unreadable", fmt.Sprintf("%s, sector %d", at.name, at.s), false,
			func(m *memfs.FS) { m.Unreadable(at.name, at.s) })
		r.damaged(all, "file tail zeroed", fmt.Sprintf("%s, sector %d", at.name, at.s), true, func(m *memfs.FS) {
			m.Corrupt(at.name, func(p []byte) []byte { clear(p[at.s*sectorSize:]); return p })
		})
		r.damaged(all, "a page zeroed", fmt.Sprintf("%s, sector %d", at.name, at.s), true, func(m *memfs.FS) {
			m.Corrupt(at.name, func(p []byte) []byte {
				from := at.s * sectorSize &^ (pageSize - 1)
				clear(p[from:min(from+pageSize, int64(len(p)))])
				return p
			})
		})
	}
}

// TestEnumerateFiles removes, truncates or replaces each file of the log in turn, and then all files at once
// (docs/reference/faults.md F20). An incomplete directory must never be mistaken for a new one, and Bootstrap must
// refuse it.
func TestEnumerateFiles(t *testing.T) {
	all := newTally()
	enumerateFiles(t, all, closedRun(t, smallScript, false), closedRun(t, smallScript, true))
	all.report(t)
	all.must(t, complete, refused)
}

func enumerateFiles(t testing.TB, all *tally, r, foreign *run) {
	names := r.files(t)
	for _, name := range names {
		try := func(row string, do func(m *memfs.FS)) {
			allowed := []outcome{refused}
			if strings.Contains(name, sparePrefix) {
				allowed = []outcome{complete}
			}
			r.replayed(all, row, name, do, allowed...)
		}
		try("a file lost", func(m *memfs.FS) { removeAll(m, []string{name}) })
		try("a file emptied", func(m *memfs.FS) { m.WriteFile(name, nil) })
		try("a file truncated by half",
			func(m *memfs.FS) { m.Corrupt(name, func(p []byte) []byte { return p[:len(p)/2] }) })
		if p, err := vfs.ReadFile(foreign.m, name); err == nil {
			try("another node's file", func(m *memfs.FS) { m.WriteFile(name, p) })
		}
		for _, other := range names {
			if p, err := vfs.ReadFile(r.m, other); err == nil && other != name {
				try("another file under its name", func(m *memfs.FS) { m.WriteFile(name, p) })
			}
		}
		r.refusesBootstrap(all, "bootstrap where a file is lost", name,
			func(m *memfs.FS) { removeAll(m, []string{name}) })
	}
	lost := func(m *memfs.FS) { removeAll(m, names) }
	theirs := func(m *memfs.FS) { replaceAll(m, names, foreign) }
	r.replayed(all, "the directory emptied", "all files", lost, refused)
	r.replayed(all, "another node's directory", "all files", theirs, refused)
	r.refusesBootstrap(all, "bootstrap over another node's directory", "all files", theirs)
}

// replayed copies the log, changes the copy with the given function, and replays it. It checks that the result is one
// of the allowed outcomes.
func (r *run) replayed(all *tally, row, what string, do func(m *memfs.FS), allowed ...outcome) {
	m := r.m.Clone()
	do(m)
	l, rec, err := openReplay(r.configOn(m, 77))
	var v Verdict
	if err == nil {
		v = l.Verdict()
	}
	o, _, bad := r.outcome(rec, v, err)
	all.note(row, o, bad, fmt.Sprintf("%s: %v %v", what, v, err), allowed...)
}

// refusesBootstrap copies the log, changes the copy with the given function, and checks that Open with Bootstrap
// returns ErrHistory.
func (r *run) refusesBootstrap(all *tally, row, what string, do func(m *memfs.FS)) {
	m := r.m.Clone()
	do(m)
	c := r.configOn(m, 1)
	c.Bootstrap = true
	if _, err := Open(c); !errors.Is(err, ErrHistory) {
		all.note(row, silent, fmt.Errorf("bootstrap: %w", err), what)
		return
	}
	all.note(row, refused, nil, what, refused)
}

func removeAll(m *memfs.FS, names []string) {
	for _, n := range names {
		m.Remove(n)
	}
}

func replaceAll(m *memfs.FS, names []string, by *run) {
	removeAll(m, names)
	theirs, _ := by.m.List(testDir)
	for _, n := range theirs {
		p, _ := vfs.ReadFile(by.m, filepath.Join(testDir, n))
		m.WriteFile(filepath.Join(testDir, n), p)
	}
}

// TestRefusedReads makes each read operation in Open and Replay fail in turn with EMFILE. Opening the log must fail
// with that error and do no damage, so that the next attempt finds the complete log (docs/reference/faults.md F15,
// F16).
func TestRefusedReads(t *testing.T) {
	r := closedRun(t, smallScript, false)
	for at := 0; ; at++ {
		m, n, hit := r.m.Clone(), 0, false
		m.SetHook(func(op memfs.Op) error {
			switch op.Kind {
			case "list", "open", "openread", "readat", "lock":
				if n++; n-1 == at {
					hit = true
					return syscall.EMFILE
				}
			}
			return nil
		})
		_, _, err := openReplay(r.configOn(m, 1))
		if !hit {
			if at < 10 {
				t.Fatalf("only %d reads", at)
			}
			return
		}
		var pe *fs.PathError
		if err == nil || !errors.Is(err, syscall.EMFILE) || !errors.As(err, &pe) ||
			!strings.Contains(err.Error(), testDir) {
			t.Errorf("read %d fails: %v", at, err)
		}
		m.Reboot()
		all := newTally()
		r.again(all, powerAfterRecovery, m, 2, fmt.Sprintf("read %d failed, then a new start", at))
		for _, f := range all.first {
			t.Error(f)
		}
	}
}
