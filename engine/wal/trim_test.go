package wal

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// fill appends and syncs votes of Paxos group g, starting at the given slot, until the active segment has the given ID.
// It returns the next unused slot.
func fill(t testing.TB, l *Log, g wire.GroupID, slot wire.Slot, id uint64) wire.Slot {
	t.Helper()
	for ; l.active.id < id; slot++ {
		rec := acceptRecord(g, slot, wire.NewBallot(1, 2), 900)
		_, err := l.Append([]wire.Record{rec})
		rec.Frame.Release()
		if err != nil {
			t.Fatal(err)
		}
		mustSync(t, l)
	}
	return slot
}

// TestPromisesOutliveTheirSegments checks that a promise, whether explicit or implied by a vote, survives the reuse of
// its segment. Otherwise a restarted node could vote at a lower ballot, and two values could be chosen in one slot.
func TestPromisesOutliveTheirSegments(t *testing.T) {
	m := memfs.New()
	l := bootstrapped(t, memConfig(m))
	high := wire.NewBallot(7, 3)
	recs := []wire.Record{
		wire.PromiseRecord(testCluster, 2, 1, high, 0, nil), // a promise without a vote
		acceptRecord(3, 1, high+1, 10),                      // a vote without a separate promise record
	}
	if _, err := l.Append(recs); err != nil {
		t.Fatal(err)
	}
	releaseAll(recs)
	slot := fill(t, l, 1, 1, 3)
	for _, g := range []wire.GroupID{1, 3} {
		if err := l.Trim(g, slot); err != nil {
			t.Fatal(err)
		}
	}
	if l.oldest != 3 {
		t.Fatalf("oldest segment is %d", l.oldest)
	}
	l.Close()
	_, r, err := openReplay(memConfig(m))
	if err != nil {
		t.Fatal(err)
	}
	if r.promised[2] != high || r.promised[3] != high+1 || r.trimmed[1] != slot-1 || r.members == 0 {
		t.Errorf("replayed promises %v, marks %v", r.promised, r.trimmed)
	}
}

// TestSlotPromisesKeepTheirSegments checks that a single-slot promise keeps its segment alive until that slot is
// trimmed. Otherwise a restarted node could vote there at a lower ballot. It also checks that single-slot promises and
// votes do not turn into a promise for all slots.
func TestSlotPromisesKeepTheirSegments(t *testing.T) {
	m := memfs.New()
	l := bootstrapped(t, memConfig(m))
	high := wire.NewBallot(7, 3)
	vote := acceptRecord(2, 9, high+1, 10)
	vote.Scope = wire.ScopeSlot
	recs := []wire.Record{wire.SlotPromiseRecord(testCluster, 2, 1, high, 10, 0, nil), vote}
	if _, err := l.Append(recs); err != nil {
		t.Fatal(err)
	}
	releaseAll(recs)
	slot := fill(t, l, 1, 1, 3)
	for _, step := range []struct {
		group  wire.GroupID
		below  wire.Slot
		oldest uint64
	}{{1, slot, 1}, {2, 10, 1}, {2, 11, 3}} {
		if err := l.Trim(step.group, step.below); err != nil {
			t.Fatal(err)
		}
		if l.oldest != step.oldest {
			t.Fatalf("group %d trimmed below slot %d: oldest segment is %d, want %d", step.group, step.below, l.oldest,
				step.oldest)
		}
	}
	l.Close()
	_, r, err := openReplay(memConfig(m))
	if err != nil {
		t.Fatal(err)
	}
	if r.promised[2] != 0 || r.trimmed[2] != 10 {
		t.Errorf("replayed promises %v, marks %v", r.promised, r.trimmed)
	}
}

// TestTrimKeepsWhatAGroupNeeds checks that trimming one Paxos group never frees a segment that holds another group's
// untrimmed votes, and that segments are freed oldest first.
func TestTrimKeepsWhatAGroupNeeds(t *testing.T) {
	m := memfs.New()
	l := bootstrapped(t, memConfig(m))
	defer l.Close()
	slot1 := fill(t, l, 1, 1, 3)    // Group 1 fills segments 1 and 2, and starts segment 3.
	slot2 := fill(t, l, 2, 1, 4)    // group 2 fills segment 3
	slot1 = fill(t, l, 1, slot1, 6) // group 1 fills segments 4 and 5
	steps := []struct {
		group  wire.GroupID
		below  wire.Slot
		oldest uint64
	}{
		{2, slot2, 1},     // frees nothing, because group 1 still needs segments 1 to 3
		{1, 0, 1},         // trims nothing
		{1, 2, 1},         // trims only slot 1
		{1, slot1 / 2, 3}, // frees segments 1 and 2
		{1, 2, 3},         // a lower trim point changes nothing
		{1, slot1, 6},     // frees all but the active segment
		{1, slot1 + 100, 6},
	}
	for i, step := range steps {
		if err := l.Trim(step.group, step.below); err != nil {
			t.Fatal(err)
		}
		if l.oldest != step.oldest {
			t.Fatalf("step %d: oldest segment is %d, want %d", i, l.oldest, step.oldest)
		}
	}
	if s := l.Stats(); s.Live != 1 || s.Spare != 2 || s.Recycled != 2 || s.Removed != 3 {
		t.Errorf("stats %+v", s)
	}
}

