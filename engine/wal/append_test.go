package wal

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/wire"
)

// TestOneGroupPerSync checks that at most one commit group is unsynced, even after several Appends. Otherwise a crash could
// keep a later one and lose an earlier one, and replay could no longer tell a torn write from lost acknowledged records.
func TestOneGroupPerSync(t *testing.T) {
	m := memfs.New()
	l := bootstrapped(t, memConfig(m))
	appendVotes(t, l, 100, 1)
	appendVotes(t, l, 300, 2, 3)
	appendVotes(t, l, 10, 4)
	mustSync(t, l)
	appendVotes(t, l, 100, 5)
	mustSync(t, l)
	if s := l.Stats(); s.Groups != 4 || s.Fsyncs != 5 || s.Records != 5 { // Replay accounts for one of the fsyncs.
		t.Errorf("stats %+v, want 4 groups and 5 fsyncs", s)
	}
	l.Close()
	l, r, err := openReplay(memConfig(m))
	if err != nil || !slices.Equal(slotsOf(r.votes), slotRange(1, 5)) {
		t.Fatalf("replayed %+v, %v", r, err)
	}
	l.Close()
	groups, _ := groupsOf(t, m, 1)
	for off := groups[2]; off < groups[3]-sectorSize; off++ {
		// Skip the commit group's last sector, which may hold only padding.
		damaged := m.Clone()
		damaged.Corrupt(segmentFile(1), func(p []byte) []byte { p[off] ^= 0x10; return p })
		_, _, err := openReplay(memConfig(damaged))
		wantCorrupt(t, err, segmentFile(1))
	}
}

// TestLSN checks that every record gets an LSN, that Sync returns the last one, and that a restart preserves it.
func TestLSN(t *testing.T) {
	m := memfs.New()
	l := bootstrapped(t, memConfig(m))
	last := wire.LSN(1) // a new log starts with one membership record
	for range 40 {
		rec := acceptRecord(1, 1, 1<<32|2, 400)
		lsn, err := l.Append([]wire.Record{rec, rec})
		if err != nil || lsn < last+2 || lsn > last+5 {
			t.Fatalf("append after LSN %d: %d, %v", last, lsn, err)
		}
		rec.Frame.Release()
		synced, err := l.Sync()
		if err != nil || synced != lsn {
			t.Fatalf("sync: %d, %v, want %d", synced, err, lsn)
		}
		last = lsn
	}
	l.Close()
	l, _, err := openReplay(memConfig(m))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if lsn, err := l.Sync(); err != nil || lsn != last {
		t.Errorf("after restart: %d, %v, want %d", lsn, err, last)
	}
}

// TestLargeRecords checks that the log accepts a record larger than a segment, and an Append that spans several
// segments. It also checks that oversized segments are removed instead of being kept as spares.
func TestLargeRecords(t *testing.T) {
	m := memfs.New()
	l := bootstrapped(t, memConfig(m))
	appendVotes(t, l, 100, 1)
	appendVotes(t, l, 3*segmentBytesMin, 2)
	appendVotes(t, l, 100, 3)
	appendVotes(t, l, 1000, slotRange(4, 40)...)
	mustSync(t, l)
	if err := l.Trim(1, 40); err != nil {
		t.Fatal(err)
	}
	if s := l.Stats(); s.Live > 2 || s.Spare != 2 || s.Removed == 0 {
		t.Errorf("stats %+v", s)
	}
	appendVotes(t, l, 1000, slotRange(41, 80)...)
	mustSync(t, l)
	l.Close()
	l, r, err := openReplay(memConfig(m))
	if err != nil || r.votes[len(r.votes)-1].slot != 80 || r.trimmed[1] != 39 {
		t.Fatalf("replayed %+v, %v", r, err)
	}
	l.Close()
}

// TestErrorsAreFinal injects EIO into each kind of operation, and checks that every later call returns that error
// without touching the disk. A failed write or sync may have lost data, so a later success would prove nothing
// (docs/reference/faults.md F14).
func TestErrorsAreFinal(t *testing.T) {
	for _, kind := range []string{"writev", "datasync", "create", "preallocate", "sync", "rename", "syncdir"} {
		t.Run(kind, func(t *testing.T) {
			m := memfs.New()
			l := bootstrapped(t, memConfig(m))
			appendVotes(t, l, 100, 1)
			mustSync(t, l)
			failed, touched := false, 0
			m.SetHook(func(op memfs.Op) error {
				if failed {
					touched++
				} else if op.Kind == kind {
					failed = true
					return fmt.Errorf("planted: %w", syscall.EIO)
				}
				return nil
			})
			var err error
			for s := wire.Slot(2); err == nil && s < 50; s++ {
				rec := acceptRecord(1, s, 1<<32|2, 1000)
				if _, err = l.Append([]wire.Record{rec}); err == nil {
					_, err = l.Sync()
				}
				rec.Frame.Release()
			}
			if !errors.Is(err, syscall.EIO) {
				t.Fatalf("error %v", err)
			}
			cleanUp := touched // The failed call may have done one more operation, to remove a partly created file.
			if _, e := l.Append(nil); !errors.Is(e, syscall.EIO) {
				t.Errorf("append: %v", e)
			}
			if _, e := l.Sync(); !errors.Is(e, syscall.EIO) {
				t.Errorf("sync: %v", e)
			}
			if e := l.Trim(1, 10); !errors.Is(e, syscall.EIO) {
				t.Errorf("trim: %v", e)
			}
			if e := l.Close(); !errors.Is(e, syscall.EIO) {
				t.Errorf("close: %v", e)
			}
			if cleanUp > 1 || touched != cleanUp {
				t.Errorf("%d operations after the failure, %d of them in later calls", touched, touched-cleanUp)
			}
		})
	}
}

