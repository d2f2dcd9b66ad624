package wal

import (
	"errors"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/memfs"
)

// tornLog returns a log with a flipped bit in its last acknowledged commit group.
func tornLog(t *testing.T) (*memfs.FS, Config) {
	t.Helper()
	m := memfs.New()
	c := memConfig(m)
	smallLog(t, c, 600, 3)
	offsets, _ := groupsOf(t, m, 1)
	m.Corrupt(segmentFile(1), func(p []byte) []byte {
		p[offsets[len(offsets)-1]+groupHeaderSize+40] ^= 1
		return p
	})
	c.SuspectTorn = true
	return m, c
}

// TestSuspectBeforeTheCut crashes at every operation while Replay truncates a damaged last write. Afterwards the log
// must always be marked as possibly missing records (see Log.Suspect). If the truncation became durable before the
// mark, the node would restart with a log that looks intact but has lost votes.
func TestSuspectBeforeTheCut(t *testing.T) {
	torn, c := tornLog(t)
	recovery := func(m *memfs.FS, c Config) (*Log, error) {
		c.FS = m
		l, _, err := openReplay(c)
		return l, err
	}
	baseline := torn.Clone()
	begin := baseline.Ops()
	l, err := recovery(baseline, c)
	if err != nil || l.Suspect() == "" || !l.Verdict().Torn {
		t.Fatalf("suspect %q, verdict %v, %v", l.Suspect(), l.Verdict(), err)
	}
	ops := baseline.Ops() - begin
	l.Close()
	if ops < 8 {
		t.Fatalf("the recovery took %d operations", ops)
	}
	states := 0
	for at := 1; at <= ops; at++ {
		for _, loss := range memfs.Losses() {
			for seed := range uint64(4) {
				m := torn.Clone()
				m.CrashAt(m.Ops() + at)
				if l, err := recovery(m, c); err == nil {
					t.Fatalf("no crash at operation %d: %v", at, l)
				}
				m.PowerLoss(loss, seed)
				l, err := recovery(m, c)
				if err != nil {
					t.Fatalf("crash at operation %d, %v, seed %d: %v", at, loss, seed, err)
				}
				if l.Suspect() == "" {
					t.Errorf("crash at operation %d, %v, seed %d: the tail was truncated but the log is not marked as suspect", at, loss, seed)
				}
				states++
				l.Close()
			}
		}
	}
	t.Logf("%d states after %d crashes", states, ops)
}

// TestSuspectMark tests the file that marks a log as possibly missing records. The mark must survive a restart, apply
// even if the file is damaged, and be reported by Inspect. It must not reappear after ClearSuspect.
func TestSuspectMark(t *testing.T) {
	m, c := tornLog(t)
	l, _, err := openReplay(c)
	if err != nil {
		t.Fatal(err)
	}
	why := l.Suspect()
	if !strings.Contains(why, "CRC") || !strings.Contains(why, segmentName(1)) {
		t.Errorf("suspect: %s", why)
	}
	if err := l.MarkSuspect("another reason"); err != nil || l.Suspect() != why {
		t.Errorf("marked again: %q, %v", l.Suspect(), err)
	}
	l.Close()
	name := filepath.Join(testDir, suspectName)
	for what, damage := range map[string]func([]byte) []byte{
		"intact":    func(p []byte) []byte { return p },
		"a bit":     func(p []byte) []byte { p[20] ^= 1; return p },
		"truncated": func(p []byte) []byte { return p[:7] },
		"emptied":   func([]byte) []byte { return nil },
	} {
		d := m.Clone()
		d.Corrupt(name, damage)
		report, err := InspectFS(d, testDir, nil)
		if err != nil || report.Suspect == "" || (report.Suspect == why) != (what == "intact") {
			t.Errorf("%s: inspected as %q, %v", what, report.Suspect, err)
		}
		c.FS = d
		l, _, err := openReplay(c)
		if err != nil || l.Suspect() != report.Suspect || l.Verdict().Torn {
			t.Fatalf("%s: %q, %v, %v", what, l.Suspect(), l.Verdict(), err)
		}
		if err := l.ClearSuspect(); err != nil || l.Suspect() != "" {
			t.Errorf("%s: cleared: %q, %v", what, l.Suspect(), err)
		}
		l.Close()
		d.PowerLoss(memfs.LoseAll, 1)
		if l, _, err = openReplay(c); err != nil || l.Suspect() != "" {
			t.Errorf("%s: after it was cleared: %q, %v", what, l.Suspect(), err)
		}
		l.Close()
	}
}

// TestSuspectMarkIsHistory checks that Bootstrap refuses a directory that holds only the file named "suspect". That
// file shows that the node had a log before, and so may have voted.
func TestSuspectMarkIsHistory(t *testing.T) {
	m := memfs.New()
	c := memConfig(m)
	c.Bootstrap = true
	m.WriteFile(filepath.Join(testDir, suspectName), suspectMark{why: "why"}.encode())
	if _, err := Open(c); !errors.Is(err, ErrHistory) {
		t.Errorf("bootstrapped over it: %v", err)
	}
}

// TestMarkIsDurableOrFails checks that a mark survives a power loss with its reason, and that a failed write neither passes
// for a success nor damages the earlier mark.
func TestMarkIsDurableOrFails(t *testing.T) {
	for _, want := range []suspectMark{{"torn", false}, {"replaced", true}} {
		m, _ := tornLog(t)
		if err := writeSuspect(m, testDir, want); err != nil {
			t.Fatal(err)
		}
		m.PowerLoss(memfs.LoseAll, 0)
		failOp(m, "writev", filepath.Join(testDir, suspectName+tmpSuffix), syscall.EIO)
		if err := writeSuspect(m, testDir, suspectMark{why: "later"}); !errors.Is(err, syscall.EIO) {
			t.Errorf("a failed write returns %v", err)
		}
		if got, err := readSuspect(m, testDir); got != want || err != nil {
			t.Errorf("got %+v, want %+v: %v", got, want, err)
		}
	}
}

// TestClearingNoMarkNeedsNoDisk checks that a full disk does not delay the end of a recovery that has left no mark.
func TestClearingNoMarkNeedsNoDisk(t *testing.T) {
	m := memfs.New()
	l := bootstrapped(t, memConfig(m))
	m.SetHook(func(memfs.Op) error { return syscall.ENOSPC })
	if err := l.ClearSuspect(); err != nil {
		t.Error(err)
	}
}

// TestMarkOnlyRises checks that damage replaces the mark of an unfinished write, and never the other way round.
func TestMarkOnlyRises(t *testing.T) {
	const unfinished, damaged = unfinishedLabel + "torn", "rolled back"
	for _, reasons := range [][]string{{damaged}, {unfinished, damaged}, {damaged, unfinished}} {
		m := memfs.New()
		l := bootstrapped(t, memConfig(m))
		for _, why := range reasons {
			if err := l.MarkSuspect(why); err != nil {
				t.Fatal(err)
			}
		}
		if stored, err := readSuspect(m, testDir); stored.why != damaged || l.Suspect() != damaged {
			t.Errorf("%q: the reason is %q, and on disk %q: %v", reasons, l.Suspect(), stored.why, err)
		}
	}
}
