package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestNodeRestart checks that the client reconnects promptly after a failover and after a node restart.
func TestNodeRestart(t *testing.T) {
	f := newFakeCluster(t, 3)
	c := dial(t, testConfig(f))
	mustDo(t, c, "before")
	f.nodes[0].stop()
	go func() {
		time.Sleep(50 * time.Millisecond)
		f.lead(2)
	}()
	start := time.Now()
	mustDo(t, c, "after failover")
	if took := time.Since(start); took > 2*time.Second {
		t.Errorf("failover took %v, the cluster needed 50 ms", took)
	}
	f.nodes[0].start(f.nodes[0].addr)
	f.nodes[1].stop()
	f.lead(1)
	mustDo(t, c, "after restart")
}

// TestRepeatedAndReorderedReplies checks that duplicated and reordered replies are matched to the right blocks.
func TestRepeatedAndReorderedReplies(t *testing.T) {
	synctest.Test(t, testRepeatedAndReorderedReplies)
}

func testRepeatedAndReorderedReplies(t *testing.T) {
	f := newFakeCluster(t, 1)
	cfg := testConfig(f)
	cfg.AttemptTimeout, cfg.BlockCommands = 5*time.Second, 3
	c := dial(t, cfg)
	f.setScript(func(_ *fakeNode, _ wire.Kind, blk wire.Block) action { return twice })
	x := newCollector()
	for i := range 100 {
		x.propose(t, c, name(i))
	}
	x.check(t, f)
	f.setScript(func(_ *fakeNode, _ wire.Kind, blk wire.Block) action { return hold })
	x = newCollector()
	for round := range 5 {
		for i := range 20 {
			x.propose(t, c, name(1000+round*100+i))
		}
		eventually(t, "six blocks in flight", func() bool { return f.heldCount() >= 6 })
		f.release(true)
	}
	f.setScript(nil)
	f.release(true)
	if ok, _, _ := x.check(t, f); ok != 100 {
		t.Fatalf("%d of 100 done", ok)
	}
}

// TestBusyIsRetried checks that commands refused with Busy are retried until they succeed.
func TestBusyIsRetried(t *testing.T) { synctest.Test(t, testBusyIsRetried) }

func testBusyIsRetried(t *testing.T) {
	f := newFakeCluster(t, 1)
	c := dial(t, testConfig(f))
	tries := 0
	f.setScript(func(_ *fakeNode, _ wire.Kind, blk wire.Block) action {
		if tries++; tries%4 != 0 {
			return busy
		}
		return serve
	})
	x := newCollector()
	for i := range 50 {
		x.propose(t, c, name(i))
		if i%5 == 0 {
			mustDo(t, c, "do-"+name(i))
		}
	}
	if ok, _, _ := x.check(t, f); ok != 50 {
		t.Fatalf("%d of 50 done", ok)
	}
}

// TestUnresponsiveLeaderIsLeft checks that the client moves to a new leader well before its timeout when the old leader
// hangs. This simulates SIGSTOP, where the kernel keeps the connection alive but the process never answers.
func TestUnresponsiveLeaderIsLeft(t *testing.T) { synctest.Test(t, testUnresponsiveLeaderIsLeft) }

func testUnresponsiveLeaderIsLeft(t *testing.T) {
	f := newFakeCluster(t, 3)
	c := dial(t, testConfig(f))
	mustDo(t, c, "before")
	f.nodes[0].freeze(true)
	x := newCollector()
	for i := range 20 {
		x.propose(t, c, name(i))
	}
	time.Sleep(150 * time.Millisecond)
	f.lead(2)
	start := time.Now()
	mustDo(t, c, "after")
	if took := time.Since(start); took > 2*time.Second {
		t.Errorf("took %v after the new leader was there", took)
	}
	if ok, _, _ := x.check(t, f); ok != 20 {
		t.Fatalf("%d of 20 done", ok)
	}
	f.nodes[1].freeze(true) // fail back to the first node
	f.nodes[0].freeze(false)
	f.lead(1)
	mustDo(t, c, "back")
}

// TestSlowLeaderIsKept checks that the client neither reconnects nor resends when the leader is merely slow, which
// would slow the leader down further.
func TestSlowLeaderIsKept(t *testing.T) { synctest.Test(t, testSlowLeaderIsKept) }