// TestDiskIsBounded trims the log after every two segments, and checks that the number of files stays within the
// configured limit.
func TestDiskIsBounded(t *testing.T) {
	m := memfs.New()
	c := memConfig(m)
	l := bootstrapped(t, c)
	slot := wire.Slot(1)
	for id := uint64(3); id < 60; id += 2 {
		slot = fill(t, l, 1, slot, id)
		if err := l.Trim(1, slot); err != nil {
			t.Fatal(err)
		}
		names, err := m.List(testDir)
		if err != nil {
			t.Fatal(err)
		}
		if files := len(names) - 1; files > 1+c.SparesMax { // Do not count the identity file.
			t.Fatalf("segment %d: %v", id, names)
		}
	}
	if s := l.Stats(); s.Created > 10 {
		t.Errorf("%d segments were made in the long run: %+v", s.Created, s)
	}
	l.Close()
}

// TestLeftoversAreTakenOver stops the process after Trim has declared segments obsolete but before it has renamed their
// files. The next start must reuse or remove those files, along with existing spares of any size.
func TestLeftoversAreTakenOver(t *testing.T) {
	m := memfs.New()
	l := bootstrapped(t, memConfig(m))
	slot := fill(t, l, 1, 1, 4)
	m.SetHook(func(op memfs.Op) error {
		if op.Kind == "rename" || op.Kind == "remove" {
			return syscall.EIO
		}
		return nil
	})
	if err := l.Trim(1, slot); !errors.Is(err, syscall.EIO) {
		t.Fatalf("trim: %v", err)
	}
	m.Reboot()
	// a spare file left over from a different segment size
	m.WriteFile(testDir+"/"+spareName(77), make([]byte, segmentBytesMin/2))
	m.WriteFile(testDir+"/"+spareName(3), make([]byte, segmentBytesMin))
	m.WriteFile(testDir+"/"+spareName(9)+tmpSuffix, nil)
	m.WriteFile(testDir+"/notes.txt", nil) // an unrelated file, which must be kept
	rep, err := InspectFS(m, testDir, nil)
	if err != nil || rep.GivenUp != 3 || rep.Spares != 2 {
		t.Errorf("inspect: %+v, %v", rep, err)
	}
	l, _, err = openReplay(memConfig(m))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	names, _ := m.List(testDir)
	want := []string{"identity", "notes.txt", segmentName(4), spareName(3), spareName(78)}
	slices.Sort(want)
	if !slices.Equal(names, want) {
		t.Errorf("directory holds %v, want %v", names, want)
	}
	if s := l.Stats(); s.Spare != 2 || s.Live != 1 {
		t.Errorf("stats %+v", s)
	}
}

