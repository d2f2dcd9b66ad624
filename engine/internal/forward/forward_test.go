package forward

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// node is a Host and a Group without a cluster. Its tests run in virtual time.
type node struct {
	stopping chan struct{}
	leader   atomic.Uint32
	down     atomic.Bool // Send fails
	sent     []*wire.Buffer

	// script holds the outcome of each attempt to propose commands. Later attempts succeed.
	script   []wire.Status
	attempts [][]byte
	sessions wire.SessionID
	repeats  bool
	latency  time.Duration
	drift    time.Duration // added to the latency with each attempt
}

// group is the node as a Group.
type group struct{ *node }

func (g group) Reachable() error    { return nil }
func (g group) Leader() wire.NodeID { return g.node.Leader(1) }
func (g group) Spacing() int64      { return int64(time.Millisecond) }

// hangs is a script entry for an attempt that is never completed. Another node takes over a second later.
const hangs wire.Status = 255

func (n *node) Now() int64                      { return time.Now().UnixNano() }
func (n *node) Go(fn func()) bool               { go fn(); return true }
func (n *node) Stopping() <-chan struct{}       { return n.stopping }
func (n *node) Leader(wire.GroupID) wire.NodeID { return wire.NodeID(n.leader.Load()) }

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
	return !n.down.Load()
}

func (n group) Propose(block *wire.Buffer, done api.Completion) (wire.Status, bool) {
	blk, _, _ := wire.ParseBlock(block.Bytes())
	r := api.Result{Reply: wire.Reply{Empty: true, Count: uint32(blk.Count())}}
	if blk.Count() == 0 {
		n.sessions++
		r.Session = n.sessions
	} else if n.attempts = append(n.attempts, bytes.Clone(block.Bytes())); len(n.script) > 0 {
		r.Status, n.script = n.script[0], n.script[1:]
	}
	if r.Status == wire.StatusExpired {
		r.Slot = 1
	}
	if r.Status == hangs {
		time.AfterFunc(time.Second, func() { n.leader.Add(1) })
	} else {
		time.AfterFunc(n.latency+time.Duration(len(n.attempts))*n.drift, func() { done.Complete(&r) })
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
			n := &node{stopping: make(chan struct{}), script: c.script, repeats: name == "evicted between copies"}
			s := NewSession(group{n}, 1<<20, nil, nil)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := s.Do(ctx, []byte("x"))
			synctest.Wait()
			if !errors.Is(err, c.err) || len(n.attempts) != c.attempts || n.sessions != c.sessions || s.charged != 0 {
				t.Errorf("%s: %v after %d attempts in %d sessions, %d bytes charged", name, err, len(n.attempts),
					n.sessions, s.charged)
			}
			if same := bytes.Equal(n.attempts[0], n.attempts[len(n.attempts)-1]); same != (c.sessions == 1) {
				t.Errorf("%s: the first and the last attempt are equal: %v", name, same)
			}
		})
	}
}

type outcomes chan wire.Status

func (o outcomes) Complete(r *api.Result) { o <- r.Status }

// TestRelayCompletesOnce checks that a forwarded block ends exactly once, whatever happens to its reply, and that it
// is given up only on evidence. While it waits, the Relay may send only a few small probes.
func TestRelayCompletesOnce(t *testing.T) {
	const waits wire.Status = 255
	// reply answers the frame that was sent last. A slot of 0 makes it a refusal.
	reply := func(n *node, r *Relay, from wire.NodeID, slot wire.Slot) {
		synctest.Wait()
		leader := &node{}
		there := NewRelay(7, from, 0, leader)
		propose, err := there.Receive(n.sent[len(n.sent)-1])
		if err != nil {
			t.Fatal(err)
		}
		id, _, _, _ := wire.DecodePropose(propose.Bytes())
		f := wire.Get(wire.ReplySize)
		wire.AppendReply(f, 7, 1, from, &wire.Reply{Request: id, Slot: slot})
		there.Send(2, f)
		if _, err := r.Receive(leader.sent[0]); err != nil {
			t.Fatal(err)
		}
	}
	for name, c := range map[string]struct {
		then   func(*node, *Relay)
		status wire.Status
	}{
		"two replies":           {func(n *node, r *Relay) { reply(n, r, 1, 5); reply(n, r, 1, 5) }, wire.StatusOK},
		"reply of another node": {func(n *node, r *Relay) { reply(n, r, 3, 5) }, waits},
		"probe answered":        {func(n *node, r *Relay) { time.Sleep(time.Second); reply(n, r, 1, 5) }, wire.StatusUnknown},
		"probe refused":         {func(n *node, r *Relay) { time.Sleep(time.Second); reply(n, r, 1, 0) }, waits},
		"connection gone":       {func(n *node, _ *Relay) { n.down.Store(true) }, wire.StatusUnknown},
		"new leader":            {func(n *node, _ *Relay) { n.leader.Store(3) }, wire.StatusUnknown},
		"stop":                  {func(*node, *Relay) {}, waits},
	} {
		synctest.Test(t, func(t *testing.T) {
			n, done := &node{stopping: make(chan struct{})}, make(outcomes, 2)
			n.leader.Store(1)
			r := NewRelay(7, 2, 100, n)
			if s := r.Propose(1, 1, wire.AppendBlockHeader(nil, 0, 0, 0, 0, 0), 0, done); s != wire.StatusOK {
				t.Fatal(s)
			}
			c.then(n, r)
			time.Sleep(time.Minute)
			waited, want := len(done) == 0, c.status
			if want == waits {
				want = wire.StatusUnknown
			}
			close(n.stopping)
			synctest.Wait()
			if count := len(done); count != 1 || waited != (c.status == waits) || <-done != want || len(n.sent) > 40 {
				t.Errorf("%s: completed %d times, waited: %v, %d frames; want once, with %v", name, count, waited,
					len(n.sent), want)
			}
		})
	}
}

