package peer

import (
	"errors"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/aligned"
)

// echo is a fake replica that completes operations immediately on background goroutines. If failFrom is set, it fails
// them once that many have been proposed.
type echo struct {
	queue    chan *Op
	proposed aligned.Int64
	most     aligned.Int64
	inFlight aligned.Int64
	failFrom int64
}

func newEcho(t *testing.T) *echo {
	e := &echo{queue: make(chan *Op, 1<<16)}
	for range 2 {
		go func() {
			for o := range e.queue {
				e.inFlight.Add(-1)
				var err error
				if e.failFrom > 0 && e.proposed.Load() >= e.failFrom {
					err = errors.New("refused")
				}
				o.Complete(Now(), err)
			}
		}()
	}
	t.Cleanup(func() { close(e.queue) })
	return e
}

func (e *echo) Propose(o *Op) {
	e.proposed.Add(1)
	e.most.Store(max(e.most.Load(), e.inFlight.Add(1)))
	e.queue <- o
}

func (e *echo) Leads() bool           { return true }
func (e *echo) State() (State, error) { return State{}, nil }
func (e *echo) Close() error          { return nil }

// TestRunCompletesEverything checks that a load counts every completion exactly once and respects Outstanding. A lost
// wake-up between draining the inbox and sleeping would make it hang.
func TestRunCompletesEverything(t *testing.T) {
	for _, l := range []Load{
		{Outstanding: 1, Count: 1, Size: 16}, {Outstanding: 100, Count: 1, Size: 8},
		{Outstanding: 8, Count: 32, Size: 16},
	} {
		e := newEcho(t)
		l.Length = 50 * time.Millisecond
		r, err := Run(e, l, 1)
		if err != nil {
			t.Fatal(err)
		}
		if want := uint64(e.proposed.Load()) * uint64(l.Count); r.Commands != want || r.Failed != 0 ||
			r.PerSecond <= 0 {
			t.Errorf("%+v: proposed %d commands, result %+v", l, want, r)
		}
		if most := e.most.Load(); most > int64(l.Outstanding) {
			t.Errorf("%+v: %d in flight", l, most)
		}
		if r.Latency.P50 <= 0 || r.Latency.P50 > r.Latency.P99 || r.Latency.P99 > r.Latency.Max {
			t.Errorf("%+v: %+v", l, r.Latency)
		}
	}
}

// TestRunStopsAtFailure checks that a failure ends the load and is counted separately from successes.
func TestRunStopsAtFailure(t *testing.T) {
	e := newEcho(t)
	e.failFrom = 500
	r, err := Run(e, Load{Outstanding: 10, Count: 1, Size: 16, Length: time.Minute}, 1)
	if err != nil {
		t.Fatal(err)
	}
	if r.Failed == 0 || r.Failed > 10 || r.Error != "refused" || r.Commands+r.Failed != uint64(e.proposed.Load()) {
		t.Errorf("%+v of %d", r, e.proposed.Load())
	}
}

// BenchmarkGenerator measures the generator's cost per operation. The generator shares the cores with the engine, so it
// should be nearly free and should not allocate.
func BenchmarkGenerator(b *testing.B) {
	b.ReportAllocs()
	s := &limited{left: b.N}
	if _, err := Run(s, Load{Outstanding: 256, Count: 1, Size: 16, Length: time.Hour}, 1); err != nil {
		b.Fatal(err)
	}
}

// limited is a fake replica that completes operations inside Propose. After left operations, it ends the load by
// failing them.
type limited struct {
	echo
	left int
}

func (s *limited) Propose(o *Op) {
	var err error
	if s.left--; s.left < 0 {
		err = errors.New("done")
	}
	o.Complete(Now(), err)
}

// TestMachine checks that the digest depends on the order of the entries, and that a malformed entry is rejected.
func TestMachine(t *testing.T) {
	entry := func(stamp byte) []byte {
		return AppendEntry(nil, &Op{Payload: append([]byte{stamp}, make([]byte, 31)...), Count: 2})
	}
	var a, b Machine
	for _, s := range []byte{1, 2} {
		if err := a.Apply(entry(s)); err != nil {
			t.Fatal(err)
		}
		if err := b.Apply(entry(3 - s)); err != nil {
			t.Fatal(err)
		}
	}
	if a.Commands() != 4 || b.Commands() != 4 || a.Digest() == b.Digest() {
		t.Errorf("%+v, %+v", a.State(), b.State())
	}
	if err := a.Apply([]byte{1, 2}); err == nil {
		t.Error("a two-byte entry was accepted")
	}
}

// slow is a fake replica with a known throughput. It completes operations in order, at fixed intervals.
type slow struct {
	echo
	each time.Duration
}

func (e *slow) Propose(o *Op) { e.queue <- o }

// TestOpenLoop checks that an open loop sends exactly the requested number of operations, and that it measures latency
// from the due time. Measuring from the send time would hide a server that falls behind (coordinated omission).
func TestOpenLoop(t *testing.T) {
	e := newEcho(t)
	r, err := Run(e, Load{Outstanding: 100, Count: 1, Size: 16, Rate: 2000, Length: 300 * time.Millisecond}, 1)
	if err != nil || r.Commands != 600 {
		t.Fatalf("%+v, %v; want 600 commands", r, err)
	}
	s := &slow{echo: echo{queue: make(chan *Op, 1<<16)}, each: 2 * time.Millisecond}
	go func() {
		for o := range s.queue {
			time.Sleep(s.each) // at most 500 per second
			o.Complete(Now(), nil)
		}
	}()
	t.Cleanup(func() { close(s.queue) })
	// 200 operations are due within 100 ms, but only one can be in flight. Each takes just 2 ms once it is sent, but
	// the last one completes at least 400 ms after the start, which is 300 ms after it was due.
	r, err = Run(s, Load{Outstanding: 1, Count: 1, Size: 16, Rate: 2000, Length: 100 * time.Millisecond}, 1)
	if err != nil || r.Commands != 200 {
		t.Fatalf("%+v, %v", r, err)
	}
	if r.Latency.Max < int64(40*time.Millisecond) {
		t.Errorf("latency %+v does not include the queueing delay", r.Latency)
	}
}

// first is a fake replica that records how late the first operation was.
type first struct {
	echo
	late int64 // in nanoseconds; negative until the first operation
}

func (f *first) Propose(o *Op) {
	now := Now()
	if f.late < 0 {
		f.late = now - o.sent
	}
	o.Complete(now, nil)
}

// TestOpenLoopStartsWithoutBacklog checks that an open loop starts its clock after its setup. Otherwise it would begin
// with a backlog and report that as the server's latency.
func TestOpenLoopStartsWithoutBacklog(t *testing.T) {
	least := int64(time.Hour)
	for range 5 { // take the best of five, because the machine may be busy
		f := &first{late: -1}
		if _, err := Run(f, Load{Outstanding: 1 << 18, Count: 1, Size: 16, Rate: 1e5, Length: 10 * time.Millisecond},
			1); err != nil {
			t.Fatal(err)
		}
		least = min(least, f.late)
	}
	if least > int64(time.Millisecond) {
		t.Errorf("the first operation was proposed %v after it was due", time.Duration(least))
	}
}
