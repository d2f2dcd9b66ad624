package history

import (
	"bytes"
	"errors"
	"math"
	"math/rand/v2"
	"os"
	"reflect"
	"strings"
	"sync"
	"testing"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

// randomCall returns a random call that the encoding can represent.
func randomCall(r *rand.Rand) Call {
	value := func() Value {
		if r.IntN(3) == 0 {
			return None
		}
		return Value{1 + r.Uint32N(1<<20), r.Uint64()}
	}
	c := Call{
		Client: r.Uint32N(1 << 16), Kind: Kind(r.IntN(int(kinds))), Unknown: r.IntN(5) == 0, Invoke: r.Int64N(1 << 40),
		Session: r.Uint64(), First: r.Uint64(), Count: r.Uint32N(1 << 16), Stamp: r.Uint64(), Reads: r.Uint32N(9),
	}
	c.Return = c.Invoke + r.Int64N(1<<30)
	if c.Session%2 == 0 {
		c.Group = wire.GroupID(c.First)
	}
	if !c.Unknown {
		c.Slot, c.Index = r.Uint64N(1<<48), r.Uint32N(1<<16)
	}
	for range r.IntN(4) {
		o := Op{At: r.Uint32N(1 << 16), Kind: kv.Op(1 + r.IntN(5)), Key: r.Uint64()}
		switch o.Kind {
		case kv.OpPut:
			o.Arg = value()
		case kv.OpCAS:
			o.Arg, o.Old = value(), value()
		case kv.OpIncr:
			o.Delta = r.Int64() - 1<<62
		}
		if !c.Unknown {
			o.Status, o.Version, o.Value = kv.Status(r.IntN(6)), r.Uint64(), value()
			if c.Kind != Commands {
				o.Wrote = r.Uint64()
			}
		}
		c.Ops = append(c.Ops, o)
	}
	return c
}

func record(t *testing.T, h Head, l Limits, calls []Call) ([]byte, Tail) {
	t.Helper()
	var file bytes.Buffer
	w, err := NewWriter(&file, h, l)
	if err != nil {
		t.Fatal(err)
	}
	b := w.NewBuffer()
	for i := range calls {
		b.Add(&calls[i])
	}
	b.Flush()
	tail, err := w.Close()
	if err != nil {
		t.Fatal(err)
	}
	return file.Bytes(), tail
}

func readAll(p []byte) (h Head, calls []Call, tail Tail, err error) {
	r, err := NewReader(bytes.NewReader(p))
	if err != nil {
		return h, nil, tail, err
	}
	tail, err = r.All(func(c *Call) error {
		kept := *c
		kept.Ops = append([]Op(nil), c.Ops...)
		calls = append(calls, kept)
		return nil
	})
	return r.Head, calls, tail, err
}

// TestRoundTrip checks that every field of every call is read back as it was recorded.
func TestRoundTrip(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var calls []Call
	ops := uint64(0)
	for range 20_000 { // enough calls to fill many frames
		calls = append(calls, randomCall(r))
		ops += uint64(len(calls[len(calls)-1].Ops))
	}
	head := Head{Seed: 7, SM: "kv", Keys: 9, Sampled: 3, Fresh: true, ReadMode: "log", Groups: 4}
	file, tail := record(t, head, Limits{}, calls)
	h, got, end, err := readAll(file)
	if err != nil {
		t.Fatal(err)
	}
	head.Version = formatVersion
	if h != head || end != tail || end.Calls != 20_000 || end.Ops != ops || end.Cut != Never || end.Dropped != 0 {
		t.Errorf("%+v %+v, written %+v", h, end, tail)
	}
	for i := range calls {
		if !reflect.DeepEqual(got[i], calls[i]) {
			t.Fatalf("call %d: %+v, recorded %+v", i, got[i], calls[i])
		}
	}
}

// TestMerge checks that merging the recordings of several processes keeps every call intact, ignores the writer's own
// operation limit, and preserves the cut of an incomplete recording.
func TestMerge(t *testing.T) {
	rng := rand.New(rand.NewPCG(8, 9))
	const slack = 100
	var want []Call
	var parts [][]byte
	for range 3 {
		var calls []Call
		for range 3000 {
			calls = append(calls, randomCall(rng))
		}
		p, _ := record(t, Head{SM: "kv"}, Limits{}, calls)
		parts = append(parts, p)
		for _, c := range calls {
			c.Invoke, c.Return = c.Invoke-slack, c.Return+slack
			want = append(want, c)
		}
	}
	limited, stopped := record(t, Head{SM: "kv"}, Limits{Ops: 1}, want[:50])
	var b bytes.Buffer
	w, err := NewWriter(&b, Head{SM: "kv", Fresh: true}, Limits{Ops: 1, Queue: 1})
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range parts {
		if err := w.Merge(bytes.NewReader(p), slack); err != nil {
			t.Fatal(err)
		}
	}
	if !w.Sampling() {
		t.Error("Merge applied Limits.Ops to the merged operations")
	}
	if err := w.Merge(bytes.NewReader(limited), slack); err != nil {
		t.Fatal(err)
	}
	var damage *DamageError
	if err := w.Merge(bytes.NewReader(parts[0][:len(parts[0])/2]), slack); !errors.As(err, &damage) {
		t.Errorf("half a recording: %v", err)
	}
	tail, err := w.Close()
	if err != nil {
		t.Fatal(err)
	}
	head, got, _, err := readAll(b.Bytes())
	if err != nil || !head.Fresh || len(got) < len(want)+50 {
		t.Fatalf("%d calls, want at least %d, %v", len(got), len(want)+50, err)
	}
	for i := range want {
		if !reflect.DeepEqual(got[i], want[i]) {
			t.Fatalf("call %d: %+v, recorded %+v", i, got[i], want[i])
		}
	}
	if stopped.Cut == Never || tail.Cut != stopped.Cut-slack {
		t.Errorf("operations are complete up to %d, but the incomplete part was cut at %d", tail.Cut, stopped.Cut)
	}
}

// TestDamage checks that the reader detects every flipped bit and every truncation, and reports an offset at or before
// the damage. Otherwise a damaged file could be checked as if it were intact.
func TestDamage(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	var calls []Call
	for range 12 {
		calls = append(calls, randomCall(r))
	}
	file, _ := record(t, Head{SM: "kv"}, Limits{}, calls)
	damaged := func(p []byte, at int) {
		t.Helper()
		_, _, _, err := readAll(p)
		var d *DamageError
		if !errors.As(err, &d) {
			t.Fatalf("damaged at %d of %d: %v", at, len(file), err)
		}
		if d.Offset > int64(at) {
			t.Fatalf("damaged at %d, reported at %d", at, d.Offset)
		}
	}
	for at := range file {
		for bit := range 8 {
			p := bytes.Clone(file)
			p[at] ^= 1 << bit
			damaged(p, at)
		}
		damaged(file[:at], at)
	}
	damaged(append(bytes.Clone(file), 0), len(file))
}

// stuck is a writer that blocks while mu is held, like a file on a stalled disk.
type stuck struct {
	bytes.Buffer
	mu sync.Mutex
}

func (s *stuck) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.Buffer.Write(p)
}

