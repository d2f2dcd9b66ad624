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
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// damagedLogs returns file systems with the various states that a log can be in when Rejoin is called.
func damagedLogs(t testing.TB) map[string]*memfs.FS {
	r := closedRun(t, smallScript, false)
	names := r.files(t)
	last := ""
	for _, n := range names {
		if strings.HasPrefix(filepath.Base(n), segmentPrefix) {
			last = n
		}
	}
	damagedLog := func(do func(m *memfs.FS)) *memfs.FS {
		m := r.m.Clone()
		do(m)
		m.PowerLoss(memfs.LoseNone, 0)
		return m
	}
	return map[string]*memfs.FS{
		"an intact log":     damagedLog(func(*memfs.FS) {}),
		"an empty one":      damagedLog(func(m *memfs.FS) { removeAll(m, names) }),
		"no identity":       damagedLog(func(m *memfs.FS) { removeAll(m, []string{filepath.Join(testDir, identityName)}) }),
		"no newest segment": damagedLog(func(m *memfs.FS) { removeAll(m, []string{last}) }),
		"a damaged segment": damagedLog(func(m *memfs.FS) {
			m.Corrupt(last, func(p []byte) []byte { p[segmentHeaderSize+70] ^= 1; return p })
		}),
		"a damaged identity": damagedLog(func(m *memfs.FS) {
			m.Corrupt(filepath.Join(testDir, identityName), func(p []byte) []byte { p[30] ^= 1; return p })
		}),
	}
}

func (r *run) rejoinConfig(m *memfs.FS, salt uint64) Config {
	c := r.configOn(m, salt)
	c.SuspectTorn = true
	return c
}

// enumerateRejoin crashes Rejoin at each of its operations, with every kind of power loss. If the log opens afterwards,
// it must either be the intact original or be marked as possibly missing records (see Log.Suspect). A second Rejoin
// must then produce an empty log, which keeps that mark until ClearSuspect is called.
func enumerateRejoin(t testing.TB, all *tally) {
	r := closedRun(t, smallScript, false)
	for what, damagedLog := range damagedLogs(t) {
		for at := 1; ; at++ {
			cut := damagedLog.Clone()
			cut.CrashAt(at)
			err := Rejoin(r.rejoinConfig(cut, uint64(at)), "told to")
			if err == nil {
				if at < 8 {
					t.Fatalf("%s: rejoined with %d operations", what, at)
				}
				break
			}
			if !errors.Is(err, memfs.ErrCrashed) {
				t.Fatalf("%s: crash at operation %d: %v", what, at, err)
			}
			for _, loss := range memfs.Losses() {
				m := cut.Clone()
				m.PowerLoss(loss, uint64(at))
				r.rejoined(all, m, uint64(at)<<8, fmt.Sprintf("%s, operation %d, %v", what, at, loss))
			}
			cut.Reboot()
			r.rejoined(all, cut, uint64(at)<<8, fmt.Sprintf("%s, operation %d, process crash", what, at))
		}
	}
}

// rejoined checks the log that an interrupted Rejoin left on m, and then repeats the Rejoin.
func (r *run) rejoined(all *tally, m *memfs.FS, salt uint64, what string) {
	const row = "a crash in rejoin, at every operation"
	c := r.rejoinConfig(m, salt)
	bare := m.Clone()
	c.FS = bare
	l, rec, err := openReplay(c)
	switch {
	case err != nil:
		all.note(row, refused, namesFile(err), what, refused)
	case l.Suspect() != "":
		all.note(row, ambiguous, nil, what, ambiguous)
		l.Close()
	default: // Rejoin crashed before it changed anything.
		o, _, bad := r.outcome(rec, l.Verdict(), nil)
		all.note(row, o, bad, what, complete)
		l.Close()
	}
	c.FS = m
	for range 2 { // Rejoin must also be repeatable after it has succeeded.
		if err := Rejoin(c, "told again"); err != nil {
			all.note(row, silent, err, what+": rejoin again")
			return
		}
	}
	m.PowerLoss(memfs.LoseAll, salt)
	l, rec, err = openReplay(c)
	if err != nil || l.Suspect() == "" || !l.Lost() || len(rec.votes) != 0 {
		all.note(row, silent, err, what+": the log is not empty and suspect after Rejoin")
		return
	}
	if err := l.ClearSuspect(); err != nil {
		all.note(row, silent, err, what)
	}
	l.Close()
	if l, _, err = openReplay(c); err != nil || l.Suspect() != "" || l.Lost() {
		all.note(row, silent, err, what+": suspect after it was cleared")
		return
	}
	l.Close()
}

// TestEnumerateRejoin checks that a crash during Rejoin never leaves an empty log that is not marked as having lost
// records. A node with such a log would vote although it has forgotten its earlier votes (docs/reference/faults.md
// F32).
func TestEnumerateRejoin(t *testing.T) {
	testutil.Slow(t)
	all := newTally()
	enumerateRejoin(t, all)
	all.report(t)
	all.must(t, complete, refused, ambiguous)
}