// TestSparesInBackground rotates and trims repeatedly with the background goroutine enabled. It checks that obsolete
// segments are recycled, and that Close leaves a valid log at whatever point it interrupts that goroutine.
func TestSparesInBackground(t *testing.T) {
	m := memfs.New()
	c := memConfig(m)
	c.Foreground = false
	l := bootstrapped(t, c)
	slot := wire.Slot(1)
	for id := uint64(2); id < 40; id++ {
		slot = fill(t, l, 1, slot, id)
		if err := l.Trim(1, slot); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	names, _ := m.List(testDir)
	files := slices.DeleteFunc(names, func(n string) bool { return !strings.HasSuffix(n, walSuffix) })
	if len(files) > 4+c.SparesMax {
		t.Errorf("directory holds %v", files)
	}
	l, r, err := openReplay(c)
	if err != nil || r.trimmed[1] != slot-1 {
		t.Fatalf("restart: %+v, %v", r, err)
	}
	l.Close()
}

// TestFullDisk checks that a full disk is not fatal. Failing to create a spare in advance must be harmless, and failing
// to write must return a *FullError. The log must continue once there is space again, and lose no acknowledged record.
func TestFullDisk(t *testing.T) {
	for _, foreground := range []bool{true, false} {
		for _, kind := range []string{"preallocate", "writev"} {
			t.Run(fmt.Sprintf("foreground=%v/%s", foreground, kind),
				func(t *testing.T) { fullDisk(t, foreground, kind) })
		}
	}
}

func fullDisk(t *testing.T, foreground bool, kind string) {
	m := memfs.New()
	c := memConfig(m)
	c.Foreground = foreground
	l := bootstrapped(t, c)
	if !foreground {
		l.spareManager.ask(l.c.SegmentBytes)
		l.spareManager.mu.Lock()
		for len(l.spareManager.spares) == 0 {
			l.spareManager.changed.Wait()
		}
		l.spareManager.mu.Unlock()
	}
	acked := wire.Slot(0)
	give := func() error {
		recs := []wire.Record{acceptRecord(1, acked+1, 1<<32|2, 900), acceptRecord(1, acked+2, 1<<32|2, 900)}
		defer releaseAll(recs)
		_, err := l.Append(recs)
		var full *FullError
		for tries := 0; errors.As(err, &full) && tries < 3; tries++ {
			recs = recs[full.Written:]
			_, err = l.Append(recs)
			if tries == 1 {
				m.SetHook(nil)
			}
		}
		if err == nil {
			if _, err = l.Sync(); err == nil {
				acked += 2
			}
		}
		return err
	}
	for range 5 {
		if err := give(); err != nil {
			t.Fatal(err)
		}
	}
	var refused atomic.Int32 // atomic, because the background goroutine also triggers the hook
	m.SetHook(func(op memfs.Op) error {
		if op.Kind == kind {
			refused.Add(1)
			return syscall.ENOSPC
		}
		return nil
	})
	if kind == "writev" { // This Trim fails on the full disk. The test repeats it once there is space.
		if err := l.Trim(1, 3); !errors.As(err, new(*FullError)) {
			t.Fatalf("trim: %v", err)
		}
	}
	for refused.Load() < 3 {
		if err := give(); err != nil {
			t.Fatalf("after %d refusals: %v", refused.Load(), err)
		}
	}
	m.SetHook(nil)
	for range 10 {
		if err := give(); err != nil {
			t.Fatal(err)
		}
	}
	if kind == "writev" {
		if err := l.Trim(1, 3); err != nil {
			t.Fatal(err)
		}
		mustSync(t, l)
	}
	if l.Err() != nil || l.active.id < 2 {
		t.Errorf("in segment %d: %v", l.active.id, l.Err())
	}
	l.Close()
	m.PowerLoss(memfs.LoseAll, 1)
	l, r, err := openReplay(c)
	if err != nil || !slices.Equal(slotsOf(r.votes), slotRange(1, acked)) || kind == "writev" && r.trimmed[1] != 2 {
		t.Fatalf("restart: want slots 1 to %d: %+v, %v", acked, r, err)
	}
	l.Close()
}

// TestTrimAfterRestart checks that Replay restores the information about which Paxos groups need each segment.
// Otherwise, after a restart, trimming one group could free a segment that holds another group's votes.
func TestTrimAfterRestart(t *testing.T) {
	m := memfs.New()
	l := bootstrapped(t, memConfig(m))
	appendVotes(t, l, 100, 1) // group 1 votes in segment 1, which is still active at the restart
	mustSync(t, l)
	l.Close()
	l, _, err := openReplay(memConfig(m))
	if err != nil {
		t.Fatal(err)
	}
	slot := fill(t, l, 2, 1, 3)
	if err := l.Trim(2, slot); err != nil {
		t.Fatal(err)
	}
	if l.oldest != 1 {
		t.Fatal("the segment with the vote of group 1 was freed")
	}
	l.Close()
	l, _, err = openReplay(memConfig(m)) // After this restart, segment 1 is no longer the active segment.
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if err := l.Trim(2, slot+1); err != nil || l.oldest != 1 {
		t.Fatalf("the segment with the vote of group 1 was freed after a restart (%v)", err)
	}
	if err := l.Trim(1, 2); err != nil || l.oldest != 3 {
		t.Errorf("oldest segment is %d, %v", l.oldest, err)
	}
}

// TestTrimEndsItsCommitGroup checks that no write after a trim extends the trim record's commit group. Extending
// takes two writes, so a kill between them would tear the log's tail although no power was lost.
func TestTrimEndsItsCommitGroup(t *testing.T) {
	l := bootstrapped(t, memConfig(memfs.New()))
	defer l.Close()
	slot := fill(t, l, 1, 1, 2)
	before := l.stats.groups.Load()
	for g := range wire.GroupID(3) {
		if err := l.Trim(g+1, 2); err != nil { // frees no segment
			t.Fatal(err)
		}
	}
	recs := []wire.Record{acceptRecord(1, slot, wire.NewBallot(1, 2), 10)}
	defer releaseAll(recs)
	if _, err := l.Append(recs); err != nil {
		t.Fatal(err)
	}
	if got := l.stats.groups.Load() - before; got != 4 {
		t.Errorf("three trims and an append wrote %d commit groups, want 4", got)
	}
}