// TestStalledDisk checks that a stalled disk does not block the load, and that the tail reports the dropped calls.
// Otherwise the checker would mistake the gaps for lost writes.
func TestStalledDisk(t *testing.T) {
	var file stuck
	w, err := NewWriter(&file, Head{SM: "kv"}, Limits{Queue: 2})
	if err != nil {
		t.Fatal(err)
	}
	file.mu.Lock()
	b := w.NewBuffer()
	r := rand.New(rand.NewPCG(5, 6))
	added, complete := uint64(0), Never
	for i := int64(0); w.Sampling(); i++ {
		c := randomCall(r)
		c.Invoke, c.Return = i, i+10
		b.Add(&c)
		added++
		if len(c.Ops) > 0 {
			complete = i
		}
	}
	file.mu.Unlock()
	b.Flush()
	tail, err := w.Close()
	if err != nil {
		t.Fatal(err)
	}
	if tail.Dropped == 0 || tail.Calls+tail.Dropped != added || tail.Cut >= complete {
		t.Errorf("%d calls, %+v", added, tail)
	}
	kept := uint64(0)
	_, calls, _, err := readAll(file.Bytes())
	for _, c := range calls {
		if c.Invoke < tail.Cut {
			kept++
		}
	}
	if err != nil || kept != uint64(tail.Cut) {
		t.Errorf("%d of the %d calls before the cut are there, %v", kept, tail.Cut, err)
	}
}

// TestLimit checks that the recording is cut when it reaches Limits.Ops, so that a hot key cannot fill the disk or
// memory.
func TestLimit(t *testing.T) {
	var calls []Call
	for i := range int64(1000) {
		calls = append(calls, Call{Invoke: i * 10, Return: i*10 + 5, Count: 1, Ops: []Op{{Kind: kv.OpGet}}})
	}
	_, tail := record(t, Head{}, Limits{Ops: 100}, calls)
	if tail.Cut != 1005 {
		t.Errorf("%+v", tail)
	}
}

type broken struct{ after int }

func (b *broken) Write(p []byte) (int, error) {
	if b.after -= len(p); b.after < 0 {
		return 0, errors.New("disk full")
	}
	return len(p), nil
}

