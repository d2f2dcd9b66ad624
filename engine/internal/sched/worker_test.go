package sched

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/atomic"
)

// fakeLoop records the calls that it gets.
type fakeLoop struct {
	id       int
	deadline int64
	log      *[]string // if not nil, receives a line for each Step and Flush
	timers   int       // steps for a deadline
	onStep   func() bool
	stopped  bool
}

func (l *fakeLoop) note(call string) {
	if l.log != nil {
		*l.log = append(*l.log, fmt.Sprint(call, l.id))
	}
}

func (l *fakeLoop) Step(timer bool) bool {
	if l.note("step"); timer {
		l.timers++
	}
	return l.onStep == nil || l.onStep()
}

func (l *fakeLoop) Flush()              { l.note("flush") }
func (l *fakeLoop) Deadline() int64     { return l.deadline }
func (l *fakeLoop) ExpectsBursts() bool { return false }
func (l *fakeLoop) Waiting() int        { return 0 }
func (l *fakeLoop) Shutdown()           { l.stopped = true }

func fakeLoops(n int, deadline int64) (fakes []*fakeLoop, loops []Loop) {
	for i := range n {
		l := &fakeLoop{id: i, deadline: deadline}
		fakes, loops = append(fakes, l), append(loops, l)
	}
	return fakes, loops
}

// TestRoundFlushesAfterAllSteps checks that a round steps only the loops with events or a passed deadline, and flushes
// none of them before the last step. An earlier flush would split the round over several writes and syncs.
func TestRoundFlushesAfterAllSteps(t *testing.T) {
	s := New(Config{Loops: 5, Workers: 1, Now: func() int64 { return 10 }})
	fakes, loops := fakeLoops(5, Never)
	fakes[2].deadline, fakes[4].deadline = 10, 11
	w := s.workers[0]
	w.start(loops)
	var log []string
	for _, l := range fakes {
		l.log = &log
	}
	fakes[2].deadline = 20
	s.Wake(3)
	s.Wake(0)
	w.round()
	if got := strings.Join(log, " "); got != "step3 step0 step2 flush3 flush0 flush2" || w.wakeAt() != 11 {
		t.Errorf("%s; next deadline %d", got, w.wakeAt())
	}
}

// burstyLoop is a leader whose queue grows during every yield.
type burstyLoop struct {
	fakeLoop
	looks int // calls of Waiting
}

func (l *burstyLoop) ExpectsBursts() bool { return true }

func (l *burstyLoop) Waiting() int {
	l.looks++
	return l.looks
}

// TestBurstIsAwaitedForOneTick checks that slow yields do not keep a leader from its commands and heartbeats, and that
// fast ones still collect a burst.
func TestBurstIsAwaitedForOneTick(t *testing.T) {
	const tick = 10 * time.Millisecond
	for yieldTime, want := range map[time.Duration]int{time.Microsecond: burstYields, tick / 4: 4, 2 * tick: 1} {
		leader := &burstyLoop{deadline: Never}
		now := func() int64 { return int64(leader.looks) * int64(yieldTime) }
		s := New(Config{Loops: 1, Workers: 1, Now: now, Tick: tick})
		s.workers[0].start([]Loop{leader})
		s.Wake(0)
		s.workers[0].round()
		if yields := leader.looks - 1; yields != want {
			t.Errorf("%d yields of %v each, want %d", yields, yieldTime, want)
		}
	}
}

// TestOverdueLoopsShareTheBudget keeps far more loops overdue than a tick allows for. The first loops must run in every
// tick, so that their elections finish, and no other loop may starve.
func TestOverdueLoopsShareTheBudget(t *testing.T) {
	const n, ticks = 4096, 16
	now := int64(0)
	w := New(Config{Loops: n, Workers: 1, Now: func() int64 { return now }, Tick: 10}).workers[0]
	fakes, loops := fakeLoops(n, 0)
	w.start(loops)
	for ; now < 10*ticks; now++ {
		w.round()
	}
	total := 0
	for i, l := range fakes {
		if total += l.timers; l.timers == 0 || i < timersMax/2 && l.timers != ticks {
			t.Fatalf("loop %d ran %d times in %d ticks", i, l.timers, ticks)
		}
	}
	if total > ticks*timersMax {
		t.Errorf("%d steps in %d ticks", total, ticks)
	}
}

// TestRunWakesAndStops checks that a sleeping worker wakes up for a deadline and for an event, and that every loop is shut
// down, including one that has failed.
func TestRunWakesAndStops(t *testing.T) {
	began := time.Now()
	s := New(Config{Loops: 7, Workers: 3, Now: func() int64 { return int64(time.Since(began)) }, Tick: time.Millisecond})
	fakes, loops := fakeLoops(7, Never)
	stop, first, last := make(chan struct{}), fakes[0], fakes[6]
	var woken atomic.Bool
	first.deadline = int64(time.Millisecond)
	first.onStep = func() bool {
		if first.timers == 1 && !woken.Swap(true) {
			first.deadline = Never
			s.Wake(6)
		}
		return true
	}
	last.onStep = func() bool {
		failed := woken.Load()
		if failed {
			close(stop)
		}
		return !failed
	}
	s.Run(loops, stop)
	if i := slices.IndexFunc(fakes, func(l *fakeLoop) bool { return !l.stopped }); i >= 0 {
		t.Errorf("loop %d was not shut down", i)
	}
}

// BenchmarkRound measures the scheduler's own cost for each loop that is woken, stepped and flushed.
func BenchmarkRound(b *testing.B) {
	for _, n := range []int{1, 16, 256, 4096} {
		b.Run(fmt.Sprint("loops=", n), func(b *testing.B) {
			began := time.Now()
			s := New(Config{Loops: n, Workers: 1, Now: func() int64 { return int64(time.Since(began)) }})
			_, loops := fakeLoops(n, Never)
			w := s.workers[0]
			w.start(loops)
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				if s.Wake(i % n); i%n == n-1 {
					w.round()
					w.wakeAt()
				}
			}
		})
	}
}

// TestRunHere checks that a caller steps an idle worker's only loop itself, and that the worker then keeps the loop's
// new deadline and notices its failure. In every other case the worker must get the step.
func TestRunHere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		s := New(Config{Loops: 3, Workers: 2, Now: func() int64 { return int64(time.Since(start)) }})
		fakes, loops := fakeLoops(3, Never)
		alone, stop := fakes[2], make(chan struct{})
		defer close(stop)
		if s.workers[1].runHere() {
			t.Error("a loop ran before its first step")
		}
		go s.Run(loops, stop)
		synctest.Wait()
		if s.workers[0].runHere() {
			t.Error("a loop ran without the others that share its flush")
		}

		var log []string
		alone.log, alone.onStep = &log, func() bool {
			if alone.deadline = Never; alone.timers == 0 {
				alone.deadline = int64(time.Second)
			}
			if s.workers[1].runHere() {
				t.Error("two steps overlapped")
			}
			return true
		}
		s.RunHere(2)
		s.workers[1].mu.Lock() // the worker appends to log when its timer fires
		if strings.Join(log, " ") != "step2 flush2" {
			t.Errorf("calls before RunHere returned: %v", log)
		}
		s.workers[1].mu.Unlock()
		synctest.Sleep(2 * time.Second)
		if alone.timers != 1 {
			t.Errorf("%d steps for the new deadline", alone.timers)
		}

		alone.onStep = func() bool { return false }
		s.RunHere(2)
		if synctest.Wait(); !alone.stopped {
			t.Error("the worker kept running after a failed step")
		}
	})
}
