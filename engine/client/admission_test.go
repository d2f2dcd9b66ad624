package client

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestAdmission checks that the limit falls when replies are slow, falls only once per round trip, never falls below
// one block, and recovers when replies are fast again.
func TestAdmission(t *testing.T) {
	c := Config{Timeout: 800 * time.Millisecond}.withDefaults() // the target latency is 100 ms
	a := newAdmission(&c)
	ms := func(n int) int64 { return int64(n) * int64(time.Millisecond) }
	if a.limited() || !a.open(127) || a.open(128) {
		t.Fatalf("at the start: %+v", a)
	}
	a.replied(0, ms(50), 128)
	if a.limited() {
		t.Errorf("a quick reply lowers the limit: %+v", a)
	}
	a.replied(0, ms(125), 128) // 25% over the target
	if want := 128 * 0.8; a.limit != want {
		t.Errorf("limit %v, want %v", a.limit, want)
	}
	limit := a.limit
	a.replied(ms(100), ms(900), 102) // sent before the limit fell, so it is ignored
	a.refused(ms(110), ms(900))
	if a.limit != limit {
		t.Errorf("one round lowers the limit twice, to %v", a.limit)
	}
	a.refused(ms(900), ms(901))
	if a.limit != limit/2 {
		t.Errorf("limit %v, want %v", a.limit, limit/2)
	}
	for i := range 100 {
		a.replied(ms(1000+2000*i), ms(3000+2000*i), 1)
	}
	if a.limit != 1 || a.open(1) || !a.open(0) {
		t.Errorf("limit %v, want one block", a.limit)
	}
	if !a.tooLate(ms(1000), 1, 0) || !a.tooLate(ms(1000), 0, 1) || a.tooLate(ms(1000), 0, 0) ||
		a.tooLate(ms(3000), 1, 1) {
		t.Errorf("replies take %v: want a block with 1 s left to be too late unless it is the only one, "+
			"and a block with 3 s left to be sent", time.Duration(a.reply))
	}
	a.replied(ms(300000), ms(300010), 0)
	if a.limit != 2 {
		t.Errorf("limit %v, want 2", a.limit)
	}
	a.replied(ms(300000), ms(300090), 1) // just under the target: the limit grows by one per round trip
	if a.limit != 2.5 {
		t.Errorf("limit %v, want 2.5", a.limit)
	}
	for range 1000 {
		a.replied(ms(300000), ms(300010), int(a.limit)-1)
	}
	if a.limited() {
		t.Errorf("the limit did not recover: %v", a.limit)
	}
	a.refused(ms(400000), ms(400000))
	limit = a.limit
	a.replied(ms(400000), ms(400010), 3)
	if a.limit != limit {
		t.Errorf("an unused limit rose to %v", a.limit)
	}
}

// TestMaxWaitIsSent checks that each block carries the time for which the node may queue it, and that a resend carries
// a shorter time. Otherwise a node would execute requests that have already timed out.
func TestMaxWaitIsSent(t *testing.T) { synctest.Test(t, testMaxWaitIsSent) }

func testMaxWaitIsSent(t *testing.T) {
	f := newFakeCluster(t, 1)
	c := dial(t, testConfig(f))
	again := true
	f.setScript(func(*fakeNode, wire.Kind, wire.Block) action {
		if again {
			again = false
			return busy
		}
		return serve
	})
	mustDo(t, c, "a")
	f.mu.Lock()
	defer f.mu.Unlock()
	sent := f.maxWait[len(f.maxWait)-2:]
	if most := uint64(7500 * time.Millisecond); sent[0] > most || sent[0] < most/2 || sent[1] >= sent[0] ||
		sent[1] == 0 {
		t.Errorf("allowed queueing times are %v with a 10 s timeout, want 3/4 of the remaining time", sent)
	}
	if f.executed["a"] != 1 {
		t.Errorf("executed %d times", f.executed["a"])
	}
}

// TestExpiredIsFinal checks that a block the leader refuses as expired is not retried, which would worsen an overload.
// The error must say that the block was not executed, unless an earlier attempt may have been.
func TestExpiredIsFinal(t *testing.T) { synctest.Test(t, testExpiredIsFinal) }

func testExpiredIsFinal(t *testing.T) {
	f := newFakeCluster(t, 1)
	cfg := testConfig(f)
	cfg.BlockCommands = 1
	c := dial(t, cfg)
	var script []action
	f.setScript(func(*fakeNode, wire.Kind, wire.Block) action {
		if len(script) == 0 {
			return serve
		}
		next := script[0]
		script = script[1:]
		return next
	})
	for _, test := range []struct {
		script  []action
		maybe   bool
		resends uint64
	}{
		{[]action{expired}, false, 0},
		{[]action{busy, expired}, false, 1},
		{[]action{cutAfter, expired}, true, 1},
	} {
		f.mu.Lock()
		script = test.script
		f.mu.Unlock()
		before := c.Stats()
		done := make(chan error, 1)
		if err := c.Go([]byte("late"), DoneFunc(func(r *Result) { done <- r.Err })); err != nil {
			t.Fatal(err)
		}
		err := <-done
		if errors.Is(err, ErrUnknown) != test.maybe || !test.maybe && !errors.Is(err, ErrTimeout) {
			t.Errorf("%v: %v", test.script, err)
		}
		if s := c.Stats(); s.Resends-before.Resends != test.resends || s.Expired != before.Expired+1 {
			t.Errorf("%v: %d resends, %d expired", test.script, s.Resends-before.Resends, s.Expired-before.Expired)
		}
	}
	mustDo(t, c, "after")
}