// TestWriteError checks that Close reports a write error, such as a full disk.
func TestWriteError(t *testing.T) {
	w, err := NewWriter(&broken{after: 200}, Head{}, Limits{})
	if err != nil {
		t.Fatal(err)
	}
	b := w.NewBuffer()
	for i := range int64(10_000) {
		b.Add(&Call{Invoke: i, Return: i})
	}
	b.Flush()
	if _, err := w.Close(); err == nil {
		t.Error("no error")
	}
}

// TestAddAllocatesNothing checks that Buffer.Add does not allocate, because garbage collection would slow down the
// load.
func TestAddAllocatesNothing(t *testing.T) {
	w, err := NewWriter(&bytes.Buffer{}, Head{}, Limits{})
	if err != nil {
		t.Fatal(err)
	}
	b := w.NewBuffer()
	c := Call{Client: 3, Session: 1 << 16, Count: 256, Ops: []Op{{Kind: kv.OpPut, Key: 5, Arg: Int(7), Version: 8}}}
	if n := testing.AllocsPerRun(500, func() { // few enough calls to fit in one buffer
		c.Invoke += 1000
		c.Return, c.Slot, c.First = c.Invoke+700, c.Slot+1, c.First+256
		b.Add(&c)
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
	b.Flush()
	if _, err := w.Close(); err != nil {
		t.Fatal(err)
	}
}

// FuzzReader checks that crafted input cannot make the reader panic or allocate without bound.
func FuzzReader(f *testing.F) {
	r := rand.New(rand.NewPCG(7, 8))
	var plain []byte
	var d coder
	for range 20 {
		c := randomCall(r)
		plain = d.append(plain, &c)
	}
	f.Add(plain)
	f.Fuzz(func(t *testing.T, p []byte) {
		var d coder
		var c Call
		for rest, err := p, error(nil); len(rest) > 0; {
			if rest, err = d.next(rest, &c); err != nil {
				break
			}
			if len(c.Ops) > len(p) || c.Return < c.Invoke {
				t.Fatalf("%d operations out of %d bytes", len(c.Ops), len(p))
			}
		}
		_, _, _, _ = readAll(p)
	})
}

func BenchmarkAdd(b *testing.B) {
	w, _ := NewWriter(&broken{after: math.MaxInt}, Head{}, Limits{Ops: 1 << 60, Queue: 1 << 10})
	buf := w.NewBuffer()
	c := Call{Client: 3, Session: 1 << 16, Count: 256}
	b.ReportAllocs()
	for b.Loop() {
		c.Invoke += 1000
		c.Return, c.Slot, c.First, c.Stamp = c.Invoke+700, c.Slot+1, c.First+256, c.Stamp+256
		buf.Add(&c)
	}
	buf.Flush()
	_, _ = w.Close()
}

// TestLaterFormat checks that a history in a newer format is reported as too new rather than damaged, even if a field
// of its head has changed type.
func TestLaterFormat(t *testing.T) {
	var b bytes.Buffer
	w, err := NewWriter(&b, Head{}, Limits{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Close(); err != nil {
		t.Fatal(err)
	}
	b.Reset()
	w.json(frameHead, map[string]any{"version": formatVersion + 1, "seed": "elsewhere"})
	if _, err := NewReader(&b); err == nil ||
		!strings.Contains(err.Error(), "format version 3: this program reads up to 2") {
		t.Error(err)
	}
}

// TestReadsGroups checks that a multi-group history from the first build with format version 2 is still read correctly,
// including each call's group.
func TestReadsGroups(t *testing.T) {
	want := []Call{
		{Client: 1, Group: 1, Invoke: 5, Return: 9, Slot: 3, Index: 1, Session: 1 << 16, First: 1, Count: 2, Stamp: 7,
			Ops: []Op{{At: 1, Kind: kv.OpPut, Key: 4, Arg: Int(6), Version: 1}}},
		{Client: 2, Group: 4096, Invoke: 6, Return: 8, Slot: 3, Session: 1 << 16, First: 1, Count: 1},
		{Client: 2, Group: 16, Kind: Query, Invoke: 9, Return: 10, Slot: 2, Count: 1, Reads: 1,
			Ops: []Op{{Kind: kv.OpGet, Key: 5, Status: kv.StatusNotFound, Wrote: 1}}},
		{Client: 3, Group: 2, Unknown: true, Invoke: 7, Return: 20, Session: 2 << 16, First: 9, Count: 4},
	}
	file, err := os.ReadFile("testdata/version2/history.bin")
	if err != nil {
		t.Fatal(err)
	}
	head, calls, tail, err := readAll(file)
	if err != nil || head.Version != 2 || head.Groups != 4096 || tail.Calls != 4 || !reflect.DeepEqual(calls, want) {
		t.Errorf("%+v, %+v, %+v, %v", head, calls, tail, err)
	}
}
