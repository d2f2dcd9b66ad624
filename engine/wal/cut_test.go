package wal

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/wire"
)

// fillUp makes m behave like a copy-on-write file system with space for the given number of bytes. After those, every
// write fails, even one that overwrites data.
func fillUp(m *memfs.FS, space int64) {
	m.SetHook(func(op memfs.Op) error {
		if op.Kind != "writev" && op.Kind != "preallocate" {
			return nil
		}
		if space -= op.Len; space >= 0 {
			return nil
		}
		fits := max(space+op.Len, 0)
		return &memfs.PartialError{Bytes: fits - fits%sectorSize, Err: syscall.ENOSPC}
	})
}

// cutLog returns a log that holds slot 1, and whose write of slot 2 was cut short after the given number of bytes. size
// is the size of that value, and synced says whether the first write was synced.
func cutLog(t *testing.T, size int, space int64, synced bool) (*memfs.FS, Config, *Log) {
	t.Helper()
	m := memfs.New()
	c := memConfig(m)
	c.SegmentBytes, c.FirstBytes, c.SuspectTorn = 32<<10, 32<<10, true
	l := bootstrapped(t, c)
	appendVotes(t, l, 100, 1)
	if synced {
		mustSync(t, l)
	}
	fillUp(m, space)
	appendFails(t, l, 2, size)
	return m, c, l
}

func appendFails(t *testing.T, l *Log, s wire.Slot, size int) {
	t.Helper()
	recs := []wire.Record{acceptRecord(1, s, wire.NewBallot(1, 2), size)}
	defer releaseAll(recs)
	if _, err := l.Append(recs); !errors.As(err, new(*FullError)) {
		t.Fatalf("append on a full disk: %v", err)
	}
}

// reopenClean opens the log, and fails unless it is neither torn nor suspect.
func reopenClean(t *testing.T, c Config) (*Log, []wire.Slot) {
	t.Helper()
	if rep, err := InspectFS(c.FS, c.Dir, nil); err != nil || rep.Verdict.Torn {
		t.Fatalf("inspection: %v, %v", rep.Verdict, err)
	}
	l, r, err := openReplay(c)
	if err != nil || l.Verdict().Torn || l.Suspect() != "" {
		t.Fatalf("the log counts as damaged: %v", err)
	}
	return l, slotsOf(r.votes)
}

