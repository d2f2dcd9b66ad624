package wal

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// editSegment changes the content of segment id in place.
func editSegment(m *memfs.FS, id uint64, change func(p []byte)) {
	m.Corrupt(segmentFile(id), func(p []byte) []byte { change(p); return p })
}

// failTimes makes the next n operations of the given kind fail with err.
func failTimes(m *memfs.FS, kind string, n int, err error) {
	m.SetHook(func(op memfs.Op) error {
		if op.Kind != kind || n == 0 {
			return nil
		}
		n--
		return err
	})
}

// appendRecord appends rec and releases it.
func appendRecord(l *Log, rec wire.Record) error {
	defer rec.Frame.Release()
	_, err := l.Append([]wire.Record{rec})
	return err
}

func noError(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// TestAmendLimits checks that Amend cannot give a log to another node, or change the meaning of chosen slots.
func TestAmendLimits(t *testing.T) {
	for _, test := range []struct {
		cluster wire.ClusterID
		node    wire.NodeID
		chosen  wire.Slot
		allowed bool
	}{{testCluster, 1, 0, true}, {testCluster, 1, 5, false}, {testCluster, 2, 0, false}, {testCluster + 1, 1, 0, false}} {
		c := memConfig(memfs.New())
		l := bootstrapped(t, c)
		noError(t, appendRecord(l, wire.PromiseRecord(testCluster, 1, 1, wire.NewBallot(1, 2), test.chosen, nil)), l.Close())
		c.Cluster, c.Node, c.Protocol = test.cluster, test.node, "fast"
		if err := Amend(c); (err == nil) != test.allowed {
			t.Errorf("%+v: %v", test, err)
		}
	}
}

// TestDamagedIdentityStaysDamaged checks that a damaged identity file neither gets a fresh CRC nor passes as another
// version, which Rejoin would refuse to replace.
func TestDamagedIdentityStaysDamaged(t *testing.T) {
	for _, edit := range [][2]string{{"node 1", "node 3"}, {"paxbench", "qaxbench"}} {
		m := memfs.New()
		smallLog(t, memConfig(m), 0, 0)
		m.Corrupt(filepath.Join(testDir, identityName), func(p []byte) []byte {
			return bytes.Replace(p, []byte(edit[0]), []byte(edit[1]), 1)
		})
		if err := RefuseOlderBuilds(m, testDir); !errors.As(err, new(*CorruptError)) {
			t.Errorf("%q: %v", edit[1], err)
		}
	}
}

// TestConfigLimits checks that a log is never created with settings that it could not read back, and that a mistyped
// policy does not weaken durability.
func TestConfigLimits(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"a protocol of two lines": func(c *Config) { c.Protocol = "a\nb" },
		"a long protocol":         func(c *Config) { c.Protocol = strings.Repeat("a", 5000) },
		"huge segments":           func(c *Config) { c.SegmentBytes = SegmentBytesMax + 1 },
	} {
		c := memConfig(memfs.New())
		c.Bootstrap = true
		change(&c)
		if _, err := Open(c); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
	if p, err := ParsePolicy("always,in10ms"); err == nil {
		t.Errorf("parsed as %v", p)
	}
}

// TestBootstrapSeesEverySignOfUse leaves one sign that the log held a vote. If Bootstrap missed it, the node would start
// as one that has never voted.
func TestBootstrapSeesEverySignOfUse(t *testing.T) {
	const first = segmentHeaderSize + sectorSize // the offset of the first vote's commit group
	for _, test := range []struct {
		sign   string
		size   int
		damage func(p, empty []byte) // changes segment 1, given its content before the vote
		remove []string
	}{
		{"a second segment", 20_000, func(p, empty []byte) { copy(p, empty) }, nil},
		{"a seal", 20_000, func(_, _ []byte) {}, []string{segmentName(2)}},
		{"a misplaced header", 100, func(p, empty []byte) {
			clear(p[first:])
			copy(p[first:], empty[segmentHeaderSize:first])
		}, nil},
		{"no end marker", 100, func(p, _ []byte) { clear(p[first:]) }, nil},
		{"a later end marker", 5000, func(p, empty []byte) { copy(p[:pageSize], empty) }, nil},
		{"a spare", 100, func(_, _ []byte) {}, []string{identityName, segmentName(1)}},
	} {
		m := memfs.New()
		c := memConfig(m)
		l := bootstrapped(t, c)
		empty, err := vfs.ReadFile(m, segmentFile(1))
		appendVotes(t, l, test.size, 1)
		noError(t, err, l.Close())
		m.WriteFile(filepath.Join(testDir, spareName(1)), empty) // counts only without an identity file
		editSegment(m, 1, func(p []byte) { test.damage(p, empty) })
		for _, name := range test.remove {
			noError(t, m.Remove(filepath.Join(testDir, name)))
		}
		c.Bootstrap = true
		if _, err := Open(c); !errors.Is(err, ErrHistory) {
			t.Errorf("%s: %v", test.sign, err)
		}
	}
}

// TestForeignNamesAreIgnored checks that a file whose name resembles a segment's is not replayed or removed as one.
func TestForeignNamesAreIgnored(t *testing.T) {
	m := memfs.New()
	c := memConfig(m)
	smallLog(t, c, 100, 1)
	for _, name := range []string{"0000000000000009", "9.wal", "000000000000000A.wal", "000000000000000g.wal"} {
		m.WriteFile(filepath.Join(testDir, segmentPrefix+name), nil)
	}
	c.Members = nil // Open then accepts any members
	if _, slots := reopenClean(t, c); len(slots) != 1 {
		t.Errorf("replayed slots %v", slots)
	}
}

// TestTrimIsDurableFirst trims under the policy Never. If a segment were freed before its trim record is durable, or
// took the only copy of the incarnations with it, a power loss would lose them.
func TestTrimIsDurableFirst(t *testing.T) {
	m := memfs.New()
	c := memConfig(m)
	c.Policy = Policy{Mode: Never}
	l := bootstrapped(t, c)
	known := wire.AppendIncarnation(nil, wire.Incarnation{Node: 2, Number: 1})
	noError(t, appendRecord(l, wire.PromiseRecord(testCluster, 2, 1, 0, 0, known)))
	noError(t, l.Trim(1, fill(t, l, 1, 1, 2)))
	m.PowerLoss(memfs.LoseAll, 0)
	found := false
	rep, err := InspectFS(m, testDir, func(e *Entry) error {
		found = found || bytes.Equal(e.Record.Incarnations, known)
		return nil
	})
	if err != nil || len(rep.Segments) != 1 || !found {
		t.Errorf("%d segments, incarnations found: %v, %v", len(rep.Segments), found, err)
	}
}

// TestCutNoteEndsWithTheNextWrite checks that a cut note is durably gone once a write is acknowledged. It would
// otherwise hide damage to that write.
func TestCutNoteEndsWithTheNextWrite(t *testing.T) {
	for _, restart := range []bool{false, true} {
		m, c, l := cutLog(t, 2000, 2*sectorSize, true)
		noError(t, m.SyncDir(testDir))
		if restart {
			m.Reboot()
			fillUp(m, 0)
			l, _ = reopenClean(t, c)
		}
		m.SetHook(nil)
		appendVotes(t, l, 2000, 2)
		mustSync(t, l)
		m.PowerLoss(memfs.LoseAll, 0)
		flipLast(t, c)
		if rep, err := InspectFS(m, testDir, nil); err != nil || !rep.Verdict.Torn {
			t.Errorf("restart %v: %v, %v", restart, rep.Verdict, err)
		}
	}
}

// TestOnlyItsOwnNoteExcusesATail checks that another segment's cut note, or a file with a similar name, hides no damage.
func TestOnlyItsOwnNoteExcusesATail(t *testing.T) {
	for name, want := range map[string]bool{
		fmt.Sprintf(cutFormat, 1, 1): false, fmt.Sprintf(cutFormat, 2, 1): true, "cut-1-1.tmp": true,
	} {
		m, _ := tornLog(t)
		m.WriteFile(filepath.Join(testDir, name), nil)
		if rep, err := InspectFS(m, testDir, nil); err != nil || rep.Verdict.Torn != want {
			t.Errorf("%s: %v, %v", name, rep.Verdict, err)
		}
	}
}

// TestCutHeaderLeavesNothing fills the disk just before a header that is written last. The failed write must not come
// back, and its end marker must not make the log look torn later.
func TestCutHeaderLeavesNothing(t *testing.T) {
	m := memfs.New()
	c := memConfig(m)
	l := bootstrapped(t, c)
	m.SetHook(func(op memfs.Op) error {
		if op.Kind == "writev" && op.Len == sectorSize {
			return syscall.ENOSPC
		}
		return nil
	})
	appendFails(t, l, 1, 5000)
	for range 2 {
		m.Reboot()
		if _, slots := reopenClean(t, c); len(slots) != 0 {
			t.Errorf("replayed slots %v", slots)
		}
	}
}

// TestRotationErrors checks that no write is acknowledged in a segment whose name may not be durable, and that a
// transient error does not stop the log.
func TestRotationErrors(t *testing.T) {
	for _, test := range []struct {
		kind  string
		times int
		err   error
		fatal bool
	}{
		{"syncdir", 1, syscall.ENOSPC, true},
		{"syncdir", 1, syscall.EMFILE, false},
		{"rename", 1, fs.ErrNotExist, true},
		{"rename", 2, syscall.ENOSPC, false},
	} {
		m := memfs.New()
		l := bootstrapped(t, memConfig(m))
		failTimes(m, test.kind, test.times, test.err)
		for range test.times {
			err := appendRecord(l, acceptRecord(1, 1, wire.NewBallot(1, 2), 20_000))
			if err == nil || (l.Err() != nil) != test.fatal {
				t.Fatalf("%+v: append: %v, log: %v", test, err, l.Err())
			}
		}
		if !test.fatal {
			appendVotes(t, l, 20_000, 1)
			mustSync(t, l)
			m.PowerLoss(memfs.LoseAll, 0)
			if _, slots := reopenClean(t, memConfig(m)); len(slots) != 1 {
				t.Errorf("%+v: replayed slots %v", test, slots)
			}
		}
	}
}

// TestReplayNeverRetriesASync checks that a sync that reports a full disk fails Replay. A second sync could succeed
// without the data.
func TestReplayNeverRetriesASync(t *testing.T) {
	m := memfs.New()
	smallLog(t, memConfig(m), 100, 1)
	failTimes(m, "datasync", 1, syscall.ENOSPC)
	if _, _, err := openReplay(memConfig(m)); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("replay: %v", err)
	}
}