// TestFailedSyncThenRestart restarts the process after a failed fdatasync. The kernel has marked the unwritten pages as
// clean, so the new process can read them, but a sync alone would not write them. Replay must rewrite them, or a power
// loss would lose records that were already replayed.
func TestFailedSyncThenRestart(t *testing.T) {
	m := memfs.New()
	l := bootstrapped(t, memConfig(m))
	appendVotes(t, l, 100, 1)
	mustSync(t, l)
	appendVotes(t, l, 100, 2)
	m.SetHook(func(op memfs.Op) error {
		if op.Kind == "datasync" {
			return syscall.EIO
		}
		return nil
	})
	if _, err := l.Sync(); !errors.Is(err, syscall.EIO) {
		t.Fatalf("sync: %v", err)
	}
	m.Reboot()
	_, r, err := openReplay(memConfig(m))
	if err != nil || len(r.votes) != 2 {
		t.Fatalf("restart: %+v, %v", r, err)
	}
	m.PowerLoss(memfs.LoseAll, 0)
	_, r, err = openReplay(memConfig(m))
	if err != nil || len(r.votes) != 2 {
		t.Errorf("power loss after the restart: %+v, %v", r, err)
	}
}

// TestIntervalSyncs checks that the Interval policy makes records durable in the background, and that a background sync
// error reaches the caller. Otherwise the node would keep acknowledging records that never reach the disk.
func TestIntervalSyncs(t *testing.T) {
	m := memfs.New()
	c := memConfig(m)
	c.Policy, c.Foreground = Policy{Mode: Interval, Every: time.Millisecond}, false
	synced := make(chan int64, 1000)
	c.OnSync = func(nanos int64) { synced <- nanos }
	l := bootstrapped(t, c)
	<-synced // skip the sync done by Replay
	appendVotes(t, l, 100, 1)
	if lsn, err := l.Sync(); err != nil || lsn != 2 {
		t.Fatalf("sync: %d, %v", lsn, err)
	}
	waitSync := func() { // OnSync is called before flush returns, so also wait until flush releases syncMu.
		<-synced
		l.syncMu.Lock()
		defer l.syncMu.Unlock()
	}
	waitSync()
	after := m.Clone()
	after.PowerLoss(memfs.LoseAll, 0)
	if _, r, err := openReplay(memConfig(after)); err != nil || len(r.votes) != 1 {
		t.Errorf("replayed %+v, %v", r, err)
	}
	m.SetHook(func(op memfs.Op) error {
		if op.Kind == "datasync" {
			return syscall.EIO
		}
		return nil
	})
	appendVotes(t, l, 100, 2)
	waitSync()
	if _, err := l.Sync(); !errors.Is(err, syscall.EIO) {
		t.Errorf("sync after a failed background sync: %v", err)
	}
	if err := l.Close(); !errors.Is(err, syscall.EIO) {
		t.Errorf("close: %v", err)
	}
}

// TestSyncCoversWhatWasWrittenBefore checks that a record appended during an fdatasync is not counted as durable.
// Otherwise the next header in the log would state that the record is durable. If a crash then lost the record, replay
// would report corruption instead of an incomplete write.
func TestSyncCoversWhatWasWrittenBefore(t *testing.T) {
	c := memConfig(memfs.New())
	c.Policy = Policy{Mode: Interval, Every: time.Hour}
	var during func()
	c.OnSync = func(int64) { during() }
	during = func() {}
	l := bootstrapped(t, c)
	appendVotes(t, l, 100, 1)
	during = func() { appendVotes(t, l, 100, 2); during = func() {} }
	if err := l.Flush(); err != nil {
		t.Fatal(err)
	}
	if d, a := l.durable.Load(), l.appended.Load(); d != 2 || a != 3 {
		t.Errorf("durable %d, appended %d, want 2 and 3", d, a)
	}
	if err := l.Close(); err != nil || l.durable.Load() != 3 {
		t.Errorf("close: durable %d, %v", l.durable.Load(), err)
	}
}

