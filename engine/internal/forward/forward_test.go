package forward

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/wire"
)

// node is a Host and a Group without a cluster. Its tests run in virtual time.
type node struct {
	stopping chan struct{}
	leader   atomic.Uint32
	sent     []*wire.Buffer

	// script holds the outcome of each attempt to propose commands. Later attempts succeed.
	script   []wire.Status
	attempts [][]byte
	sessions wire.SessionID
	repeats  bool
}

// hangs is a script entry for an attempt that is never completed.
const hangs wire.Status = 255

func (n *node) Now() int64                      { return time.Now().UnixNano() }
func (n *node) Go(fn func()) bool               { go fn(); return true }
func (n *node) Stopping() <-chan struct{}       { return n.stopping }
func (n *node) Leader(wire.GroupID) wire.NodeID { return wire.NodeID(n.leader.Load()) }
func (n *node) Reachable() error                { return nil }

func (n *node) Wait(limit time.Duration, a, b <-chan struct{}) <-chan struct{} {
	select {
	case <-a:
		return a
	case <-b:
		return b
	case <-time.After(cmp.Or(limit, time.Hour)):
		return nil
	}
}

func (n *node) Send(_ wire.NodeID, f *wire.Buffer) bool {
	n.sent = append(n.sent, f)
	return true
}

func (n *node) Propose(block []byte, _ time.Duration, done api.Completion) (wire.Status, bool) {
	blk, _, _ := wire.ParseBlock(block)
	r := api.Result{Reply: wire.Reply{Empty: true, Count: uint32(blk.Count())}}
	if blk.Count() == 0 {
		n.sessions++
		r.Session = n.sessions
	} else if n.attempts = append(n.attempts, bytes.Clone(block)); len(n.script) > 0 {
		r.Status, n.script = n.script[0], n.script[1:]
	}
	if r.Status != hangs {
		done.Complete(&r)
	}
	return wire.StatusOK, n.repeats
}

// TestSessionRetries checks what a Session does after each kind of failure. It must resend a block unchanged, and may
// move a command to a new session only if no attempt can have executed it.
func TestSessionRetries(t *testing.T) {
	const gone, unknown = wire.StatusSessionGone, wire.StatusUnknown
	for name, c := range map[string]struct {
		script   []wire.Status
		attempts int
		sessions wire.SessionID
		err      error
	}{
		"election":               {[]wire.Status{unknown, wire.StatusNotLeader, wire.StatusBusy}, 4, 1, nil},
		"state machine hangs":    {[]wire.Status{hangs, hangs}, 3, 1, nil},
		"evicted while idle":     {[]wire.Status{wire.StatusBusy, gone}, 3, 2, nil},
		"evicted while in doubt": {[]wire.Status{unknown, gone}, 2, 1, api.ErrUnknown},
		"evicted between copies": {[]wire.Status{gone}, 1, 1, api.ErrUnknown},
		"invalid":                {[]wire.Status{wire.StatusInvalid}, 1, 1, api.ErrInvalid},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := &node{script: c.script, repeats: name == "evicted between copies"}
			requests := request.NewTracker(nil, 1<<20)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := NewSession(n, requests).Do(ctx, []byte("x"))
			synctest.Wait()
			if !errors.Is(err, c.err) || len(n.attempts) != c.attempts || n.sessions != c.sessions || requests.Bytes() != 0 {
				t.Errorf("%s: %v after %d attempts in %d sessions, %d bytes charged", name, err, len(n.attempts),
					n.sessions, requests.Bytes())
			}
			if same := bytes.Equal(n.attempts[0], n.attempts[len(n.attempts)-1]); same != (c.sessions == 1) {
				t.Errorf("%s: the first and the last attempt are equal: %v", name, same)
			}
		})
	}
}

type outcomes chan wire.Status

func (o outcomes) Complete(r *api.Result) { o <- r.Status }

// TestRelayCompletesOnce checks that a forwarded block ends exactly once, whatever happens to its reply.
func TestRelayCompletesOnce(t *testing.T) {
	const wait = time.Second
	reply := func(n *node, r *Relay, from wire.NodeID) {
		leader := &node{}
		there := NewRelay(7, from, 0, leader)
		propose, err := there.Receive(n.sent[0])
		if err != nil {
			t.Fatal(err)
		}
		id, _, _, _ := wire.DecodePropose(propose.Bytes())
		f := wire.Get(wire.ReplySize)
		wire.AppendReply(f, 7, 1, from, &wire.Reply{Request: id})
		there.Send(2, f)
		if _, err := r.Receive(leader.sent[0]); err != nil {
			t.Fatal(err)
		}
	}
	for name, c := range map[string]struct {
		then   func(*node, *Relay)
		status wire.Status
		early  bool
	}{
		"two replies":           {func(n *node, r *Relay) { reply(n, r, 1); reply(n, r, 1) }, wire.StatusOK, true},
		"reply of another node": {func(n *node, r *Relay) { reply(n, r, 3) }, wire.StatusUnknown, false},
		"new leader":            {func(n *node, _ *Relay) { n.leader.Store(3) }, wire.StatusUnknown, true},
		"stop":                  {func(n *node, _ *Relay) { close(n.stopping) }, wire.StatusUnknown, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			n, done := &node{stopping: make(chan struct{})}, make(outcomes, 2)
			n.leader.Store(1)
			r := NewRelay(7, 2, 100, n)
			if s := r.Propose(1, 1, wire.AppendBlockHeader(nil, 0, 0, 0, 0, 0), 0, wait, done); s != wire.StatusOK {
				t.Fatal(s)
			}
			c.then(n, r)
			time.Sleep(wait / 2)
			early := len(done) == 1
			time.Sleep(wait)
			if count := len(done); count != 1 || early != c.early || <-done != c.status {
				t.Errorf("%s: completed %d times, early: %v; want once, with %v", name, count, early, c.status)
			}
		})
	}
}

// slowNode takes a millisecond to commit a block.
type slowNode struct{ *node }

func (n slowNode) Propose(block []byte, wait time.Duration, done api.Completion) (wire.Status, bool) {
	time.Sleep(time.Millisecond)
	return n.node.Propose(block, wait, done)
}

// TestReturningCallersShareABlock counts the blocks of callers that call again at once. If a block did not wait for
// them, they would take turns in two blocks. They stop at different times, which must not hold up the others.
func TestReturningCallersShareABlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers, calls = 8, 100
		n := slowNode{&node{}}
		s := NewSession(n, request.NewTracker(nil, 1<<20))
		var all sync.WaitGroup
		for i := range callers {
			all.Go(func() {
				for range calls + i {
					time.Sleep(time.Duration(i+1) * 20 * time.Microsecond)
					if _, err := s.Do(t.Context(), []byte("x")); err != nil {
						t.Error(err)
					}
				}
			})
		}
		all.Wait()
		if len(n.attempts) > calls+2*callers {
			t.Errorf("%d callers made %d calls each in %d blocks", callers, calls, len(n.attempts))
		}
	})
}
