package kv

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv/internal/protocol"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// run applies commands in the next slot, at level 1, and returns the last result.
func run(t testing.TB, m *KV, cmds ...[]byte) Result {
	t.Helper()
	r, err := DecodeResult(apply(t, m, m.slot+1, batch(t, block(1, 1, cmds...)).WithLevel(1))[len(cmds)-1])
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// runEach applies one command for each key, 4096 in a slot.
func runEach(t testing.TB, m *KV, from, to int, cmd func(key []byte) []byte) {
	for ; from < to; from += 4096 {
		var cmds [][]byte
		for i := from; i < min(to, from+4096); i++ {
			cmds = append(cmds, cmd(key(i)))
		}
		run(t, m, cmds...)
	}
}

func putOf(k []byte) []byte    { return AppendPut(nil, k, nil) }
func deleteOf(k []byte) []byte { return AppendDelete(nil, k) }

// steps repeats a command until it has no more to do, and returns the keys of each step.
func steps(t testing.TB, m *KV, cmd func(next []byte) []byte) (keys []uint64) {
	t.Helper()
	for s := (Step{More: true}); s.More; keys = append(keys, s.Keys) {
		var err error
		if s, err = DecodeStep(run(t, m, cmd(s.Next))); err != nil {
			t.Fatal(err)
		}
	}
	return keys
}

func compactAll(t testing.TB, m *KV) []uint64 {
	return steps(t, m, func([]byte) []byte { return AppendCompact(nil) })
}

// Builds up to f9f75f0a answer the newer commands as malformed, so a store must do the same until the log raises its
// level. A snapshot must preserve the level.
func TestNewCommandsNeedTheLevel(t *testing.T) {
	k := []byte("k")
	for _, cmd := range [][]byte{AppendPutIf(nil, k, k, PutOptions{}), AppendDeleteIf(nil, k, 0), AppendCompact(nil),
		AppendDeletePrefix(nil, k, nil), AppendQuota(nil, 1), appendTick(nil, 0, 1), AppendOnce(nil, "", time.Time{}, putOf(k)),
		AppendMulti(nil, nil, [][]byte{putOf(k)}, [][]byte{AppendDeleteIf(nil, k, 0)})} {
		m, restored := New(), New()
		expect(t, do(t, m, 1, cmd), StatusMalformed, 0, "")
		if p := freeze(t, m); len(p) != snapHeadSize || !bytes.HasPrefix(p, []byte(kvMagic)) {
			t.Errorf("after %q, the snapshot is %q", cmd, p)
		}
		run(t, m, AppendGet(nil, k))
		if err := restored.Restore(bytes.NewReader(freeze(t, m))); err != nil {
			t.Fatal(err)
		}
		if do(t, restored, 3, cmd).Status == StatusMalformed {
			t.Errorf("%q is refused at level 1", cmd)
		}
	}
}

// A condition on the version must fail if the key was written meanwhile, even if the store has forgotten the key.
func TestVersionsRiseAcrossExpiryAndCompaction(t *testing.T) {
	m, k := New(), []byte("lock")
	expect(t, run(t, m, AppendPutIf(nil, k, k, PutOptions{IfAbsent: true, TTL: time.Nanosecond})), StatusOK, 1, "")
	expect(t, run(t, m, appendTick(nil, 0, tickMax), AppendGet(nil, k)), StatusOK, 1, "lock")
	run(t, m, appendTick(nil, tickMax, 1), AppendCompact(nil))
	expect(t, run(t, m, AppendPutIf(nil, k, k, PutOptions{IfVersion: true})), StatusMismatch, 2, "")
	expect(t, run(t, m, AppendPutIf(nil, k, k, PutOptions{IfVersion: true, Version: 2})), StatusOK, 3, "")
}

// A step must be bounded, and must not depend on whether a replica has sorted its keys. Keys that have expired but still
// wait for their step must already count as deleted.
func TestStepsAreBounded(t *testing.T) {
	const n = 2*orderStep + 100
	m, sorted := New(), New()
	for _, m := range []*KV{m, sorted} {
		runEach(t, m, 0, n, func(k []byte) []byte { return AppendPutIf(nil, k, k, PutOptions{TTL: time.Millisecond}) })
	}
	sorted.sort(false, n)
	prefix := func(next []byte) []byte { return AppendDeletePrefix(nil, []byte("key-00"), next) }
	run(t, m, prefix(nil))
	run(t, sorted, prefix(nil))
	if m.sorted[0].end != orderStep {
		t.Errorf("one step has sorted %d keys", m.sorted[0].end)
	}
	if a, b := fmt.Sprint(steps(t, m, prefix)), fmt.Sprint(steps(t, sorted, prefix)); a != b || a != "[0 4046 4096 1858]" {
		t.Errorf("prefix deletion takes the steps %s and, with sorted keys, %s", a, b)
	}
	if r := run(t, m, appendTick(nil, 0, tickMax), appendTick(nil, tickMax, 1)); m.live != n-10_000-workMax || r.Value[0] != 1 {
		t.Errorf("after one step of expiry: %d keys, result %+v", m.live, r)
	}
	p, _ := m.Query(nil, AppendQueryLive(nil, nil, nil, 0, 0))
	if page, _ := DecodeRangePage(p); len(page.Rows) > 0 || lookup(t, m, key(n-1)).Status != StatusNotFound {
		t.Errorf("%d expired keys are listed, and the last reads as %+v", len(page.Rows), lookup(t, m, key(n-1)))
	}
	expect(t, run(t, m, AppendGet(nil, key(n-1))), StatusNotFound, 2, "")
	expect(t, run(t, m, putOf(key(n-2))), StatusOK, 3, "")
	if got := fmt.Sprint(compactAll(t, m)); got != "[4096 4096 4096 1809]" {
		t.Errorf("compaction takes the steps %s", got)
	}
}

func heapBytes() int64 {
	var s runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&s)
	return int64(s.HeapAlloc)
}