func testSlowLeaderIsKept(t *testing.T) {
	f := newFakeCluster(t, 3)
	cfg := testConfig(f)
	cfg.AttemptTimeout = 20 * time.Millisecond
	c := dial(t, cfg)
	dials, sends := f.nodes[0].dialCount(), 0
	f.setScript(func(_ *fakeNode, kind wire.Kind, _ wire.Block) action {
		sends++
		return hold
	})
	x := newCollector()
	x.propose(t, c, "slow")
	time.Sleep(400 * time.Millisecond)
	f.setScript(nil)
	f.release(false)
	x.check(t, f)
	if n := f.nodes[0].dialCount(); n != dials || sends != 1 {
		t.Fatalf("%d connections instead of %d, %d sends instead of 1", n, dials, sends)
	}
}

// TestUnknownIsRetriedUntilKnown checks that when a node loses leadership and answers Unknown, the client resends the
// blocks with the same sequence numbers instead of reporting an error.
func TestUnknownIsRetriedUntilKnown(t *testing.T) {
	synctest.Test(t, testUnknownIsRetriedUntilKnown)
}

func testUnknownIsRetriedUntilKnown(t *testing.T) {
	f := newFakeCluster(t, 2)
	c := dial(t, testConfig(f))
	n := 0
	f.setScript(func(_ *fakeNode, _ wire.Kind, blk wire.Block) action {
		n++
		switch {
		case blk.Count() == 0:
			return serve
		case n%3 == 0:
			return unknown
		case n%5 == 0:
			return notLeader
		}
		return serve
	})
	x := newCollector()
	for i := range 60 {
		x.propose(t, c, name(i))
		if i%4 == 0 {
			mustDo(t, c, "do-"+name(i))
		}
	}
	if ok, _, _ := x.check(t, f); ok != 60 {
		t.Fatalf("%d of 60 done", ok)
	}
}

// TestLostResultsAreFinal checks that a command whose result the cluster could not keep is executed once and reported
// as possibly done.
func TestLostResultsAreFinal(t *testing.T) { synctest.Test(t, testLostResultsAreFinal) }

func testLostResultsAreFinal(t *testing.T) {
	f := newFakeCluster(t, 1)
	c := dial(t, testConfig(f))
	f.setScript(func(*fakeNode, wire.Kind, wire.Block) action { return lost })
	_, err := c.Do(context.Background(), []byte("x"))
	if !errors.Is(err, ErrUnknown) || f.executions("x") != 1 {
		t.Fatalf("%v", err)
	}
}

// TestSessionGone checks what happens to a command when its session is evicted. If the command was certainly not
// executed, it must move to a new session. If it may have been executed, it must fail with ErrUnknown.
func TestSessionGone(t *testing.T) { synctest.Test(t, testSessionGone) }

func testSessionGone(t *testing.T) {
	f := newFakeCluster(t, 1)
	c := dial(t, testConfig(f))
	mustDo(t, c, "first")
	old := c.Session()
	f.mu.Lock()
	clear(f.sessions) // evict the session
	f.mu.Unlock()
	mustDo(t, c, "certainly not executed: moves to a new session")
	if c.Session() == old || c.Session() == 0 {
		t.Fatalf("session %d after %d was evicted", c.Session(), old)
	}
	n := 0
	f.setScript(func(_ *fakeNode, _ wire.Kind, blk wire.Block) action {
		switch n++; n {
		case 1:
			return cutAfter // executed, but the reply is lost
		case 2:
			return gone
		}
		return serve
	})
	_, err := c.Do(context.Background(), []byte("perhaps"))
	if !errors.Is(err, ErrUnknown) || !errors.Is(err, ErrSessionGone) || f.executions("perhaps") != 1 {
		t.Fatalf("%v, executed %d times", err, f.executions("perhaps"))
	}
	mustDo(t, c, "goes on")
}

// TestTimeoutsTellSentFromUnsent checks that a timeout reports ErrUnknown for a command that was sent and not answered,
// and ErrTimeout for a command that was refused or never sent.
func TestTimeoutsTellSentFromUnsent(t *testing.T) {
	testutil.Slow(t)
	synctest.Test(t, testTimeoutsTellSentFromUnsent)
}