// TestTableNeverOverwritesRecords seals a segment that an older build has filled beyond the start of the sector table.
func TestTableNeverOverwritesRecords(t *testing.T) {
	c := memConfig(memfs.New())
	l := bootstrapped(t, c)
	l.active.size += pageSize // an older build leaves no space for the table
	appendVotes(t, l, 9000, 1)
	l.active.size -= pageSize
	appendVotes(t, l, 100, 2)
	noError(t, l.Close())
	if _, slots := reopenClean(t, c); !slices.Equal(slots, slotRange(1, 2)) {
		t.Errorf("replayed slots %v", slots)
	}
}

// TestInvalidSegmentHeaders checks that damage is not reported as another version, which would rule out a repair, and
// that impossible fields are refused although the CRC is valid.
func TestInvalidSegmentHeaders(t *testing.T) {
	for name, change := range map[string]func(p []byte){
		"only the version is damaged": func(p []byte) { p[8]++ },
		"another field is damaged":    func(p []byte) { p[100]++ },
		"an implausible version":      func(p []byte) { p[10]++; p[100]++ },
		"too many members":            func(p []byte) { p[28] = wire.NodesMax + 1; reseal(p) },
		"too small":                   func(p []byte) { le.PutUint64(p[40:], sectorSize); reseal(p) },
		"part of a sector":            func(p []byte) { p[40]++; reseal(p) },
		"LSN 0":                       func(p []byte) { p[48] = 0; reseal(p) },
		"oldest segment 0":            func(p []byte) { p[56] = 0; reseal(p) },
		"oldest segment ahead":        func(p []byte) { p[56] = 2; reseal(p) },
	} {
		p := (&segmentHeader{ID: 1, Size: segmentBytesMin, First: 1, Oldest: 1}).encode()
		change(p)
		if _, err := decodeSegmentHeader(name, p); !errors.As(err, new(*CorruptError)) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if new(groupHeader).decode(nil, 1, 0) {
		t.Error("found a header beyond the end of the file")
	}
}

// TestInvalidGroupHeaders gives the last commit group impossible fields and a valid CRC. Replay would otherwise skip
// records, or free segments that are still needed.
func TestInvalidGroupHeaders(t *testing.T) {
	for name, change := range map[string]func(h *groupHeader, seed uint32){
		"a gap in the LSNs":     func(h *groupHeader, _ uint32) { h.First++ },
		"durable in advance":    func(h *groupHeader, _ uint32) { h.Durable = h.First },
		"oldest segment shrank": func(h *groupHeader, _ uint32) { h.Oldest-- },
		"oldest segment ahead":  func(h *groupHeader, _ uint32) { h.Oldest++ },
		"a seal with a count":   func(h *groupHeader, _ uint32) { h.Flags, h.Length = flagSeal, 0 },
		"a seal with a length":  func(h *groupHeader, _ uint32) { h.Flags, h.Count = flagSeal, 0 },
		"no records":            func(h *groupHeader, seed uint32) { h.Count, h.Length, h.Body = 0, 0, seed },
	} {
		t.Run(name, func(t *testing.T) {
			m := memfs.New()
			l := bootstrapped(t, memConfig(m))
			at, seed := l.active.pos, l.active.seed
			appendVotes(t, l, 100, 1)
			noError(t, l.Close())
			editSegment(m, 1, func(p []byte) {
				var h groupHeader
				h.decode(p[at:], 1, seed)
				change(&h, seed)
				h.encode(p[at:], seed)
			})
			_, _, err := openReplay(memConfig(m))
			wantCorrupt(t, err, segmentFile(1))
		})
	}
}

// TestLostHeaderBeforeAnotherGroup loses a header that was written last, and part of its records. A later commit group
// shows that the write had returned, so the log must not end cleanly there.
func TestLostHeaderBeforeAnotherGroup(t *testing.T) {
	m := memfs.New()
	c := memConfig(m)
	c.Policy = Policy{Mode: Never}
	l := bootstrapped(t, c)
	a := l.active
	appendVotes(t, l, 4000, 1)
	appendVotes(t, l, 100, 2)
	editSegment(m, 1, func(p []byte) {
		mark := writingMark(1, a.next, a.chain)
		mark.encode(p[a.pos:], a.seed)
		clear(p[a.pos+sectorSize:][:sectorSize])
	})
	if rep, err := InspectFS(m, testDir, nil); err != nil || !rep.Verdict.Unfinished || rep.Verdict.Groups != 1 {
		t.Errorf("%v, %v", rep.Verdict, err)
	}
}

// TestOnlyUnfinishedWritesAreDiscarded checks that damage, in the tail or recorded earlier, never passes as an
// unfinished write, after which a node may vote without recovering.
func TestOnlyUnfinishedWritesAreDiscarded(t *testing.T) {
	flipped := func([]byte) {} // tornLog has flipped a bit
	noHeader := func(p []byte) { clear(p[:sectorSize]) }
	onlyHeader := func(p []byte) { clear(p[sectorSize:]) }
	alone := func(c *Config) { c.Heals = func() bool { return false } }
	withPeers := func(*Config) {}
	for i, test := range []struct {
		tail      func(p []byte)
		earlier   string
		configure func(*Config)
		want      string
	}{
		{onlyHeader, "", alone, "unfinished"},
		{flipped, "", alone, "refused"},
		{noHeader, "", alone, "refused"},
		{onlyHeader, "damage", withPeers, "suspect"},
		{flipped, unfinishedLabel + "earlier", withPeers, "suspect"},
		{onlyHeader, "", func(c *Config) { c.RefuseTorn = true }, "refused"},
		{flipped, "", func(c *Config) { c.SuspectTorn = false }, "truncated"},
	} {
		m, c := tornLog(t)
		_, last := groupsOf(t, m, 1)
		editSegment(m, 1, func(p []byte) { test.tail(p[last:]) })
		if test.earlier != "" {
			noError(t, writeSuspect(m, testDir, suspectMark{why: test.earlier}))
		}
		c.Discards = func(Verdict) bool { return true }
		test.configure(&c)
		got := "truncated"
		switch l, _, err := openReplay(c); {
		case errors.As(err, new(*TornError)):
			got = "refused"
		case err != nil:
			got = err.Error()
		case l.Unfinished():
			got = "unfinished"
		case l.Suspect() != "":
			got = "suspect"
		}
		if got != test.want {
			t.Errorf("case %d: %s, want %s", i, got, test.want)
		}
	}
}

// TestAnySuspectFileCounts checks that a log stays suspect if the file gives no reason or has a damaged version, and
// that ClearSuspect can be retried after it has removed the file.
func TestAnySuspectFileCounts(t *testing.T) {
	for _, content := range [][]byte{
		suspectMark{}.encode(),
		bytes.Replace(suspectMark{why: "why"}.encode(), []byte("suspect "), []byte("suspect 9"), 1),
	} {
		m := memfs.New()
		smallLog(t, memConfig(m), 100, 1)
		m.WriteFile(filepath.Join(testDir, suspectName), content)
		l, _, err := openReplay(memConfig(m))
		if err != nil || l.Suspect() == "" {
			t.Fatalf("%q: the log is not suspect: %v", content, err)
		}
		failTimes(m, "syncdir", 1, syscall.EMFILE)
		if first, second := l.ClearSuspect(), l.ClearSuspect(); first == nil || second != nil {
			t.Errorf("clearing: %v, and then %v", first, second)
		}
	}
}

// TestLargeTornTailIsErased tears a write that is larger than the buffer of zeros. Remains of it, or an erased sector
// table, would make Replay misjudge the next torn tail.
func TestLargeTornTailIsErased(t *testing.T) {
	const size = 2 * aheadMax
	m := memfs.New()
	c := memConfig(m)
	c.SegmentBytes, c.FirstBytes = size, size
	l := bootstrapped(t, c)
	start := l.active.pos
	appendVotes(t, l, aheadMax/10, slotRange(1, 12)...)
	noError(t, l.Close())
	editSegment(m, 1, func(p []byte) { clear(p[2*pageSize:][:sectorSize]); p[size-1] = 1 })
	_, _, err := openReplay(c)
	noError(t, err)
	if p, err := vfs.ReadFile(m, segmentFile(1)); err != nil || !allZero(p[start+sectorSize:size-1]) || p[size-1] != 1 {
		t.Errorf("the wrong sectors were erased: %v", err)
	}
}

// TestRepairRareDamage checks damage that takes the less common paths of Repair. Repair must restore the original
// records, or name the file that it cannot repair, and never panic.
func TestRepairRareDamage(t *testing.T) {
	const members = segmentHeaderSize + groupHeaderSize // the offset of a segment's first record
	intact := memfs.New()
	l := bootstrapped(t, memConfig(intact))
	slot := fill(t, l, 1, 1, 2)
	fill(t, l, 1, slot, 4)
	noError(t, l.Trim(1, slot-1), l.Close()) // frees segment 1, and ends segment 4 with a trim record
	var (
		files  [5][]byte
		groups [5][]int64
		ends   [5]int64
	)
	for id := uint64(2); id <= 4; id++ {
		files[id], _ = vfs.ReadFile(intact, segmentFile(id))
		groups[id], ends[id] = groupsOf(t, intact, id)
		intact.WriteFile(filepath.Join("/peer", spareName(id)), files[id]) // the peer has trimmed these votes
	}
	last := func(id uint64) int64 { return groups[id][len(groups[id])-1] }
	flip := func(m *memfs.FS, id uint64, at int64) { editSegment(m, id, func(p []byte) { p[at] ^= 0x40 }) }
	for _, test := range []struct {
		name    string
		refused uint64 // the segment that cannot be repaired, or 0
		damage  func(m *memfs.FS)
	}{
		{"the oldest segment's header", 0, func(m *memfs.FS) { flip(m, 2, 48) }},
		{"the CRC of the previous seal", 0, func(m *memfs.FS) { flip(m, 3, 72) }},
		{"another segment's header", 0, func(m *memfs.FS) {
			editSegment(m, 3, func(p []byte) { copy(p, files[2][:segmentHeaderSize]) })
		}},
		{"a vote and the next segment's header", 0, func(m *memfs.FS) { flip(m, 2, last(2)+500); flip(m, 3, 48) }},
		{"the CRC of the members", 0, func(m *memfs.FS) { flip(m, 2, members+wire.HeaderSize-1) }},
		{"the oldest segment's promise", 0, func(m *memfs.FS) { flip(m, 2, members+2*wire.HeaderSize+13) }},
		{"the last group and the seal", 0, func(m *memfs.FS) {
			editSegment(m, 2, func(p []byte) { clear(p[last(2) : ends[2]+sealSize]) })
		}},
		{"the last record and the end marker", 0, func(m *memfs.FS) {
			flip(m, 4, last(4)+groupHeaderSize+wire.HeaderSize+8)
			flip(m, 4, ends[4])
		}},
		{"a header and the opening group's length", 4, func(m *memfs.FS) { flip(m, 4, 48); flip(m, 4, segmentHeaderSize+47) }},
		{"a missing segment", 3, func(m *memfs.FS) { noError(t, m.Remove(segmentFile(3))) }},
		{"sources that become unreadable", 4, func(m *memfs.FS) {
			flip(m, 4, groups[4][1]+500)
			m.SetHook(func(op memfs.Op) error {
				if op.Kind == "readat" && op.Off > 0 { // a single record, after the scan of its file
					return syscall.EIO
				}
				return nil
			})
		}},
	} {
		m := intact.Clone()
		test.damage(m)
		_, err := Repair(RepairConfig{Dir: testDir, From: []string{"/peer"}, FS: m})
		if test.refused != 0 {
			var refusal *UnrepairableError
			if !errors.As(err, &refusal) || refusal.File != segmentFile(test.refused) {
				t.Errorf("%s: %v", test.name, err)
			}
			continue
		}
		for id := uint64(2); id <= 4; id++ {
			p, _ := vfs.ReadFile(m, segmentFile(id))
			if err != nil || !bytes.Equal(p[segmentHeaderSize:ends[id]], files[id][segmentHeaderSize:ends[id]]) {
				t.Errorf("%s: segment %d was not restored: %v", test.name, id, err)
			}
		}
	}
}

// TestNoteTakesTheReservedEntry notes a cut write in a full directory. Without the note the tail would count as torn,
// and a note that outlived the next write would hide damage to it.
func TestNoteTakesTheReservedEntry(t *testing.T) {
	m := memfs.New()
	l := bootstrapped(t, memConfig(m))
	exists := func(name string) bool {
		names, err := m.List(testDir)
		noError(t, err)
		return slices.Contains(names, name)
	}
	m.WriteFile(filepath.Join(testDir, cutPlace), nil) // Mem has no hard links
	l.placeHeld = true
	failTimes(m, "create", 1, syscall.ENOSPC)
	note := l.cutName()
	if l.noteCut(); !exists(note) || exists(cutPlace) {
		t.Error("the note has not replaced the placeholder")
	}
	if appendVotes(t, l, 100, 1); exists(note) {
		t.Error("the note outlives the next write")
	}
}

// TestReservedEntryIsKnown checks that the log knows of its reserved directory entry, whether this run or an earlier one
// made it. It would otherwise not free the entry for a cut note.
func TestReservedEntryIsKnown(t *testing.T) {
	dir := t.TempDir()
	noError(t, os.WriteFile(filepath.Join(dir, lockName), nil, 0o600))
	for run := range 2 {
		l := &Log{c: Config{FS: vfs.OS(), Dir: dir}}
		if l.holdPlace(); !l.placeHeld {
			t.Errorf("run %d holds no entry", run)
		}
	}
}

// TestRepairUsesEveryKindOfVote checks that Repair does not give up on a vote that a peer has logged in another form. It
// must try the vote as an adopted one, and in the form of this node's previous vote.
func TestRepairUsesEveryKindOfVote(t *testing.T) {
	rec := acceptRecord(1, 1, wire.NewBallot(1, 2), 10)
	defer rec.Frame.Release()
	for kind, want := range map[wire.Kind]int{wire.KindAccept: 2, wire.KindLearn: 2, wire.KindRecVote: 1} {
		m := wire.Message{Kind: kind, Group: 1, From: 2, Ballot: rec.Ballot, Slot: 1, Value: wire.TrustedValue(rec.Frame)}
		frame := m.Encode(testCluster)
		f := filler{r: &repair{owner: Identity{Cluster: testCluster, Node: 1},
			last: map[wire.GroupID]lastVote{1: {head: frame.Bytes()[:wire.AcceptHeadroom]}}}}
		got := 0
		f.asOwn(frame.Bytes(), func(own wire.Record) { got++; own.Frame.Release() })
		frame.Release()
		if vote := isVote(kind); !vote || got != want {
			t.Errorf("%v: is a vote: %v, %d candidates, want %d", kind, vote, got, want)
		}
	}
}

// TestRepairLimitsItsGuesses checks that the search ends after proofsMax guesses, even if the next would match. Each
// guess is a chance for wrong records to fit the CRC.
func TestRepairLimitsItsGuesses(t *testing.T) {
	for _, guesses := range []int{proofsMax - 1, proofsMax} {
		f := filler{w: &walker{}, head: &groupHeader{Count: 1}, proofs: guesses}
		if got := f.from(cursor{count: 1}); got != (guesses < proofsMax) {
			t.Errorf("after %d guesses: found: %v", guesses, got)
		}
	}
}

// TestRepairOutdatedHeader gives a commit group an intact header that covers only its first record. The damage then
// seems to start after that group, where no search can succeed.
func TestRepairOutdatedHeader(t *testing.T) {
	m := memfs.New()
	c := memConfig(m)
	c.SegmentBytes, c.FirstBytes = 32<<10, 32<<10
	l := bootstrapped(t, c)
	appendVotes(t, l, 100, 1)
	at, seed := l.active.pos, l.active.seed
	appendVotes(t, l, 1000, 2, 3)
	appendVotes(t, l, 100, 4)
	noError(t, l.Close())
	editSegment(m, 1, func(p []byte) {
		var h groupHeader
		h.decode(p[at:], 1, seed)
		h.Count, h.Length = 1, h.Length/2
		h.Body = crc32.Update(seed, wire.Castagnoli, p[at+groupHeaderSize:][:h.Length])
		h.encode(p[at:], seed)
	})
	noError(t, m.MkdirAll("/peer"))
	_, err := Repair(RepairConfig{Dir: testDir, From: []string{"/peer"}, FS: m})
	noError(t, err)
	if _, slots := reopenClean(t, c); !slices.Equal(slots, slotRange(1, 4)) {
		t.Errorf("replayed slots %v", slots)
	}
}

// TestSparesOnAFullDisk checks that the background goroutine does not keep trying to create a spare on a full disk, but
// still removes obsolete segments, which is what frees space.
func TestSparesOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := memfs.New()
		l := bootstrapped(t, memConfig(m))
		defer l.Close()
		k := l.spareManager
		m.WriteFile(segmentFile(9), nil)
		failTimes(m, "create", 1, syscall.ENOSPC)
		k.ask(2 * segmentBytesMin)
		k.start()
		if synctest.Wait(); l.stats.spare.Load() != 0 {
			t.Error("tried again to create the spare")
		}
		noError(t, k.recycle([]segment{{id: 9}}))
		if synctest.Wait(); l.stats.removed.Load() != 1 {
			t.Error("the obsolete segment is still there")
		}
	})
}

// TestClaimLeavesRecyclingToTheGoroutine checks that an append neither waits for a goroutine that is paused or has
// stopped, which would deadlock here, nor recycles the segments that the goroutine may be working on.
func TestClaimLeavesRecyclingToTheGoroutine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := memfs.New()
		l := bootstrapped(t, memConfig(m))
		defer l.Close()
		m.WriteFile(segmentFile(9), nil)
		for _, paused := range []bool{true, false} {
			k := newSpareManager(l)
			k.started, k.paused, k.closed, k.freed = true, paused, !paused, []segment{{id: 9}}
			if k.claim(segmentBytesMin); len(k.freed) != 1 {
				t.Errorf("paused: %v: the caller has recycled the segment", paused)
			}
		}
	})
}
