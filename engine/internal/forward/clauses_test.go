package forward

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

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

// TestNewBlockWaits checks that no block is made beside those of an evicted session, whose sequence numbers it would
// acknowledge, or beside an abandoned command, which it could overtake.
func TestNewBlockWaits(t *testing.T) {
	for _, c := range []struct {
		id              wire.SessionID
		draining, waits bool
	}{{1, false, false}, {0, false, true}, {1, true, true}} {
		s := NewSession(group{&node{}}, 1<<20, nil)
		s.id, s.draining, s.learned, s.blocks, s.queue = c.id, c.draining, true, []*block{{}}, []*call{{}}
		if waits := s.holdBack(int64(time.Hour)) > 0; waits != c.waits {
			t.Errorf("%+v: waits: %v", c, waits)
		}
		if s.take(0); c.draining && len(s.blocks) > 1 { // a caller may give up between the two calls
			t.Error("a block is made beside an abandoned command")
		}
	}
	s := NewSession(group{&node{}}, 1<<20, nil)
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
		if _, err := NewSession(group{n}, 1<<20, nil).Do(ctx, make([]byte, blockBytes)); err != nil {
			t.Error(err)
		}
		synctest.Wait()
	})
}