func testTimeoutsTellSentFromUnsent(t *testing.T) {
	f := newFakeCluster(t, 2)
	cfg := testConfig(f)
	cfg.Timeout = 300 * time.Millisecond
	c := dial(t, cfg)
	f.setScript(func(*fakeNode, wire.Kind, wire.Block) action { return executeOnly })
	if _, err := c.Do(context.Background(), []byte("sent")); !errors.Is(err, ErrUnknown) {
		t.Fatalf("sent without an answer: %v", err)
	}
	f.setScript(func(*fakeNode, wire.Kind, wire.Block) action { return busy })
	for i := 0; ; i++ { // retry, because the error is ErrUnknown if the deadline passes just after a send
		_, err := c.Do(context.Background(), []byte("refused"))
		if errors.Is(err, ErrTimeout) && !errors.Is(err, ErrUnknown) {
			break
		}
		if i == 5 {
			t.Fatalf("always busy: %v", err)
		}
	}
	f.setScript(func(*fakeNode, wire.Kind, wire.Block) action { return diskFull })
	for i := 0; ; i++ {
		_, err := c.Do(context.Background(), []byte("refused"))
		if errors.Is(err, ErrTimeout) && errors.Is(err, ErrDiskFull) && !errors.Is(err, ErrUnknown) {
			break
		}
		if i == 5 {
			t.Fatalf("a full disk: %v", err)
		}
	}
	f.setScript(func(*fakeNode, wire.Kind, wire.Block) action { return logFull })
	for i := 0; ; i++ {
		_, err := c.Do(context.Background(), []byte("refused"))
		if errors.Is(err, ErrTimeout) && errors.Is(err, ErrLogFull) && strings.Contains(err.Error(), "no quota") &&
			!errors.Is(err, ErrBusy) && !errors.Is(err, ErrUnknown) {
			break
		}
		if i == 5 {
			t.Fatalf("a full log: %v", err)
		}
	}
	f.setScript(nil)
	f.lead(0)
	for _, n := range f.nodes {
		n.stop()
	}
	eventually(t, "the client notices", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.link == nil
	})
	if _, err := c.Do(context.Background(), []byte("unsent")); !errors.Is(err, ErrTimeout) ||
		errors.Is(err, ErrUnknown) {
		t.Fatalf("no leader: %v", err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
	defer cancel()
	if _, err := c.Do(ctx, []byte("impatient")); !errors.Is(err, ErrUnknown) ||
		!errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("context ended: %v", err)
	}
	if _, err := c.Query(context.Background(), []byte("q"), wire.QueryLinearizable); !errors.Is(err, ErrTimeout) {
		t.Fatalf("query without a leader: %v", err)
	}
	for i, n := range f.nodes {
		n.start(n.addr)
		f.lead(wire.NodeID(i + 1))
	}
	mustDo(t, c, "goes on")
	if n := f.executions("unsent") + f.executions("refused"); n != 0 {
		t.Fatal("a command that certainly was not done was executed")
	}
}

// TestInvalidIsFinal checks that a block refused as invalid is not retried, and that its outcome is unknown if an
// earlier attempt may have been executed.
func TestInvalidIsFinal(t *testing.T) { synctest.Test(t, testInvalidIsFinal) }

func testInvalidIsFinal(t *testing.T) {
	f := newFakeCluster(t, 1)
	c := dial(t, testConfig(f))
	n := 0
	f.setScript(func(*fakeNode, wire.Kind, wire.Block) action {
		switch n++; n {
		case 1, 3:
			return invalid
		default:
			return cutBefore
		}
	})
	if _, err := c.Do(context.Background(), []byte("a")); !errors.Is(err, ErrInvalid) || errors.Is(err, ErrUnknown) {
		t.Fatalf("refused: %v", err)
	}
	if _, err := c.Do(context.Background(), []byte("b")); !errors.Is(err, ErrInvalid) || !errors.Is(err, ErrUnknown) {
		t.Fatalf("refused after a try without an answer: %v", err)
	}
}

// TestCloseSettlesEverything checks that Close calls every pending callback exactly once, with an accurate error, and
// closes the session. TestMain checks that Close leaks no goroutine.
func TestCloseSettlesEverything(t *testing.T) { synctest.Test(t, testCloseSettlesEverything) }

func testCloseSettlesEverything(t *testing.T) {
	f := newFakeCluster(t, 1)
	cfg := testConfig(f)
	cfg.AttemptTimeout, cfg.BlockCommands = 5*time.Second, 10
	c := dial(t, cfg)
	f.setScript(func(_ *fakeNode, _ wire.Kind, blk wire.Block) action {
		if blk.Count() == 0 {
			return serve
		}
		return executeOnly
	})
	x := newCollector()
	for i := range 200 {
		x.propose(t, c, name(i))
	}
	eventually(t, "something was executed", func() bool { return f.executions(name(0)) == 1 })
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	ok, failed, unknown := x.check(t, f)
	if ok != 0 || unknown == 0 || failed+unknown != 200 {
		t.Fatalf("%d done, %d failed, %d unknown", ok, failed, unknown)
	}
	if err := c.Go([]byte("x"), DoneFunc(func(*Result) {})); !errors.Is(err, ErrClosed) {
		t.Fatalf("Go after Close: %v", err)
	}
	if _, err := c.Query(context.Background(), nil, wire.QueryStale); !errors.Is(err, ErrClosed) {
		t.Fatalf("Query after Close: %v", err)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the session is closed in the cluster", func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		return len(f.sessions) == 0
	})
}