// slowLog simulates a saturated leader. It executes blocks in arrival order at a fixed rate and refuses expired blocks.
type slowLog struct {
	deep   bool          // execute even expired blocks, like a leader that has already proposed them
	delay  time.Duration // time between execution and the reply
	mu     sync.Mutex
	queue  []slowBlock
	served int
}

type slowBlock struct {
	h       *fakeHandler
	frame   *wire.Buffer // holds one reference
	expires time.Time
}

func (s *slowLog) put(h *fakeHandler, frame *wire.Buffer, maxWait uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queue = append(s.queue, slowBlock{h, frame.Retain(), time.Now().Add(time.Duration(maxWait))})
}

func (s *slowLog) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.served
}

func (s *slowLog) waiting() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.queue)
}

// run serves blocks until stop is closed. The first argument is the average time per block. The second is the interval
// at which run wakes up and serves all blocks that are due.
func (s *slowLog) run(every, burst time.Duration, stop chan struct{}) {
	ticker := time.NewTicker(burst)
	defer ticker.Stop()
	for next := time.Now().Add(every); ; {
		select {
		case <-ticker.C:
			for ; !next.After(time.Now()); next = next.Add(every) {
				for s.serve() {
				}
			}
		case <-stop:
			return
		}
	}
}

// serve handles the next block. It reports whether the block had expired, in which case the caller may serve another.
func (s *slowLog) serve() (late bool) {
	s.mu.Lock()
	if len(s.queue) == 0 {
		s.mu.Unlock()
		return false
	}
	b := s.queue[0]
	s.queue = s.queue[1:]
	late = !s.deep && time.Now().After(b.expires)
	if !late {
		s.served++
	}
	s.mu.Unlock()
	defer b.frame.Release()
	request, _, blk, err := wire.DecodePropose(b.frame.Bytes())
	if err != nil {
		panic(err)
	}
	r := wire.Reply{Request: request, Status: wire.StatusExpired}
	if !late {
		c := b.h.n.c
		c.mu.Lock()
		r = c.execute(request, blk)
		c.mu.Unlock()
	}
	if s.delay == 0 {
		// Reply at once, to keep the replies in order as a real node does. Timers could reorder them, and the client
		// resends a block if a later block is answered first.
		b.h.send(&r)
	} else {
		time.AfterFunc(s.delay, func() { b.h.send(&r) })
	}
	return late
}

// TestTimedOutBlockStaysInFlight checks that a block that timed out keeps counting against the admission limit while
// the leader has it, and that it eventually stops counting if no reply arrives.
func TestTimedOutBlockStaysInFlight(t *testing.T) {
	testutil.Slow(t)
	synctest.Test(t, testTimedOutBlockStaysInFlight)
}

func testTimedOutBlockStaysInFlight(t *testing.T) {
	f := newFakeCluster(t, 1)
	cfg := testConfig(f)
	cfg.Timeout, cfg.BlockCommands, cfg.AttemptTimeout = 500*time.Millisecond, 1, 30*time.Second
	c := dial(t, cfg)
	log := &slowLog{deep: true}
	f.mu.Lock()
	f.slow = log
	f.mu.Unlock()
	t.Cleanup(func() { // runs before the cluster's cleanup, which checks for leaked buffers
		for log.waiting() > 0 {
			log.serve()
		}
	})
	submit := func() chan error {
		done := make(chan error, 1)
		b := c.NewBlock()
		b.Add([]byte("x"))
		if err := c.Submit(b, BlockDoneFunc(func(r *BlockResult) { done <- r.Err })); err != nil {
			t.Fatal(err)
		}
		return done
	}
	for round := range 2 {
		if err := <-submit(); !errors.Is(err, ErrUnknown) {
			t.Fatalf("without an answer: %v", err)
		}
		sent := c.Stats().Blocks
		next := submit()
		if n := c.Stats().Blocks; n != sent {
			t.Errorf("round %d: a block was sent while the leader still had a timed-out one", round)
		}
		if round == 0 {
			for answered := false; !answered; {
				log.serve() // answers the timed-out block, then the later ones
				select {
				case err := <-next:
					if answered = true; err != nil {
						t.Errorf("the next block: %v", err)
					}
				case <-time.After(time.Millisecond):
				}
			}
			continue
		}
		<-next
		eventually(t, "the client stops waiting for the lost reply",
			func() bool { <-submit(); return c.Stats().Blocks > sent })
	}
}