// TestPolicyNeverDoesNotSync checks that under the Never policy, Sync does not sync but Close does.
func TestPolicyNeverDoesNotSync(t *testing.T) {
	m := memfs.New()
	c := memConfig(m)
	c.Policy = Policy{Mode: Never}
	l := bootstrapped(t, c)
	before := l.Stats().Fsyncs
	appendVotes(t, l, 100, 1)
	mustSync(t, l)
	if got := l.Stats().Fsyncs; got != before {
		t.Errorf("%d fsyncs", got-before)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	m.PowerLoss(memfs.LoseAll, 0)
	if _, r, err := openReplay(memConfig(m)); err != nil || len(r.votes) != 1 {
		t.Errorf("replayed %+v, %v", r, err)
	}
}

// TestAppendAllocatesNothing checks that Append and Sync do not allocate. They run for every commit, so any garbage
// would add GC pauses to all requests.
func TestAppendAllocatesNothing(t *testing.T) {
	c := Config{Dir: t.TempDir(), Cluster: testCluster, Node: 1, Members: testMembers, Bootstrap: true,
		Foreground: true, FirstBytes: SegmentBytesDefault}
	l := bootstrapped(t, c)
	defer l.Close()
	var recs []wire.Record
	for i := range wire.Slot(100) {
		recs = append(recs, acceptRecord(wire.GroupID(1+i%3), i+1, 1<<32|2, 200))
	}
	defer releaseAll(recs)
	for name, n := range map[string]int{"one record": 1, "100 records": 100} {
		run := func() {
			if _, err := l.Append(recs[:n]); err != nil {
				t.Fatal(err)
			}
			if _, err := l.Append(recs[:n]); err != nil {
				// With no Sync in between, this Append extends the previous commit group.
				t.Fatal(err)
			}
			mustSync(t, l)
		}
		run()
		if got := testing.AllocsPerRun(50, run); got != 0 {
			t.Errorf("%s: %v allocs", name, got)
		}
	}
}

// TestBadRecordsPanic checks that Append panics if a record's fields disagree with its frame, which is a bug in the
// caller. If the record were written, the node would refuse its own log at the next start.
func TestBadRecordsPanic(t *testing.T) {
	good := acceptRecord(1, 1, 1<<32|2, 10)
	defer good.Frame.Release()
	for name, change := range map[string]func(*wire.Record){
		"kind":  func(r *wire.Record) { r.Kind = wire.KindLearn },
		"group": func(r *wire.Record) { r.Group = 2 },
	} {
		t.Run(name, func(t *testing.T) {
			l := bootstrapped(t, memConfig(memfs.New()))
			defer l.Close()
			defer func() {
				if recover() == nil {
					t.Error("no panic")
				}
			}()
			bad := good
			change(&bad)
			l.Append([]wire.Record{bad})
		})
	}
}

// TestFramesAreReturned checks that the log releases the pooled frames that it allocates for its own records and during
// replay. A missing release would leak a frame for every segment.
func TestFramesAreReturned(t *testing.T) {
	before := wire.Outstanding()
	m := memfs.New()
	l := bootstrapped(t, memConfig(m))
	slot := fill(t, l, 1, 1, 5)
	if err := l.Trim(1, slot/2); err != nil {
		t.Fatal(err)
	}
	l.Close()
	l, _, err := openReplay(memConfig(m))
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
	if _, err := InspectFS(m, testDir, nil); err != nil {
		t.Fatal(err)
	}
	if got := wire.Outstanding(); got != before {
		t.Errorf("%d frames were not released", got-before)
	}
}

// TestZerosAhead checks that a small write also zeroes the disk blocks that follow it, and that a large write does not.
// Without the zeros, every small write would wait for a file metadata update. With them, large writes would lose half
// their throughput.
func TestZerosAhead(t *testing.T) {
	for _, c := range []struct{ size, withZeros int }{{16, 1}, {largeWrite, 0}} {
		m := memfs.New()
		config := memConfig(m)
		config.SegmentBytes, config.FirstBytes = 4<<20, 4<<20
		l := bootstrapped(t, config)
		withZeros := 0
		m.SetHook(func(op memfs.Op) error {
			if op.Kind == "writev" && op.Len > int64(c.size+2*pageSize) {
				withZeros++
			}
			return nil
		})
		for s := range wire.Slot(100) {
			appendVotes(t, l, c.size, s+1)
			if _, err := l.Sync(); err != nil {
				t.Fatal(err)
			}
		}
		if err := l.Close(); err != nil || withZeros != c.withZeros {
			t.Errorf("commands of %d bytes: %d of 100 writes zeroed ahead, want %d; %v", c.size, withZeros,
				c.withZeros, err)
		}
	}
}