// TestRejoinRefuses checks that Rejoin refuses a log that belongs to another node or cluster, or is in use. It also
// checks that a successful Rejoin keeps the old files for inspection.
func TestRejoinRefuses(t *testing.T) {
	r := closedRun(t, smallScript, false)
	before, err := vfs.ReadFile(r.m, segmentFile(4))
	if err != nil {
		t.Fatal(err)
	}
	c := r.rejoinConfig(r.m, 1)
	for what, change := range map[string]func(c *Config){
		"another node":    func(c *Config) { c.Node = 2 },
		"another cluster": func(c *Config) { c.Cluster++ },
	} {
		other := c
		change(&other)
		var identity *IdentityError
		if err := Rejoin(other, "why"); !errors.As(err, &identity) {
			t.Errorf("%s: %v", what, err)
		}
	}
	l, _, err := openReplay(c)
	if err != nil {
		t.Fatal(err)
	}
	if err := Rejoin(c, "why"); !errors.Is(err, ErrInUse) {
		t.Errorf("in use: %v", err)
	}
	l.Close()
	if err := Rejoin(c, "why"); err != nil {
		t.Fatal(err)
	}
	if aside, err := vfs.ReadFile(r.m, segmentFile(4)+fileutil.AsideSuffix); err != nil || len(aside) != len(before) {
		t.Errorf("put aside: %d bytes of %d, %v", len(aside), len(before), err)
	}
	c.Bootstrap = true
	if _, err := Open(c); !errors.Is(err, ErrHistory) {
		t.Errorf("bootstrapped over it: %v", err)
	}
	c.Bootstrap, c.Node = false, wire.NodeID(2)
	if _, err := Open(c); err == nil {
		t.Error("another node may open it")
	}
}

// TestRejoinKeepsEarlierLogs checks that a second Rejoin replaces no file of the first one, which may hold the only copy of
// a write.
func TestRejoinKeepsEarlierLogs(t *testing.T) {
	r := closedRun(t, smallScript, false)
	m := damagedLogs(t)["an intact log"]
	kept := map[string]string{}
	for i := range 3 {
		names, _ := m.List(testDir)
		suffix := fileutil.NextAsideSuffix(names)
		for _, n := range names {
			if _, segment := parseName(n, segmentPrefix); segment || n == identityName {
				p, _ := vfs.ReadFile(m, filepath.Join(testDir, n))
				kept[n+suffix] = string(p)
			}
		}
		if err := Rejoin(r.rejoinConfig(m, uint64(i)), "told to"); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range kept {
		if p, err := vfs.ReadFile(m, filepath.Join(testDir, name)); string(p) != want {
			t.Errorf("%s has changed: %v", name, err)
		}
	}
}

// TestWhatRejoinKeeps checks that Rejoin keeps all files of the old log, even those that an interrupted call has moved. They
// may hold the last copy of a write. Only temporary files and the spares of an earlier Rejoin go.
func TestWhatRejoinKeeps(t *testing.T) {
	spare := sparePrefix + strings.TrimPrefix(segmentName(9), segmentPrefix)
	for _, c := range []struct {
		file, becomes string // becomes is "" if the file is removed
		interrupted   bool
	}{
		{file: identityName, becomes: identityName + fileutil.AsideSuffix},
		{file: spare, becomes: spare + fileutil.AsideSuffix},
		{file: spare + fileutil.AsideSuffix},
		{file: "a" + fileutil.AsideSuffix, becomes: "a" + fileutil.AsideSuffix},
		{file: "a" + fileutil.AsideSuffix, becomes: "a" + fileutil.AsideSuffix, interrupted: true},
		{file: "a" + tmpSuffix},
		{file: "z" + tmpSuffix},
	} {
		m, config := tornLog(t)
		m.WriteFile(filepath.Join(testDir, c.file), []byte("old"))
		if c.interrupted {
			_ = m.Remove(filepath.Join(testDir, identityName))
		}
		if err := Rejoin(config, "told to"); err != nil {
			t.Fatal(err)
		}
		names, _ := m.List(testDir)
		names = slices.DeleteFunc(names, func(name string) bool {
			p, _ := vfs.ReadFile(m, filepath.Join(testDir, name))
			return string(p) != "old"
		})
		if strings.Join(names, " ") != c.becomes {
			t.Errorf("%+v: it is now %v", c, names)
		}
	}
}

// TestRejoinIgnoresWhatItDoesNotNeed checks that a file that is no part of the log cannot keep a node from rejoining.
func TestRejoinIgnoresWhatItDoesNotNeed(t *testing.T) {
	for name, edit := range map[string]func(*memfs.FS){
		"a newer segment that was set aside": func(m *memfs.FS) {
			p, _ := vfs.ReadFile(m, segmentFile(1))
			le.PutUint32(p[8:], Version+1)
			m.WriteFile(segmentFile(1)+fileutil.AsideSuffix, reseal(p))
		},
		"a bad sector in the old mark": func(m *memfs.FS) {
			failOp(m, "openread", filepath.Join(testDir, suspectName), syscall.EIO)
		},
		"a temporary file that has vanished": func(m *memfs.FS) {
			m.WriteFile(filepath.Join(testDir, "a"+tmpSuffix), nil)
			failOp(m, "remove", filepath.Join(testDir, "a"+tmpSuffix), syscall.ENOENT)
		},
	} {
		m, c := tornLog(t)
		edit(m)
		if err := Rejoin(c, "told to"); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestVersionOfALoneSegment checks that a newer segment is noticed even if it is all that is left of a log.
func TestVersionOfALoneSegment(t *testing.T) {
	m, _ := tornLog(t)
	p, _ := vfs.ReadFile(m, segmentFile(1))
	le.PutUint32(p[8:], Version+1)
	m = memfs.New()
	m.WriteFile(segmentFile(1), reseal(p))
	if err := checkVersions(m, testDir); !isVersion(err) {
		t.Error(err)
	}
}