// TestWindowAndQueueAreBounded holds back the reply to one block and checks that the client accepts only Window plus
// QueueBlocks blocks. The fake checks that the session's window is not exceeded.
func TestWindowAndQueueAreBounded(t *testing.T) { synctest.Test(t, testWindowAndQueueAreBounded) }

func testWindowAndQueueAreBounded(t *testing.T) {
	f := newFakeCluster(t, 1)
	cfg := testConfig(f)
	cfg.AttemptTimeout, cfg.BlockCommands, cfg.Window, cfg.QueueBlocks = time.Minute, 1, 16, 8
	c := dial(t, cfg)
	first := true
	f.setScript(func(*fakeNode, wire.Kind, wire.Block) action {
		if first {
			first = false
			return hold
		}
		return serve
	})
	x := newCollector()
	rejected := 0
	for i := range 100 {
		x.wg.Add(1)
		b := c.NewBlock()
		b.Add([]byte(name(i)))
		err := c.Submit(b, BlockDoneFunc(func(r *BlockResult) {
			x.mu.Lock()
			defer x.mu.Unlock()
			x.errs[name(i)] = r.Err
			x.wg.Done()
		}))
		if errors.Is(err, ErrBusy) {
			b.Release()
			x.wg.Done()
			rejected++
		} else if err != nil {
			t.Fatal(err)
		}
	}
	if rejected != 100-16-8 {
		t.Errorf("%d blocks turned away, want all beyond window and queue", rejected)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
	defer cancel()
	for i := range 2 { // the first call starts a new block; the second finds the queue full
		if _, err := c.Do(ctx, []byte(name(1000+i))); !errors.Is(err, context.DeadlineExceeded) ||
			errors.Is(err, ErrUnknown) != (i == 0) {
			t.Errorf("Do %d with a full queue: %v", i, err)
		}
	}
	f.release(false)
	if ok, _, _ := x.check(t, f); ok != 24 {
		t.Fatalf("%d of 24 done", ok)
	}
	mustDo(t, c, "queue has space again")
}

// TestChaos injects random faults and leader changes, and then checks that every reported outcome agrees with what was
// executed.
func TestChaos(t *testing.T) {
	testutil.Slow(t)
	for seed := range uint64(6) {
		rng := rand.New(rand.NewPCG(seed, 99))
		f := newFakeCluster(t, 3)
		cfg := testConfig(f)
		cfg.Timeout, cfg.AttemptTimeout, cfg.BlockCommands, cfg.QueueBlocks = 2*time.Second, 20*time.Millisecond,
			20, 1000
		c := dial(t, cfg)
		calm := false
		actions := []action{serve, serve, serve, serve, busy, swallow, executeOnly, twice, cutBefore, cutAfter, unknown,
			notLeader, gone}
		f.setScript(func(_ *fakeNode, kind wire.Kind, blk wire.Block) action {
			if calm || rng.IntN(3) > 0 {
				return serve
			}
			if rng.IntN(20) == 0 {
				f.leader = wire.NodeID(rng.IntN(4))
			}
			return actions[rng.IntN(len(actions))]
		})
		stop := make(chan struct{})
		go func() { // elect a leader whenever there is none
			for {
				select {
				case <-stop:
					return
				case <-time.After(5 * time.Millisecond):
				}
				f.mu.Lock()
				if f.leader == 0 {
					f.leader = wire.NodeID(1 + rng.IntN(3))
				}
				f.mu.Unlock()
			}
		}()
		x := newCollector()
		for i := range 2000 {
			x.propose(t, c, name(i))
			if i%50 == 49 {
				time.Sleep(2 * time.Millisecond)
			}
		}
		time.Sleep(100 * time.Millisecond)
		f.mu.Lock()
		calm = true
		f.mu.Unlock()
		for _, n := range f.nodes { // a real node loses a request only together with its connection
			n.mu.Lock()
			for conn := range n.conns {
				_ = conn.Close()
			}
			n.mu.Unlock()
		}
		ok, failed, unknown := x.check(t, f)
		close(stop)
		if ok == 0 {
			t.Fatalf("seed %d: nothing was done", seed)
		}
		t.Logf("seed %d: %d done, %d failed, %d unknown, %d sessions", seed, ok, failed, unknown, f.opens)
		mustDo(t, c, "calm")
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