// Compaction could leave memory behind in the index, the tables or the chunks, which a few scattered keys would pin.
func TestCompactionFreesMemory(t *testing.T) {
	const n = 100_000
	before, m := heapBytes(), New()
	runEach(t, m, 0, n, putOf)
	runEach(t, m, 0, n, func(k []byte) []byte {
		if bytes.HasSuffix(k, []byte("00")) {
			return putOf(k)
		}
		return deleteOf(k)
	})
	full := heapBytes() - before
	compactAll(t, m)
	if left := heapBytes() - before; left > full/20 || m.live != n/100 || lookup(t, m, key(700)).Version != 2 {
		t.Errorf("%d keys take %d bytes, after %d with the deleted ones", m.live, left, full)
	}
}

// A queue uses each key once. With compaction, memory and the time of a round must follow the live keys.
func TestTenMillionPutsAndDeletions(t *testing.T) {
	testutil.Long(t)
	const live, round = 10_000, 100_000
	before, m := heapBytes(), New()
	runEach(t, m, 0, live, putOf)
	for done := 0; done < 10_000_000; done += round {
		start := time.Now()
		runEach(t, m, live+done, live+done+round, putOf)
		runEach(t, m, done, done+round, deleteOf)
		compactAll(t, m)
		if _, err := m.Query(nil, AppendQueryLive(nil, nil, nil, 1, 0)); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(start); done%(33*round) == 0 {
			used := heapBytes() - before
			t.Logf("after %d keys: %d bytes, %d positions, a round takes %v", done+round, used, m.records.len(), took)
			if used > 500*live || m.records.len() > 2*live {
				t.Errorf("that is too much for %d keys", live)
			}
		}
	}
}

// A full list of receipts must refuse new ones rather than forget a young one. Receipts must not count as data.
func TestReceiptsAreBounded(t *testing.T) {
	m, start := New(), time.Unix(1e9, 0)
	once := func(id int, age time.Duration) Result {
		cmd := AppendOnce(nil, fmt.Sprint(id), start.Add(age), AppendIncr(nil, []byte("n"), 1))
		cmd[4], cmd[5] = 0, 0 // the same list for all
		return run(t, m, cmd)
	}
	for id := range protocol.ReceiptsMax {
		once(id, 0)
	}
	expect(t, once(100, 10*time.Minute), StatusBusy, 0, "")
	steps(t, m, func(next []byte) []byte { return AppendDeletePrefix(nil, []byte{0xff}, next) })
	expect(t, once(0, 10*time.Minute), StatusOK, 1, le64(1))
	expect(t, once(100, 11*time.Minute), StatusOK, 65, le64(65))
	expect(t, once(1, 11*time.Minute), StatusOK, 2, le64(2))
	want := engine.StateSize{Bytes: 32 + 1 + 8, Keys: 1}
	if list := lookup(t, m, []byte("\xff\xff\x00\x00")); len(list.Value) != protocol.ReceiptsMax*receiptBytes || m.StateSize() != want {
		t.Errorf("the list has %d bytes, and the store %+v", len(list.Value), m.StateSize())
	}
}

