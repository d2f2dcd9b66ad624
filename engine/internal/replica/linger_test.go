package replica

import (
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/wire"
)

// syncTime is how long a commit takes in these tests.
const syncTime = 500 * time.Microsecond

// caller is a client that sends one command at a time.
type caller struct {
	f       *fixture
	session wire.SessionID
	seq     wire.Seq
	next    func() int64 // returns the time of the next command when a reply arrives
	due     int64
	sent    int64
	took    *[]time.Duration
}

func (c *caller) Complete(r *api.Result) {
	if r.Status != wire.StatusOK {
		panic(r.Err())
	}
	*c.took = append(*c.took, time.Duration(c.f.now-c.sent))
	c.session, c.due = r.Session, c.next()
}

// send proposes a command, or the block that opens a session.
func (c *caller) send(open bool) {
	block := wire.AppendBlockHeader(nil, 0, 0, 0, 0, 0)
	if !open {
		c.seq++
		block = wire.AppendCommand(wire.AppendBlockHeader(nil, c.session, c.seq, c.seq, 1, 2), []byte("x"))
	}
	frame := wire.GetCopy(block)
	b, _, _ := wire.ParseBlock(frame.Bytes())
	c.sent, c.due = c.f.now, math.MaxInt64
	c.f.Propose(frame, b, 0, c)
}

// runCallers runs n callers for a virtual second, with one slot in flight. The loop runs only when a scheduler would run
// it. It returns the latencies and the number of slots of the second half. Callers without sessions are never awaited.
func runCallers(t *testing.T, n int, sessions bool, next func(i int, now int64) int64) ([]time.Duration, int) {
	f := newFixture(t, 0)
	f.SetWindow(1)
	var took []time.Duration
	callers := make([]*caller, n)
	for i := range callers {
		c := &caller{f: f, took: &took, next: func() int64 { return next(i, f.now) }}
		if callers[i] = c; sessions {
			c.send(true)
			f.run()
		}
		c.due = int64(i) * int64(time.Millisecond) / int64(n)
	}
	var synced int64 // when the running sync ends, or 0
	var half wire.Slot
	for ; f.now < int64(time.Second); f.now += int64(10 * time.Microsecond) {
		if f.now == int64(time.Second/2) {
			took, half = took[:0], f.chosen
		}
		if synced != 0 && f.now >= synced {
			synced = 0
			if err := errors.Join(f.disk.Write(), f.disk.Sync()); err != nil {
				t.Fatal(err)
			}
		}
		for _, c := range callers {
			if f.now >= c.due {
				c.send(false)
			}
		}
		for at, timer := f.BatchDeadline(); f.Due() || timer && f.now >= at; at, timer = f.BatchDeadline() {
			f.Iterate(f.TickDue())
			f.Flush()
			f.applier.Step()
		}
		if synced == 0 && f.disk.WriteDue() {
			synced = f.now + int64(syncTime)
		}
	}
	slices.Sort(took)
	return took, int(f.chosen - half)
}

// TestReturningClientsShareASlot counts slots per write. Without the wait, the clients take turns in two slots.
func TestReturningClientsShareASlot(t *testing.T) {
	for _, n := range []int{1, 2, 8, 64} {
		next := func(i int, now int64) int64 { return now + int64(20+i*200/n)*int64(time.Microsecond) }
		if took, slots := runCallers(t, n, true, next); len(took) != n*slots {
			t.Errorf("%d clients: %d writes took %d slots", n, len(took), slots)
		}
		if took, slots := runCallers(t, n, false, next); n > 1 && len(took) > n*(slots+1)/2 {
			t.Errorf("%d clients that are not awaited: %d writes took only %d slots", n, len(took), slots)
		}
	}
}

// TestWaitDelaysNoOtherLoad compares loads that gain nothing from the wait with the same loads without it. A leader that
// waited for them, or that lacked a timer for a client that stays away, would raise their latency.
func TestWaitDelaysNoOtherLoad(t *testing.T) {
	const us = int64(time.Microsecond)
	var r *rand.Rand
	thinks := func(mean int64) func(int, int64) int64 {
		return func(_ int, now int64) int64 { return now + 50*us + int64(r.ExpFloat64()*float64(mean)) }
	}
	every := func(period int64) func(int, int64) int64 {
		return func(i int, now int64) int64 { return now + period - (now+int64(i)*period/8)%period }
	}
	for name, next := range map[string]func(i int, now int64) int64{
		"think 150µs": thinks(150 * us), "think 300µs": thinks(300 * us), "think 1ms": thinks(1000 * us),
		"every 1.3ms": every(1300 * us), "every 2ms": every(2000 * us), "every 8ms": every(8000 * us),
		"rare pauses": func(_ int, now int64) int64 { return now + 50*us + 20000*us*int64(r.IntN(20)/19) },
		"one leaves": func(i int, now int64) int64 {
			if i == 0 && now > 600_000*us {
				return math.MaxInt64
			}
			return now + 50*us
		},
	} {
		r = rand.New(rand.NewPCG(1, 2))
		with, _ := runCallers(t, 8, true, next)
		without, _ := runCallers(t, 8, false, next)
		a, b := with[len(with)/2], without[len(without)/2]
		if worst := with[len(with)-1]; a > b+b/10 || worst > 7*syncTime || len(with) < len(without)*9/10 {
			t.Errorf("%s: %d writes with p50 %v and at most %v; without the wait, %d with p50 %v", name, len(with), a,
				worst, len(without), b)
		}
	}
}
