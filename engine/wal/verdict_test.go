package wal

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// smallLog creates a log with votes for slots 1 to n, each in its own synced commit group, and closes it.
func smallLog(t testing.TB, c Config, size int, n wire.Slot) {
	t.Helper()
	l := bootstrapped(t, c)
	for _, s := range slotRange(1, n) {
		appendVotes(t, l, size, s)
		mustSync(t, l)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}

// segmentFile returns the path of segment id.
func segmentFile(id uint64) string { return filepath.Join(testDir, segmentName(id)) }

// groupsOf returns the offsets of the commit groups in segment id, and the offset after the last one.
func groupsOf(t testing.TB, m *memfs.FS, id uint64) (offsets []int64, end int64) {
	t.Helper()
	w, err := openWalker(m, segmentFile(id), id, Identity{Cluster: testCluster, Node: 1}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer w.file.Close()
	if _, err := w.walk(visitor{group: func(off int64, _ *groupHeader) error { offsets = append(offsets, off); return nil }}); err != nil {
		t.Fatal(err)
	}
	return offsets, w.off
}

// wantCorrupt checks that err is a *CorruptError that names the given file and suggests a repair.
func wantCorrupt(t *testing.T, err error, file string) {
	t.Helper()
	var c *CorruptError
	if !errors.As(err, &c) {
		t.Fatalf("error %v, want a *CorruptError", err)
	}
	if c.File != file || c.Reason == "" {
		t.Errorf("error names %s at %d (%s), want %s", c.File, c.Offset, c.Reason, file)
	}
	if !strings.Contains(err.Error(), file) || !strings.Contains(err.Error(), "wal repair") {
		t.Errorf("message does not name the file and the remedy: %v", err)
	}
}

// TestEveryByteFlipped flips a bit in each byte of a two-segment log, to check that acknowledged votes are never lost
// silently. Replay must refuse the log, lose nothing, or lose only the last commit group and report a torn tail.
func TestEveryByteFlipped(t *testing.T) {
	testutil.Long(t)
	m := memfs.New()
	const votes = 10
	smallLog(t, memConfig(m), 700, votes)
	last, end := groupsOf(t, m, 2)
	if len(last) < 2 {
		t.Fatalf("the second segment has %d groups", len(last))
	}
	rng := rand.New(rand.NewPCG(1, 2))
	refused, cut := 0, 0
	for id := uint64(1); id <= 2; id++ {
		for off := range int64(segmentBytesMin) {
			bit := byte(1) << rng.IntN(8)
			damaged := m.Clone()
			damaged.Corrupt(segmentFile(id), func(p []byte) []byte { p[off] ^= bit; return p })
			l, r, err := openReplay(memConfig(damaged))
			what := fmt.Sprintf("segment %d, byte %d, bit %#x", id, off, bit)
			if err != nil {
				var c *CorruptError
				if !errors.As(err, &c) || c.File != segmentFile(1) && c.File != segmentFile(2) {
					t.Fatalf("%s: %v", what, err)
				}
				refused++
				continue
			}
			l.Close()
			allVotes := slices.Equal(slotsOf(r.votes), slotRange(1, votes))
			inLast := id == 2 && off >= last[len(last)-1]
			if !allVotes {
				cut++
			}
			if !allVotes && (!inLast || off >= end || !l.Verdict().Torn || !slices.Equal(slotsOf(r.votes), slotRange(1, votes-1))) {
				t.Fatalf("%s: replayed %v, verdict %v", what, slotsOf(r.votes), l.Verdict())
			}
		}
	}
	if refused == 0 || cut == 0 {
		t.Errorf("%d refused, %d cut: want both outcomes at least once", refused, cut)
	}
}

// TestZeroedSectors zeroes each used sector in turn (docs/reference/faults.md F18). Zeros must not be mistaken for the
// end of the log if a commit group follows them.
func TestZeroedSectors(t *testing.T) {
	m := memfs.New()
	smallLog(t, memConfig(m), 300, 6)
	groups, end := groupsOf(t, m, 1)
	final := groups[len(groups)-1]
	for off := int64(0); off < end; off += sectorSize {
		damaged := m.Clone()
		damaged.Corrupt(segmentFile(1), func(p []byte) []byte { clear(p[off : off+sectorSize]); return p })
		l, r, err := openReplay(memConfig(damaged))
		if off < final {
			wantCorrupt(t, err, segmentFile(1))
			continue
		}
		if err != nil || len(r.votes) != 5 {
			t.Fatalf("sector %d of the final group zeroed: %v", off/sectorSize, err)
		}
		if !l.Verdict().Torn {
			t.Errorf("sector %d of the final group zeroed: verdict %v", off/sectorSize, l.Verdict())
		}
		l.Close()
	}
}

// TestEndMark tests the end marker, the header that marks the end of the log. It erases the last acknowledged write,
// which fills one sector. Without the marker, the log would appear to end cleanly and the vote would be lost silently.
// The test also erases only the marker. Replay must report an incomplete write in that case too, because a missing
// marker may be the only sign of lost records.
func TestEndMark(t *testing.T) {
	m := memfs.New()
	smallLog(t, memConfig(m), 100, 5)
	groups, end := groupsOf(t, m, 1)
	final := groups[len(groups)-1]
	if end-final != sectorSize {
		t.Fatalf("the last group takes %d bytes", end-final)
	}
	before := memfs.New()
	smallLog(t, memConfig(before), 100, 4)
	old, err := vfs.ReadFile(before, segmentFile(1))
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		name   string
		damage func(p []byte)
		votes  int
	}{
		{"last group zeroed", func(p []byte) { clear(p[final:end]) }, 4},
		{"last group never written", func(p []byte) { copy(p[final:end], old[final:]) }, 4},
		{"last group and its mark zeroed", func(p []byte) { clear(p[final : end+sectorSize]) }, 4},
		{"mark zeroed", func(p []byte) { clear(p[end : end+sectorSize]) }, 5},
		{"stale end marker", func(p []byte) { copy(p[end:end+sectorSize], old[final:]) }, 5},
	} {
		damaged := m.Clone()
		damaged.Corrupt(segmentFile(1), func(p []byte) []byte { test.damage(p); return p })
		l, r, err := openReplay(memConfig(damaged))
		if err != nil || len(r.votes) != test.votes || !l.Verdict().Torn {
			t.Fatalf("%s: %+v, %v", test.name, r, err)
		}
		l.Close()
		// A second replay must find the same votes and a clean end.
		l, r, err = openReplay(memConfig(damaged))
		if err != nil || len(r.votes) != test.votes || l.Verdict().Torn {
			t.Fatalf("%s: second replay: %+v, %v", test.name, r, err)
		}
		l.Close()
	}
}

// TestLyingLength checks that Replay refuses a log in which a commit group in the middle has a wrong length, even if
// its header's CRC is valid. Trusting the length could skip later commit groups or end the log early.
func TestLyingLength(t *testing.T) {
	m := memfs.New()
	smallLog(t, memConfig(m), 300, 6)
	groups, _ := groupsOf(t, m, 1)
	for _, length := range []uint32{0, 1, 400, 1 << 20, 1<<31 - 1, 1<<32 - 1} {
		for _, sign := range []bool{false, true} {
			damaged := m.Clone()
			damaged.Corrupt(segmentFile(1), func(p []byte) []byte {
				head, err := decodeSegmentHeader("", p)
				if err != nil {
					t.Fatal(err)
				}
				var h groupHeader
				at := p[groups[3]:]
				if !h.decode(at, 1, head.seed()) {
					t.Fatal("no group")
				}
				if h.Length = length; sign {
					h.encode(at, head.seed())
				} else {
					le.PutUint32(at[44:], length)
				}
				return p
			})
			_, _, err := openReplay(memConfig(damaged))
			wantCorrupt(t, err, segmentFile(1))
		}
	}
}

// TestTruncated checks that Replay refuses a segment file that was truncated or extended. A crash cannot cause either,
// because a segment has its final size before it gets its name.
func TestTruncated(t *testing.T) {
	m := memfs.New()
	smallLog(t, memConfig(m), 300, 4)
	for size := 0; size <= segmentBytesMin+sectorSize; size += sectorSize / 2 {
		if size == segmentBytesMin {
			continue
		}
		damaged := m.Clone()
		damaged.Corrupt(segmentFile(1), func(p []byte) []byte {
			return append(p[:min(size, len(p))], make([]byte, max(0, size-len(p)))...)
		})
		_, _, err := openReplay(memConfig(damaged))
		wantCorrupt(t, err, segmentFile(1))
	}
}

// TestTornTailIsNeverReadAgain checks that truncated records cannot reappear. It writes two commit groups, A and B,
// without a sync. Only B reaches the disk, so Replay drops both. The test then writes A again with identical bytes,
// which makes the old B a valid successor of A. If Replay had not overwritten B with zeros, a power loss could bring
// B's record back.
func TestTornTailIsNeverReadAgain(t *testing.T) {
	m := memfs.New()
	c := memConfig(m)
	c.Policy = Policy{Mode: Never}
	l := bootstrapped(t, c)
	appendVotes(t, l, 100, 1)
	if err := l.Flush(); err != nil {
		t.Fatal(err)
	}
	lost := l.active.pos
	appendVotes(t, l, 100, 2)
	behind := l.active.pos
	appendVotes(t, l, 100, 3)
	m.PowerLoss(memfs.LoseNone, 0)
	m.Corrupt(segmentFile(1), func(p []byte) []byte { clear(p[lost:behind]); return p })

	l, r, err := openReplay(c)
	if err != nil || !slices.Equal(slotsOf(r.votes), []wire.Slot{1}) {
		t.Fatalf("replayed %+v, %v", r, err)
	}
	if v := l.Verdict(); !v.Torn || v.Groups != 1 || v.Offset != lost || v.LSN != 3 || v.File != segmentFile(1) {
		t.Errorf("verdict %+v", v)
	}
	p, err := vfs.ReadFile(m, segmentFile(1))
	if err != nil {
		t.Fatal(err)
	}
	left := slices.Clone(p[behind : behind+pageSize])
	l.durable.Store(2) // Reset the durable LSN, so that the next header is identical to the lost one.
	appendVotes(t, l, 100, 2)
	if l.active.pos != behind {
		t.Fatalf("the second writing ends at %d, the first ended at %d", l.active.pos, behind)
	}
	if err := l.Flush(); err != nil {
		t.Fatal(err)
	}
	m.PowerLoss(memfs.LoseAll, 0)
	m.Corrupt(segmentFile(1), func(p []byte) []byte { copy(p[behind:], left); return p })
	l, r, err = openReplay(c)
	if err != nil || !slices.Equal(slotsOf(r.votes), []wire.Slot{1, 2}) {
		t.Fatalf("replayed %+v, %v; want votes 1 and 2", r, err)
	}
	l.Close()
}

// TestStaleGroupDoesNotFollow copies an earlier commit group of the same segment to the end of the log, as a
// misdirected write would. Replay must refuse the log instead of reading the copy as the next commit group.
func TestStaleGroupDoesNotFollow(t *testing.T) {
	m := memfs.New()
	smallLog(t, memConfig(m), 100, 5)
	groups, end := groupsOf(t, m, 1)
	for i := range groups {
		damaged := m.Clone()
		damaged.Corrupt(segmentFile(1), func(p []byte) []byte {
			copy(p[end:end+sectorSize], p[groups[i]:])
			return p
		})
		_, _, err := openReplay(memConfig(damaged))
		wantCorrupt(t, err, segmentFile(1))
	}
}

// TestRecycledSegmentIsBlank checks that Replay ignores old data in a reused segment file, even if the old commit
// groups lie exactly where new ones would start.
func TestRecycledSegmentIsBlank(t *testing.T) {
	m := memfs.New()
	c := memConfig(m)
	l := bootstrapped(t, c)
	slot := wire.Slot(0)
	for l.Stats().Recycled == 0 || l.active.id < 5 {
		slot++
		appendVotes(t, l, 700, slot)
		mustSync(t, l)
		if slot%5 == 0 {
			if err := l.Trim(1, slot); err != nil {
				t.Fatal(err)
			}
		}
	}
	id := l.active.id
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	p, err := vfs.ReadFile(m, segmentFile(id))
	if err != nil {
		t.Fatal(err)
	}
	stale := 0
	for off := 0; off < len(p); off += sectorSize {
		if le.Uint32(p[off:]) == groupMagic && le.Uint64(p[off+8:]) < id {
			stale++
		}
	}
	if stale == 0 {
		t.Fatal("the segment holds no stale commit groups, so the test proves nothing")
	}
	l, r, err := openReplay(c)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if l.Verdict().Torn || r.votes[len(r.votes)-1].slot != slot {
		t.Errorf("verdict %v, last vote %v, want slot %d", l.Verdict(), r.votes[len(r.votes)-1], slot)
	}
}

// TestRefusalChangesNothing checks that Replay does not modify a log that it refuses, so that the log can still be
// repaired.
func TestRefusalChangesNothing(t *testing.T) {
	m := memfs.New()
	smallLog(t, memConfig(m), 300, 6)
	groups, _ := groupsOf(t, m, 1)
	m.Corrupt(segmentFile(1), func(p []byte) []byte { p[groups[3]+80] ^= 1; return p })
	before, _ := vfs.ReadFile(m, segmentFile(1))
	m.CrashAt(1) // count and fail any operation that modifies or syncs the disk
	_, _, err := openReplay(memConfig(m))
	wantCorrupt(t, err, segmentFile(1))
	if after, _ := vfs.ReadFile(m, segmentFile(1)); !slices.Equal(before, after) || m.Ops() != 0 {
		t.Errorf("a refused log was touched: %d operations", m.Ops())
	}
}

// TestOpeningGroupDamaged damages the first commit group of an otherwise empty segment. Replay must refuse the log
// instead of treating the damage as an incomplete write. That commit group was synced when the segment was created, and
// may hold the only copy of earlier promises.
func TestOpeningGroupDamaged(t *testing.T) {
	m := memfs.New()
	l := bootstrapped(t, memConfig(m))
	appendVotes(t, l, 100, 1)
	if err := l.rotate(10); err != nil {
		t.Fatal(err)
	}
	end := l.active.pos
	l.Close()
	for off := int64(segmentHeaderSize); off < end-sectorSize/2; off++ {
		damaged := m.Clone()
		damaged.Corrupt(segmentFile(2), func(p []byte) []byte { p[off] ^= 4; return p })
		if off-segmentHeaderSize < groupHeaderSize+int64(wire.HeaderSize) {
			_, _, err := openReplay(memConfig(damaged))
			wantCorrupt(t, err, segmentFile(2))
		} else if l, r, err := openReplay(memConfig(damaged)); err == nil { // The flipped bit was in the padding.
			if len(r.votes) != 1 || r.members != 2 {
				t.Errorf("byte %d: replayed %+v", off, r)
			}
			l.Close()
		}
	}
}

// TestGroupIsBoundToItsPlace checks that a commit group header is valid only for the cluster, node, segment and salt
// that it was written for. This is what detects misdirected writes and stale sectors.
func TestGroupIsBoundToItsPlace(t *testing.T) {
	here := segmentHeader{Cluster: 1, Node: 2, ID: 3, Salt: 4}
	p := make([]byte, groupHeaderSize)
	h := groupHeader{Segment: here.ID, First: 1, Count: 1, Prev: 7}
	h.encode(p, here.seed())
	if got := new(groupHeader); !got.decode(p, here.ID, here.seed()) || *got != h {
		t.Fatalf("decoded %+v, want %+v", got, h)
	}
	for name, other := range map[string]segmentHeader{
		"cluster": {Cluster: 9, Node: 2, ID: 3, Salt: 4},
		"node":    {Cluster: 1, Node: 9, ID: 3, Salt: 4},
		"segment": {Cluster: 1, Node: 2, ID: 9, Salt: 4},
		"salt":    {Cluster: 1, Node: 2, ID: 3, Salt: 9},
	} {
		if new(groupHeader).decode(p, other.ID, other.seed()) {
			t.Errorf("a group of another %s is valid", name)
		}
		// The CRC must detect this even if the segment ID matches.
		if new(groupHeader).decode(p, here.ID, other.seed()) {
			t.Errorf("the CRC of a group of another %s fits", name)
		}
	}
}

// TestChainDecides appends a commit group that has the expected LSN but stores the wrong CRC for the previous header.
// This could happen if the disk reverted some sectors to older content. Replay must refuse the log, and only that CRC
// can reveal the problem.
func TestChainDecides(t *testing.T) {
	m := memfs.New()
	smallLog(t, memConfig(m), 100, 3)
	groups, end := groupsOf(t, m, 1)
	for _, prev := range []uint32{0, 1} { // Try the correct predecessor CRC, then one with a flipped bit.
		damaged := m.Clone()
		damaged.Corrupt(segmentFile(1), func(p []byte) []byte {
			head, err := decodeSegmentHeader("", p)
			var last, next groupHeader
			if err != nil || !last.decode(p[groups[3]:], 1, head.seed()) {
				t.Fatal("no last group")
			}
			body := p[groups[3]+groupHeaderSize:][:last.Length]
			next = last
			next.First, next.Durable, next.Prev = last.First+1, last.First, last.CRC^prev
			next.encode(p[end:], head.seed())
			copy(p[end+groupHeaderSize:], body)
			return p
		})
		l, r, err := openReplay(memConfig(damaged))
		if prev != 0 {
			wantCorrupt(t, err, segmentFile(1))
			continue
		}
		if err != nil || len(r.votes) != 4 {
			t.Fatalf("the forged commit group is refused even with the correct CRC: %+v, %v", r, err)
		}
		l.Close()
	}
}

// TestRotationIsFinished crashes in the middle of a switch to a new segment. The new file exists, but the old segment
// lacks its seal, the closing header that states that a next segment exists. Replay must write the seal, because
// otherwise a later loss of the new segment would go unnoticed.
func TestRotationIsFinished(t *testing.T) {
	m := memfs.New()
	l := bootstrapped(t, memConfig(m))
	appendVotes(t, l, 100, 1)
	mustSync(t, l)
	seal := l.active.pos
	m.SetHook(func(op memfs.Op) error {
		if op.Kind == "writev" && op.Off == seal {
			return syscall.EIO
		}
		return nil
	})
	if err := l.rotate(10); !errors.Is(err, syscall.EIO) {
		t.Fatalf("rotate: %v", err)
	}
	m.PowerLoss(memfs.LoseAll, 0)
	l, _, err := openReplay(memConfig(m))
	if err != nil || l.active.id != 2 {
		t.Fatalf("recovery: %v", err)
	}
	appendVotes(t, l, 100, 2)
	mustSync(t, l)
	m.PowerLoss(memfs.LoseAll, 0)
	if err := m.Remove(segmentFile(2)); err != nil {
		t.Fatal(err)
	}
	_, _, err = openReplay(memConfig(m))
	wantCorrupt(t, err, segmentFile(2))
}

// TestRecoveryAfterFailedSync makes a sync fail in a reused segment file, so that the written pages never reach the
// disk. After a restart, Replay reads those pages from the page cache and must write them again, including the zero
// padding after the records. Otherwise a power loss would expose the file's old data there, and the log would appear to
// end with an incomplete write.
func TestRecoveryAfterFailedSync(t *testing.T) {
	m := memfs.New()
	c := memConfig(m)
	c.SegmentBytes = 4 * pageSize
	l := bootstrapped(t, c)
	slot := fill(t, l, 1, 1, 3)
	if err := l.Trim(1, slot); err != nil {
		t.Fatal(err)
	}
	slot = fill(t, l, 1, slot, 4) // segment 4 reuses an old file
	if l.Stats().Recycled == 0 || l.active.pos > 2*pageSize {
		t.Fatalf("no segment was reused, or is full at %d", l.active.pos)
	}
	m.SetHook(func(op memfs.Op) error {
		if op.Kind == "datasync" {
			return syscall.EIO
		}
		return nil
	})
	appendVotes(t, l, pageSize, slot) // This record extends into a page that still holds the file's old data.
	if _, err := l.Sync(); !errors.Is(err, syscall.EIO) {
		t.Fatal(err)
	}
	m.Reboot()
	for _, what := range []string{"new process", "power lost right after it"} {
		again, r, err := openReplay(c)
		if err != nil || again.Verdict().Torn || r.votes[len(r.votes)-1].slot != slot {
			t.Fatalf("%s: %v, %+v", what, err, again.Verdict())
		}
		m.PowerLoss(memfs.LoseAll, 0)
	}
}