// clockHost runs the store's clock in virtual time. It delays ticks and their answers at random, and writes keys at any
// moment. It fails the test if one of them expires early.
type clockHost struct {
	t        *testing.T
	m        *KV
	rng      *rand.Rand
	now, end time.Duration
	delay    time.Duration // the longest delay
	written  map[string]time.Duration
	latest   time.Duration // the longest time for which a key has outlived its time to live
}

const testTTL = 20 * time.Second

func (h *clockHost) Now() time.Duration { return h.now }

func (h *clockHost) Sleep(d time.Duration) error {
	if h.now += max(d, 0); h.rng.IntN(20) == 0 {
		k := fmt.Sprint(h.now)
		run(h.t, h.m, AppendPutIf(nil, []byte(k), nil, PutOptions{TTL: testTTL}))
		h.written[k] = h.now
	}
	if h.now > h.end {
		return context.Canceled
	}
	return nil
}

func (h *clockHost) Propose(cmd []byte) ([]byte, error) {
	delay := func() time.Duration { return time.Duration(h.rng.Int64N(int64(h.delay))) >> h.rng.IntN(8) }
	_ = h.Sleep(delay())
	result := apply(h.t, h.m, h.m.slot+1, batch(h.t, block(1, 1, cmd)).WithLevel(feature.Lowest))[0]
	for k, at := range h.written {
		if !h.m.lookup([]byte(k)).present() {
			if h.now-at < testTTL {
				h.t.Fatalf("a key expires after %v", h.now-at)
			}
			h.latest = max(h.latest, h.now-at-testTTL)
			delete(h.written, k)
		}
	}
	_ = h.Sleep(delay())
	return result, nil
}

// Delays and changes of leader could make the clock run ahead, and the time that ticks take could make it fall behind.
func TestKeysNeverExpireEarly(t *testing.T) {
	for _, delay := range []time.Duration{50 * time.Millisecond, 400 * time.Millisecond, 5 * time.Second} {
		h := &clockHost{t: t, m: New(), rng: rand.New(rand.NewPCG(1, 2)), delay: delay, written: map[string]time.Duration{}}
		for h.now < 10*time.Minute {
			h.end = h.now + time.Minute
			_ = runClock(h)
		}
		if h.latest == 0 || delay < tickInterval && h.latest > 600*time.Millisecond {
			t.Errorf("with delays up to %v, keys expire up to %v late", delay, h.latest)
		}
	}
}

// The commands and the snapshot of level 1 must keep their meaning. The samples must never be regenerated.
func TestSamplesOfLevel1(t *testing.T) {
	log, err := os.ReadFile("testdata/level1.block")
	want, err2 := os.ReadFile("testdata/level1.snapshot")
	if err != nil || err2 != nil {
		t.Fatal(err, err2)
	}
	m, restored := New(), New()
	apply(t, m, wire.Slot(1), batch(t, log).WithLevel(1))
	if err := restored.Restore(bytes.NewReader(want)); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(freeze(t, m), want) || !bytes.Equal(freeze(t, restored), want) {
		t.Errorf("snapshots\n%q\n%q, want\n%q", freeze(t, m), freeze(t, restored), want)
	}
}

