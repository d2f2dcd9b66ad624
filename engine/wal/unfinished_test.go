package wal

import (
	"archive/zip"
	"bytes"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// killAt makes the nth point at which a kill can interrupt a write the end of the process. Such a point precedes each page
// of a write. The result reports whether the point was reached.
func killAt(m *memfs.FS, n int) (killed *bool) {
	killed = new(bool)
	m.SetHook(func(op memfs.Op) error {
		if *killed {
			return syscall.EIO
		}
		for done := int64(0); op.Kind == "writev" && done < op.Len; done = alignUp(op.Off+done+1, pageSize) - op.Off {
			if n--; n < 0 {
				*killed = true
				return &memfs.PartialError{Bytes: done, Err: syscall.EIO}
			}
		}
		return nil
	})
	return killed
}

// TestKillLeavesNoTornTail kills the process before each page that it writes, and then the next process likewise while it
// replays. A log that looks torn would keep a single node from starting.
func TestKillLeavesNoTornTail(t *testing.T) {
	all := newTally()
	enumerateKills(t, all)
	all.must(t, complete)
	all.report(t)
}

func enumerateKills(t testing.TB, all *tally) {
	for first := 0; ; first++ {
		r := newRun(t, memfs.New(), 1, Policy{})
		killed := killAt(r.m, first)
		if r.play(fixedScript); !*killed {
			return
		}
		r.m.Reboot()
		for second, again := 0, new(true); *again; second++ {
			m := r.m.Clone()
			again = killAt(m, second)
			_, _, _ = openReplay(r.configOn(m, 1))
			m.Reboot()
			f := *r
			f.m = m
			f.replayed(all, "killed twice", fmt.Sprint("kills at ", first, " and ", second), func(*memfs.FS) {}, complete)
		}
	}
}

// TestLostHeaderIsRestored lets the disk lose the header of an acknowledged write, which was written last. The marker in its
// place must not make the log look as if it ended there.
func TestLostHeaderIsRestored(t *testing.T) {
	t.Run("small", func(t *testing.T) { testLostHeader(t, 2000, Policy{}) })
	t.Run("larger than a read", func(t *testing.T) { testLostHeader(t, 20_000, Policy{}) })
	t.Run("relaxed fsync", func(t *testing.T) { testLostHeader(t, 2000, Policy{Mode: Never}) })
}

func testLostHeader(t *testing.T, size int, policy Policy) {
	m := memfs.New()
	c := memConfig(m)
	c.SegmentBytes, c.FirstBytes = 64<<10, 64<<10
	c.Policy = policy
	l := bootstrapped(t, c)
	m.SetHook(func(op memfs.Op) error {
		if op.Kind == "writev" && op.Len == sectorSize {
			return memfs.ErrLie
		}
		return nil
	})
	appendVotes(t, l, size, 1, 2)
	if err := l.Close(); err != nil { // syncs under any policy
		t.Fatal(err)
	}
	for range 2 {
		m.PowerLoss(memfs.LoseAll, 0)
		if _, slots := reopenClean(t, c); len(slots) != 2 {
			t.Errorf("replayed slots %v", slots)
		}
	}
}

// TestPowerLossesInARow tears write after write in a log that an older build has filled, and so has no sector tables.
// Neither those files nor the remains of one write may make a later one look like damage.
func TestPowerLossesInARow(t *testing.T) {
	m := memfs.New()
	c := memConfig(m)
	c.SegmentBytes, c.FirstBytes = 256<<10, 256<<10
	l := bootstrapped(t, c)
	for slot := range wire.Slot(600) {
		appendVotes(t, l, 40_000, slot+1)
		if slot >= 20 {
			m.PowerLoss(memfs.KeepSectors, uint64(slot))
			if slot == 20 {
				names, _ := m.List(c.Dir)
				for _, name := range slices.DeleteFunc(names, func(n string) bool { return filepath.Ext(n) != walSuffix }) {
					m.Corrupt(filepath.Join(c.Dir, name), func(p []byte) []byte { clear(p[tableStart(int64(len(p))):]); return p })
				}
			}
			var err error
			if l, _, err = openReplay(c); err != nil || slot > 20 && l.Verdict().Torn && !l.Verdict().Unfinished {
				t.Fatalf("write %d: %v, %v", slot, l.Verdict(), err)
			}
			if slot%3 != 0 {
				continue
			}
			appendVotes(t, l, 40_000, slot+1)
		}
		if err := l.Trim(1, slot); err != nil {
			t.Fatal(err)
		}
	}
}

// TestDamageIsNotUnfinished damages the last write in a new and in a reused file, with a value of zeros and of random bytes.
// Only whole sectors with their earlier contents may pass as an unfinished write, which is discarded without an operator.
func TestDamageIsNotUnfinished(t *testing.T) {
	rng := rand.NewChaCha8([32]byte{})
	for _, reused := range []bool{false, true} {
		for _, zeros := range []bool{false, true} {
			m := memfs.New()
			c := memConfig(m)
			l, slot := bootstrapped(t, c), wire.Slot(0)
			for ; reused && (l.Stats().Recycled < 2 || l.active.pos > pageSize); slot++ {
				appendVotes(t, l, 1000, slot+1)
				if err := l.Trim(1, slot); err != nil {
					t.Fatal(err)
				}
			}
			name, start, value := segmentFile(l.active.id), l.active.pos, make([]byte, 3000)
			earlier, _ := vfs.ReadFile(m, name)
			if !zeros {
				_, _ = rng.Read(value)
			}
			recs := []wire.Record{acceptOf(1, slot+1, wire.NewBallot(1, 2), value)}
			_, err := l.Append(recs)
			end := start + groupHeaderSize + int64(recs[0].Frame.Len())
			if releaseAll(recs); err != nil || l.Close() != nil || allZero(earlier[end-sectorSize:end]) == reused {
				t.Fatalf("reused %v: the write is not in such a file: %v", reused, err)
			}
			ambiguous := false
			check := func(what string, at int64, want bool, damage func(p []byte)) {
				image := m.Clone()
				image.Corrupt(name, func(p []byte) []byte { damage(p[at:]); return p })
				rep, err := InspectFS(image, c.Dir, nil)
				if err != nil || !rep.Verdict.Torn || rep.Verdict.Unfinished != want {
					t.Fatalf("reused %v, zeros %v, %s at %d: %v, %v", reused, zeros, what, at, rep.Verdict, err)
				}
				ambiguous = ambiguous || rep.Verdict.Ambiguous
			}
			for at := start; at < end; at += 7 {
				check("a flipped bit", at, false, func(p []byte) { p[0] ^= 1 << (at % 8) })
			}
			if ambiguous != zeros { // only a sector of zeros looks as if the write had not reached it
				t.Errorf("reused %v, zeros %v: a flipped bit was ambiguous: %v", reused, zeros, ambiguous)
			}
			now, _ := vfs.ReadFile(m, name)
			for at := start; at < end+sectorSize; at += sectorSize {
				if was := earlier[at : at+sectorSize]; !bytes.Equal(was, now[at:at+sectorSize]) {
					check("the earlier sector", at, true, func(p []byte) { copy(p, was) })
				}
				if !zeros {
					check("a sector of garbage", at, false, func(p []byte) { _, _ = rng.Read(p[:sectorSize]) })
					check("16 bytes of garbage", at, false, func(p []byte) { _, _ = rng.Read(p[:16]) })
				}
			}
		}
	}
}

// TestSampleWithSectorTable opens a reused segment whose last write has lost a sector. If a later build misread the table,
// it would take the earlier contents of that sector for damage.
func TestSampleWithSectorTable(t *testing.T) {
	sample, err := zip.OpenReader("testdata/sector-table.zip")
	if err != nil {
		t.Fatal(err)
	}
	defer sample.Close()
	m := memfs.New()
	if err := m.MkdirAll(testDir); err != nil {
		t.Fatal(err)
	}
	for _, f := range sample.File {
		p, err := fs.ReadFile(sample, f.Name)
		if err != nil {
			t.Fatal(err)
		}
		m.WriteFile(filepath.Join(testDir, f.Name), p)
	}
	l, _, err := openReplay(memConfig(m))
	if err != nil {
		t.Fatal(err)
	}
	if v := l.Verdict(); !v.Unfinished {
		t.Errorf("%+v", v)
	}
}

// TestSectorTableOfAnySplit checks that the table does not depend on how a write is split into buffers. With a wrong entry,
// an unfinished write in a reused file would count as damage.
func TestSectorTableOfAnySplit(t *testing.T) {
	p := make([]byte, 3*sectorSize)
	_, _ = rand.NewChaCha8([32]byte{}).Read(p)
	var want []byte
	for sector := range slices.Chunk(p, sectorSize) {
		want = le.AppendUint32(want, crc32.Checksum(sector, wire.Castagnoli))
	}
	for _, at := range []int{0, 1, sectorSize, sectorSize + 1, len(p)} {
		if got := sectorTable(nil).add(p[:at], p[at:]); !bytes.Equal(got, want) {
			t.Errorf("split at %d: got %x, want %x", at, got, want)
		}
	}
}

// TestWhichSpareHasATable checks that a spare is reused as it is only if its earlier contents can be recognized later.
func TestWhichSpareHasATable(t *testing.T) {
	const size = segmentBytesMin
	for name, c := range map[string]struct {
		used, table bool
		bad         []int64 // offsets that cannot be read
		want        bool
	}{
		"new":                    {want: true},
		"used":                   {used: true, table: true, want: true},
		"used by an older build": {used: true},
		"unreadable start":       {bad: []int64{0}},
		"unreadable table":       {bad: []int64{tableStart(size)}},
	} {
		m, p := memfs.New(), make([]byte, size)
		if c.used {
			p[0] = 1
		}
		if c.table {
			copy(p[tableStart(size):], sectorTable(nil).add(p[:sectorSize]))
		}
		m.WriteFile("/spare", p)
		for _, off := range c.bad {
			m.Unreadable("/spare", off/sectorSize)
		}
		if f, err := m.OpenRead("/spare"); err != nil || hasTable(f, size) != c.want {
			t.Errorf("%s: want %v: %v", name, c.want, err)
		}
	}
}

// TestOnlyTheFirstBadRecordCounts damages a write of four records, each of which ends at a sector boundary. The second one
// holds zeros, which look as if the write had not reached them. They must not excuse damage to another record.
func TestOnlyTheFirstBadRecordCounts(t *testing.T) {
	const size = 3 * sectorSize // of a record; the first one shares it with the header of the write
	m := memfs.New()
	l := bootstrapped(t, memConfig(m))
	start := l.active.pos
	sample := acceptRecord(1, 1, 1, size)
	defer sample.Frame.Release()
	value := 2*size - sample.Frame.Len()
	b := wire.NewBallot(1, 2)
	recs := []wire.Record{acceptRecord(1, 1, b, value-groupHeaderSize), acceptOf(1, 2, b, make([]byte, value)),
		acceptRecord(1, 3, b, value), acceptRecord(1, 4, b, value)}
	defer releaseAll(recs)
	if _, err := l.Append(recs); err != nil || l.Close() != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		garbled, missing int64 // offsets in the write, or 0
		unfinished       bool
	}{
		"the end marker is missing":      {garbled: 2*size + 200, missing: 4 * size, unfinished: true},
		"a record's start is missing":    {missing: 2 * size, unfinished: true},
		"a record's end is missing":      {missing: 3*size - sectorSize, unfinished: true},
		"damage before zeros":            {garbled: 200},
		"damage after zeros":             {garbled: 2*size + 200},
		"damaged header of zeros":        {garbled: size},
		"damage before a missing sector": {garbled: 2*size + 200, missing: 3 * size},
	} {
		image := m.Clone()
		image.Corrupt(segmentFile(1), func(p []byte) []byte {
			if c.garbled > 0 {
				copy(p[start+c.garbled:], "junk")
			}
			if c.missing > 0 {
				clear(p[start+c.missing:][:sectorSize])
			}
			return p
		})
		if rep, err := InspectFS(image, testDir, nil); err != nil || !rep.Verdict.Torn || rep.Verdict.Unfinished != c.unfinished {
			t.Errorf("%s: %v, %v", name, rep.Verdict, err)
		}
	}
}

// TestOneBitMustRepairEveryRecord checks that a flipped bit is found at either end of a write, and that a bit that fits the
// write's CRC only by chance does not turn an unfinished write into damage.
func TestOneBitMustRepairEveryRecord(t *testing.T) {
	rec := acceptRecord(1, 1, wire.NewBallot(1, 2), 10)
	defer rec.Frame.Release()
	good := rec.Frame.Bytes()
	for want, body := range map[bool][]byte{true: slices.Concat(good, good), false: slices.Concat(good, make([]byte, 100))} {
		h := groupHeader{Length: uint32(len(body)), Body: crc32.Checksum(body, wire.Castagnoli)}
		for _, bit := range []int{0, 8*len(body) - 1} {
			w := walker{window: window{p: append(make([]byte, groupHeaderSize), body...)}}
			w.p[groupHeaderSize+bit/8] ^= 1 << (bit % 8)
			if got := w.oneBitFlipped(&h); got != want {
				t.Errorf("bit %d: got %v, want %v", bit, got, want)
			}
		}
	}
}
