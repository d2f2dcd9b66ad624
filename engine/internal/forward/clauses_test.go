package forward

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/wire"
)

// slowSender is a node whose leader changes during a Send, which then fails.
type slowSender struct{ *node }

func (n slowSender) Send(_ wire.NodeID, f *wire.Buffer) bool {
	f.Release()
	n.leader.Add(1)
	time.Sleep(time.Second)
	return false
}

// TestBlockHasOneOutcome checks that a block that was given up during its Send is not refused as well. Its client would
// get two answers.
func TestBlockHasOneOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, done := &node{stopping: make(chan struct{})}, make(outcomes, 2)
		n.leader.Store(1)
		if s := NewRelay(7, 2, 100, slowSender{n}).Propose(1, 1, probe, 0, done); s != wire.StatusOK || len(done) != 1 {
			t.Errorf("status %v, completed %d times", s, len(done))
		}
	})
}

// TestReplyToAnEarlierRun checks that a reply with an ID that this run has not used proves nothing. The Relay would give
// up every later block as overtaken.
func TestReplyToAnEarlierRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, done := &node{stopping: make(chan struct{})}, make(outcomes, 2)
		defer close(n.stopping)
		n.leader.Store(1)
		r := NewRelay(7, 2, 100, n)
		r.Propose(1, 1, probe, 0, done)
		r.take(1000, route{1, 1}, true)
		if time.Sleep(time.Second); len(done) != 0 {
			t.Errorf("the block has ended with %v", <-done)
		}
	})
}

// TestNewBlockWaits checks that no block is made beside the blocks of an evicted session, whose sequence numbers it would
// acknowledge.
func TestNewBlockWaits(t *testing.T) {
	for _, c := range []struct {
		id    wire.SessionID
		fence wire.Seq
		waits bool
	}{{1, 0, false}, {0, 0, true}, {1, 1, false}} {
		s := NewSession(group{&node{}}, 1<<20, nil, nil)
		s.id, s.fence, s.learned, s.blocks, s.queue = c.id, c.fence, true, []*block{{}}, []*call{{}}
		if waits := s.holdBack(int64(time.Hour)) > 0; waits != c.waits {
			t.Errorf("%+v: waits: %v", c, waits)
		}
	}
	s := NewSession(group{&node{}}, 1<<20, nil, nil)
	s.id = 1
	if s.take(0); len(s.blocks) > 0 {
		t.Error("a block is made without commands, which closes the session")
	}
}

// TestLargeCommandGetsABlock checks that a command beyond blockBytes is sent. A block without it would close the session.
func TestLargeCommandGetsABlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &node{stopping: make(chan struct{}), latency: time.Millisecond}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := NewSession(group{n}, 1<<20, nil, nil).Do(ctx, make([]byte, blockBytes)); err != nil {
			t.Error(err)
		}
		synctest.Wait()
	})
}

// TestFinalOutcomeEndsABlock checks that a block is not resent if that cannot change its outcome. Its callers would wait
// until they give up.
func TestFinalOutcomeEndsABlock(t *testing.T) {
	for _, err := range []error{api.ErrResultLost, api.ErrTooLarge} {
		s, c := NewSession(group{&node{}}, 1<<20, nil, nil), &call{done: make(chan struct{})}
		b := &block{frame: wire.GetCopy(probe), calls: []*call{c}, attempt: &attempt{sent: s.group.Now()}}
		if s.settle(b, err); b.waits() || !errors.Is(c.err, err) {
			t.Errorf("after %v: resent: %v, the caller gets %v", err, b.waits(), c.err)
		}
	}
}

// TestResultsInFlightFitTheCache checks that a block waits if its results could push earlier ones out of the session's
// cache. A retry would find its results lost.
func TestResultsInFlightFitTheCache(t *testing.T) {
	const large = wire.SessionReplyBytesMax / 4
	for _, c := range []struct {
		learned        bool
		size, portions int // of one result, and in flight
		waits          bool
	}{
		{false, 0, 0, false},
		{false, 0, 1, true},
		{true, 0, 3, false},
		{true, 0, 4, true},
		{true, large, 2, false},
		{true, large, 3, true},
	} {
		s := NewSession(group{&node{}}, 1<<20, nil, nil)
		s.portion.Learn(1, c.size)
		s.id, s.learned, s.blocks, s.queue = 1, c.learned, []*block{{}}, []*call{{}}
		s.commands = c.portions * s.portion.Commands()
		if waits := s.holdBack(int64(time.Hour)) > 0; waits != c.waits {
			t.Errorf("%+v: waits: %v", c, waits)
		}
	}
}

// TestUnwantedBlockIsNotResent checks that a queued command keeps alive only the block that opens its session. An
// abandoned command would otherwise be executed long after its caller has left.
func TestUnwantedBlockIsNotResent(t *testing.T) {
	for name, c := range map[string]struct {
		calls, queue []*call
		awaited      bool
	}{
		"opens a session":       {nil, []*call{{}}, true},
		"opens a needless one":  {nil, nil, false},
		"its callers have left": {[]*call{{abandoned: true}}, []*call{{}}, false},
	} {
		s := &Session{queue: c.queue}
		if s.awaited(&block{calls: c.calls}) != c.awaited {
			t.Errorf("%s: awaited: %v", name, !c.awaited)
		}
	}
}