// A job that a multi takes must not be lost because an earlier command has filled the reply. Level 1 must stay as it was.
func TestMultiNeedsSpaceForItsValues(t *testing.T) {
	big, job := []byte("big"), []byte("job")
	take := AppendMulti(nil, nil, [][]byte{AppendGet(nil, job), AppendDelete(nil, job)}, nil)
	for level, want := range map[uint8]Status{1: StatusOK, 2: StatusTooLarge} {
		m := New()
		do := func(cmds ...[]byte) [][]byte {
			return apply(t, m, m.slot+1, batch(t, block(1, 1, cmds...)).WithLevel(level))
		}
		do(AppendPut(nil, big, make([]byte, blockResultsMax/8-100)), AppendPut(nil, job, make([]byte, 1000)))
		r := do(append(slices.Repeat([][]byte{AppendGet(nil, big)}, 8), take)...)[8]
		if Status(r[0]) != want || m.lookup(job).present() != (level == 2) {
			t.Errorf("level %d: %v", level, Status(r[0]))
		}
		// A value that the multi itself puts and gets takes space too.
		own := AppendMulti(nil, nil, [][]byte{AppendPut(nil, []byte("k"), make([]byte, 1000)), AppendGet(nil, []byte("k"))}, nil)
		if r := do(append(slices.Repeat([][]byte{AppendGet(nil, big)}, 8), own)...)[8]; Status(r[0]) != want {
			t.Errorf("level %d, own value: %v", level, Status(r[0]))
		}
		if r := do(take)[0]; level == 2 && len(r) < 1000 {
			t.Errorf("alone in its block: %q", r)
		}
	}
}

// The tick and the snapshot of level 2 must keep their meaning. The sample must never be regenerated.
func TestSampleOfLevel2(t *testing.T) {
	m, restored := New(), New()
	tick := binary.AppendUvarint(appendTick(nil, 0, 100), 750)
	apply(t, m, 1, batch(t, block(1, 1, tick, AppendPutIf(nil, []byte("k"), nil, PutOptions{TTL: time.Second}))).WithLevel(2))
	want, err := os.ReadFile("testdata/level2.snapshot")
	if err := errors.Join(err, restored.Restore(bytes.NewReader(want))); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(freeze(t, m), want) || restored.head != m.head || restored.lookup([]byte("k")).deadline() != 2100 {
		t.Errorf("snapshot\n%q, want\n%q", freeze(t, m), want)
	}
}

// Below level 3, a member may run v0.5.0, so a store must refuse the commands of locks, and trust every receipt's time.
func TestLevel2IsUnchanged(t *testing.T) {
	m, start := New(), time.Unix(1e9, 0)
	apply(t, m, 1, batch(t, block(1, 1, putOf(key(0)))).WithLevel(2))
	for _, op := range []byte{protocol.OpAcquire, protocol.OpRelease, protocol.OpWithdraw} {
		expect(t, run(t, m, protocol.LockRequest{Name: key(1), Owner: key(2)}.Encode(op)), StatusMalformed, 0, "")
	}
	once := func(id int, at time.Time) Result {
		cmd := AppendOnce(nil, fmt.Sprint(id), at, putOf(key(0)))
		cmd[4], cmd[5] = 0, 0 // the same list for all
		return run(t, m, cmd)
	}
	once(0, start.AddDate(1, 0, 0))
	for id := range protocol.ReceiptsMax - 1 {
		once(1+id, start)
	}
	expect(t, once(100, start.Add(time.Hour)), StatusBusy, 0, "")
	expect(t, once(100, start.Add(-time.Hour)), StatusBusy, 0, "")
	if list := lookup(t, m, []byte("\xff\xff\x00\x00")); list.Version != protocol.ReceiptsMax {
		t.Errorf("the list was written %d times", list.Version)
	}
}

// The copy that frees purged keys must keep the key order, or the next listing would wait for it again.
func TestCompactionKeepsTheOrder(t *testing.T) {
	const n, sorted, deleted = 20_000, 15_000, 9000
	m := New()
	runEach(t, m, 0, n, putOf)
	m.sort(false, sorted)
	runEach(t, m, 0, deleted, deleteOf)
	compactAll(t, m)
	if unsorted := m.records.len() - m.sorted[0].end; m.records.len() == n || unsorted != n-sorted {
		t.Errorf("%d of %d positions are unsorted", unsorted, m.records.len())
	}
	next := deleted
	for r := range m.keys(nil, false) {
		if !bytes.Equal(r.key(), key(next)) {
			t.Fatalf("%s is listed in place of %s", r.key(), key(next))
		}
		next++
	}
	if next != n {
		t.Errorf("the listing ends at key %d", next)
	}
}