// TestBurstsDoNotCauseResends checks that the client resends few blocks when the leader answers in bursts, as on a busy
// machine. Between two bursts, the client resends one block. It must then match the reply to the original send, not to
// the resend. Otherwise it would conclude that all blocks sent in between were lost, and resend them too.
func TestBurstsDoNotCauseResends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, log := overloaded(t, 1, &slowLog{})
		stop := make(chan struct{})
		t.Cleanup(func() { close(stop) })
		go log.run(4*time.Millisecond, 150*time.Millisecond, stop)
		var wait sync.WaitGroup
		for range 600 {
			b := c[0].NewBlock()
			b.Add([]byte("x"))
			wait.Add(1)
			if err := c[0].Submit(b, BlockDoneFunc(func(*BlockResult) { wait.Done() })); err != nil {
				b.Release()
				wait.Done()
			}
			time.Sleep(time.Millisecond)
		}
		wait.Wait()
		if n, served := c[0].Stats().Resends, log.count(); served < 100 || n > uint64(served/10) {
			t.Errorf("%d resends, %d blocks executed", n, served)
		}
	})
}

// TestRecoversFromOverload sends load at twice the leader's capacity for three timeout periods, and then at 80% of its
// capacity. During the overload the leader must mostly execute blocks that have not timed out, and there must be few
// resends. Afterwards the blocks must succeed again.
//
// With deep=true, the leader never refuses an expired block, and even its first reply is too late. With clients=8, each
// client produces its next block before the leader can serve one block from every client.
func TestRecoversFromOverload(t *testing.T) {
	for _, deep := range []bool{false, true} {
		for _, clients := range []int{1, 8} {
			t.Run(fmt.Sprintf("deep=%v/clients=%d", deep, clients), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					recoverFromOverload(t, deep, clients)
				})
			})
		}
	}
}

// overloadTimeout is the clients' Config.Timeout in the overload tests.
const overloadTimeout = 500 * time.Millisecond

// overloaded starts a fake leader whose blocks are served by the given slowLog, and returns clients connected to it.
// The caller must run in virtual time (testing/synctest).
func overloaded(t *testing.T, clients int, log *slowLog) ([]*Client, *slowLog) {
	f := newFakeCluster(t, 1)
	cfg := testConfig(f)
	cfg.Timeout, cfg.BlockCommands, cfg.AttemptTimeout = overloadTimeout, 1, 30*time.Second
	all := make([]*Client, clients)
	for i := range all {
		all[i] = dial(t, cfg)
	}
	f.mu.Lock()
	f.slow = log
	f.mu.Unlock()
	t.Cleanup(func() { // runs before the cluster's cleanup, which checks for leaked buffers
		for log.waiting() > 0 {
			log.serve()
		}
	})
	return all, log
}

func recoverFromOverload(t *testing.T, deep bool, clients int) {
	const every = 4 * time.Millisecond
	all, log := overloaded(t, clients, &slowLog{deep: deep, delay: time.Duration(clients-1) * every})
	stop := make(chan struct{})
	t.Cleanup(func() { close(stop) })
	go func() {
		if deep { // stall once, so that the entire window times out before the first reply
			time.Sleep(overloadTimeout * 6 / 5)
		}
		log.run(every, every, stop)
	}()

	var done, unknown, refused aligned.Int64
	var wait sync.WaitGroup
	offer := func(gap, length time.Duration) {
		begin := time.Now()
		next := 0
		for due := begin; due.Before(begin.Add(length)); due = due.Add(gap) {
			time.Sleep(time.Until(due))
			c := all[next%clients]
			next++
			b := c.NewBlock()
			b.Add([]byte("x"))
			wait.Add(1)
			if err := c.Submit(b, BlockDoneFunc(func(r *BlockResult) {
				defer wait.Done()
				switch {
				case r.Err == nil:
					done.Add(1)
				case MayBeDone(r.Err):
					unknown.Add(1)
				default:
					refused.Add(1)
				}
			})); err != nil {
				b.Release()
				refused.Add(1)
				wait.Done()
			}
		}
	}
	offer(every/2, 3*overloadTimeout)
	wait.Wait()
	during, given := done.Load(), refused.Load()
	if served := log.count(); !deep && (during < int64(served)*3/4 || given == 0 || unknown.Load() > int64(served)/5) {
		t.Errorf("in the overload: %d executed, %d answered, %d refused, %d unknown", served, during, given,
			unknown.Load())
	}
	resent := uint64(0)
	for _, c := range all {
		resent += c.Stats().Resends
	}
	if resent > uint64(log.count()/10+5*(clients-1)) { // each client may resend its oldest block a few times
		t.Errorf("%d resends of %d", resent, during)
	}
	offer(every*5/4, overloadTimeout) // let the backlog drain
	wait.Wait()
	done.Store(0)
	unknown.Store(0)
	refused.Store(0)
	offer(every*5/4, 2*overloadTimeout)
	wait.Wait()
	// Allow up to half of the blocks to fail. That is strict enough, because without recovery all of them would fail.
	if bad := unknown.Load() + refused.Load(); bad > done.Load() {
		t.Errorf("after the overload: %d done, %d not", done.Load(), bad)
	}
}