// flipLast damages the last record of the log.
func flipLast(t *testing.T, c Config) {
	t.Helper()
	var last Entry
	if _, err := InspectFS(c.FS, c.Dir, func(e *Entry) error { last = *e; return nil }); err != nil {
		t.Fatal(err)
	}
	f, err := c.FS.Open(last.File)
	if err == nil {
		err = errors.Join(f.Writev([][]byte{[]byte("rot")}, last.Offset+wire.HeaderSize), f.Datasync(), f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestCutWriteIsNotDamage cuts a write short at every sector, and then closes the log or kills its process. The log
// must open while the disk is still full, must not be suspect, and must work once there is space.
func TestCutWriteIsNotDamage(t *testing.T) {
	t.Parallel()
	for space := int64(0); space < 6<<10; space += sectorSize {
		for _, how := range []string{"closed", "killed", "closed, unsynced", "killed, unsynced"} {
			t.Run(fmt.Sprint(space, " ", how), func(t *testing.T) {
				m, c, l := cutLog(t, 5000, space, !strings.HasSuffix(how, "unsynced"))
				if strings.HasPrefix(how, "killed") {
					m.Reboot()
					fillUp(m, 0)
				}
				l.Close()
				for range 2 {
					l, _ = reopenClean(t, c)
					appendFails(t, l, 3, 5000)
					l.Close()
				}
				l, before := reopenClean(t, c)
				m.SetHook(nil)
				appendVotes(t, l, 10, 4)
				l.Close()
				l, after := reopenClean(t, c)
				l.Close()
				if len(before) == 0 || !slices.Equal(after, append(before, 4)) {
					t.Errorf("slots %v, and then %v", before, after)
				}
				if names, _ := m.List(c.Dir); slices.ContainsFunc(names, func(n string) bool {
					return filepath.Ext(n) == tmpSuffix
				}) {
					t.Errorf("files left behind: %v", names)
				}
			})
		}
	}
}

// TestCutExcusesNoDamage lets a write fail on a full disk, and then damages an acknowledged record. Replay must still
// detect the damage, and not attribute it to the failed write. The record is either from before the failure or from the
// retry.
func TestCutExcusesNoDamage(t *testing.T) {
	t.Parallel()
	for _, when := range []string{"before", "retried", "complete"} {
		space := int64(1024)
		if when == "complete" {
			space = 1536 // everything but the end marker fits, so a restart finds the complete record
		}
		m, c, l := cutLog(t, 1200, space, true)
		switch when {
		case "retried":
			m.SetHook(nil)
			appendVotes(t, l, 5000, 2)
			mustSync(t, l)
		case "complete":
			l.Close()
			var slots []wire.Slot
			if l, slots = reopenClean(t, c); len(slots) != 2 {
				t.Fatalf("the restart found slots %v", slots)
			}
		}
		l.Close()
		m.SetHook(nil)
		flipLast(t, c)
		if rep, err := InspectFS(m, c.Dir, nil); err == nil && !rep.Verdict.Torn {
			t.Errorf("%s: the damage is not noticed", when)
		}
	}
}

// TestNoteInFullDirectory checks that Replay can replace the file that records a failed write, even if the directory
// has no space for the old and the new file at once.
func TestNoteInFullDirectory(t *testing.T) {
	t.Parallel()
	m, c, l := cutLog(t, 1200, 1536, true) // the record is complete, but its end marker is missing
	l.Close()
	places := 0
	m.SetHook(func(op memfs.Op) error {
		switch {
		case op.Kind == "remove":
			places++
		case op.Kind == "create" && places > 0:
			places--
		case op.Kind == "create", op.Kind == "writev":
			return syscall.ENOSPC
		}
		return nil
	})
	for range 2 {
		l, slots := reopenClean(t, c)
		if l.Close(); len(slots) != 2 {
			t.Fatalf("the restart found slots %v", slots)
		}
	}
}

// TestTornTailOnFullDisk checks that a log with a torn tail opens on a full disk. It must keep reporting possible data
// loss (Suspect) after every restart, although it cannot write its marker file.
func TestTornTailOnFullDisk(t *testing.T) {
	t.Parallel()
	m := memfs.New()
	c := memConfig(m)
	c.SuspectTorn = true
	l := bootstrapped(t, c)
	appendVotes(t, l, 100, 1)
	l.Close()
	flipLast(t, c)
	fillUp(m, 0)
	for round := range 3 {
		l, _, err := openReplay(c)
		if err != nil || l.Suspect() == "" {
			t.Fatalf("start %d is refused or not suspect: %v", round, err)
		}
		if round == 1 {
			m.SetHook(nil)
			appendVotes(t, l, 100, 1)
		}
		l.Close()
	}
}

// TestFullDiskAfterFailedSync lets a sync fail, which leaves records only in the page cache. If the disk is then too
// full to rewrite them, the log must refuse to open, because those records are not durable.
func TestFullDiskAfterFailedSync(t *testing.T) {
	t.Parallel()
	m := memfs.New()
	c := memConfig(m)
	l := bootstrapped(t, c)
	appendVotes(t, l, 100, 1)
	m.SetHook(func(memfs.Op) error { return syscall.EIO })
	if _, err := l.Sync(); err == nil {
		t.Fatal("the sync did not fail")
	}
	l.Close()
	fillUp(m, 0)
	if _, _, err := openReplay(c); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("opened with records that are not durable: %v", err)
	}
}

// TestFailedRemovalIsNotCounted checks that a segment counts as removed only once, even if the first attempt fails.
func TestFailedRemovalIsNotCounted(t *testing.T) {
	t.Parallel()
	m := memfs.New()
	l := bootstrapped(t, memConfig(m))
	defer l.Close()
	f, err := m.Create(filepath.Join(testDir, segmentName(9)))
	if err != nil {
		t.Fatal(err)
	}
	f.Close()
	m.SetHook(func(memfs.Op) error { return syscall.ENOSPC })
	err = l.spareManager.recycle([]segment{{id: 9}})
	m.SetHook(nil)
	if err = errors.Join(err, l.spareManager.recycleFreed()); err != nil || l.stats.removed.Load() != 1 {
		t.Errorf("%d segments count as removed: %v", l.stats.removed.Load(), err)
	}
}