// TestSessionStaysWithinItsLimits has more callers than the group's session and the memory limit allow. A block beyond
// wire.SessionBlocksMax would be refused as invalid, and a caller that has given up must leave its space to others.
func TestSessionStaysWithinItsLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers, size = 400, blockBytes/2 + 1
		n, busy := &node{stopping: make(chan struct{}), latency: time.Millisecond}, new(aligned.Uint64)
		s, cmd := NewSession(group{n}, (callers+1)*size, nil, busy), make([]byte, size)
		if _, err := s.Do(t.Context(), cmd); err != nil { // a quick reply opens the window
			t.Fatal(err)
		}
		n.latency, n.attempts = time.Second, nil
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		var unknown atomic.Int32
		for range callers + 1 {
			go func() {
				if _, err := s.Do(ctx, cmd); errors.Is(err, api.ErrUnknown) {
					unknown.Add(1)
				}
			}()
		}
		<-ctx.Done()
		synctest.Wait()
		if len(n.attempts) != wire.SessionBlocksMax || unknown.Load() != wire.SessionBlocksMax || busy.Load() != 1 {
			t.Errorf("%d blocks in flight, %d unknown outcomes, %d refusals", len(n.attempts), unknown.Load(), busy.Load())
		}
		if _, err := s.Do(t.Context(), cmd); err != nil || s.charged != 0 || len(n.attempts) != wire.SessionBlocksMax+1 {
			t.Errorf("afterwards: %v, %d bytes charged, %d blocks", err, s.charged, len(n.attempts))
		}
	})
}

// TestReturningCallersShareABlock counts the blocks of callers that call again at once. If a block did not wait for
// them, they would take turns in two blocks. They stop at different times, which must not hold up the others.
func TestReturningCallersShareABlock(t *testing.T) {
	// With a constant latency, the gap between two blocks would end just as a reply arrives. If it always ends first, only
	// the leader can join the blocks; see the engine's TestPacingGrid.
	const drift = -time.Nanosecond
	synctest.Test(t, func(t *testing.T) {
		const callers, calls = 8, 100
		n := &node{stopping: make(chan struct{}), latency: time.Millisecond, drift: drift}
		s := NewSession(group{n}, 1<<20, nil, nil)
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

// A caller that has given up on a command, and then overwrites its effect, must not be overwritten in turn.
// The later command must not wait for the abandoned one. If it overtakes their block, the caller that still
// waits must get its command executed in another, without the abandoned one.
func TestAbandonedCommandIsFenced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &node{stopping: make(chan struct{}), script: []wire.Status{hangs, wire.StatusOK, wire.StatusExpired},
			latency: time.Millisecond}
		s := NewSession(group{n}, 1<<20, nil, new(aligned.Uint64))
		patient := make(chan error, 1)
		go func() {
			_, err := s.Do(t.Context(), []byte("patient"))
			patient <- err
		}()
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if _, err := s.Do(ctx, []byte("older")); !errors.Is(err, api.ErrUnknown) {
			t.Fatal(err)
		}
		began := time.Now()
		if _, err := s.Do(t.Context(), []byte("newer")); err != nil || time.Since(began) != n.latency {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
		if err := <-patient; err != nil || len(n.attempts) != 4 {
			t.Fatalf("%v, after the blocks %q", err, n.attempts)
		}
		newer, _, _ := wire.ParseBlock(n.attempts[1])
		again := wire.AppendCommand(wire.AppendBlockHeader(nil, 1, 4, 4, 1, 8), []byte("patient"))
		if newer.Acked() != 1 || newer.Fence() != 2 || !bytes.Equal(n.attempts[3], again) {
			t.Errorf("the blocks were %q", n.attempts)
		}
	})
}
