package forward

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/linger"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// Group is the interface that a Session needs from its group. Only Wait may block.
type Group interface {
	Runner

	// Reachable returns nil if a leader is known and can be sent blocks, and ErrNoLeader if that may soon be so. Any
	// other error is final. Once the node is stopping, it is ErrClosed.
	Reachable() error
	// Propose passes a copy of an encoded block to the leader. If it returns StatusOK, it completes done later. wait is
	// as in Relay.Propose. repeats means that the network may deliver the block twice. A refusal then proves nothing,
	// because the other copy may be executed.
	Propose(block []byte, wait time.Duration, done api.Completion) (_ wire.Status, repeats bool)
}

// ErrNoLeader is the cause reported when a context ends during an election.
var ErrNoLeader = errors.New("no leader is known")

// backoff is the pause before a request is tried again. The zero value is ready to use.
type backoff struct{ pause time.Duration }

// next returns the next pause. Each is twice as long as the last, up to a limit that is short compared to an election.
func (b *backoff) next() time.Duration {
	b.pause = min(max(2*b.pause, time.Millisecond), 20*time.Millisecond)
	return b.pause
}

const (
	blockBytes    = 64 << 10
	blockCommands = 4096

	// The wait for a block's reply doubles from waitMin to waitMax, in case the leader is only slow.
	waitMin = 500 * time.Millisecond
	waitMax = 8 * time.Second
)

// Session executes commands exactly once. It holds one of the group's client sessions, and resends each block unchanged
// until a leader answers. One block is in flight at a time, and the commands that arrive meanwhile share the next one.
// It is safe for concurrent use.
type Session struct {
	group    Group
	requests *request.Tracker // bounds the memory of the waiting commands

	mu      sync.Mutex
	queue   []*call
	running bool           // the goroutine that runs run is active
	cause   error          // why the commands are waiting, or nil
	linger  linger.Tracker // all callers count as one client
	arrived chan struct{}  // capacity 1; signals that the last awaited caller has returned

	// The remaining fields belong to that goroutine.
	id      wire.SessionID // 0 if no session is open
	next    wire.Seq
	wait    time.Duration // for the reply to the next attempt
	portion batching.Portion
	sent    []*call
	block   []byte
	maybe   bool // an earlier attempt, or a copy of one, may have executed the block
	reply   *reply
}

// call is a command whose caller is waiting. Its fields are guarded by Session.mu until done is closed.
type call struct {
	cmd       []byte
	abandoned bool // the caller has returned, so cmd must not be read
	done      chan struct{}
	result    []byte
	err       error
}

// reply receives the outcome of one attempt.
type reply struct {
	api.Result
	done chan struct{} // capacity 1
}

func newReply() *reply { return &reply{done: make(chan struct{}, 1)} }

// Complete implements request.Completion.
func (p *reply) Complete(r *api.Result) {
	p.Result = *r
	p.Results = bytes.Clone(r.Results)
	p.done <- struct{}{}
}

// InProcess implements request.InProcess.
func (p *reply) InProcess() {}

// NewSession returns a Session. It opens a client session when it has its first command.
func NewSession(g Group, t *request.Tracker) *Session {
	return &Session{group: g, requests: t, wait: waitMin, portion: batching.NewPortion(wire.SessionReplyBytesMax / 4),
		reply: newReply(), arrived: make(chan struct{}, 1)}
}

// Do implements engine.Group.Do.
func (s *Session) Do(ctx context.Context, cmd []byte) ([]byte, error) {
	if len(cmd) > wire.CommandBytesMax {
		return nil, fmt.Errorf("%w: command of %d bytes, limit %d", api.ErrTooLarge, len(cmd), wire.CommandBytesMax)
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	cost := int64(len(cmd)) + request.CommandCost
	if !s.requests.Admit(cost) {
		return nil, api.ErrBusy
	}
	defer s.requests.Release(cost)
	c := &call{cmd: cmd, done: make(chan struct{})}
	s.mu.Lock()
	if !s.running && !s.group.Go(s.run) {
		s.mu.Unlock()
		return nil, api.ErrClosed
	}
	s.running, s.queue = true, append(s.queue, c)
	now := s.group.Now()
	last := s.linger.Awaited(now) == 1
	if s.linger.Arrived(0, now); last && len(s.arrived) == 0 {
		s.arrived <- struct{}{}
	}
	s.mu.Unlock()
	if s.group.Wait(0, c.done, ctx.Done()) == c.done {
		return c.result, c.err
	}
	return s.abandon(c, ctx.Err())
}

// abandon returns the outcome of a call whose context has ended with err.
func (s *Session) abandon(c *call, err error) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-c.done:
		return c.result, c.err
	default:
	}
	c.abandoned = true
	if s.cause != nil {
		err = fmt.Errorf("%w: %v", err, s.cause) // not wrapped: most causes would imply that nothing was executed
	}
	if i := slices.Index(s.queue, c); i >= 0 {
		s.queue = slices.Delete(s.queue, i, i+1)
		return nil, err
	}
	return nil, fmt.Errorf("%w: %w", api.ErrUnknown, err)
}

// run executes the queued commands, and returns when there are none.
func (s *Session) run() {
	for pause := (backoff{}); s.more(); {
		// Commands stay in the queue until there is a leader and a session, so that their callers can withdraw them.
		err := s.group.Reachable()
		if err == nil && s.id == 0 {
			err = s.open()
		}
		if err == nil {
			pause = backoff{}
			s.awaitCallers()
			s.execute()
		} else if err = s.retry(err, &pause); err != nil {
			s.failQueued(err)
		}
	}
}

// awaitCallers lets the callers of the last block join the next one.
func (s *Session) awaitCallers() {
	for {
		s.mu.Lock()
		now := s.group.Now()
		awaited, limit := s.linger.Awaited(now), time.Duration(s.linger.Deadline()-now)
		s.mu.Unlock()
		if awaited == 0 || s.group.Wait(limit, s.arrived, s.group.Stopping()) != s.arrived {
			return
		}
	}
}

// more reports whether commands are queued. If not, the caller must return.
func (s *Session) more() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running = len(s.queue) > 0
	return s.running
}

func (s *Session) note(cause error) {
	s.mu.Lock()
	s.cause = cause
	s.mu.Unlock()
}

// retry pauses after an attempt that has failed with cause. It returns nil if another attempt may succeed, and
// otherwise the error for the callers.
func (s *Session) retry(cause error, pause *backoff) error {
	if errors.Is(cause, api.ErrInvalid) || errors.Is(cause, api.ErrTooLarge) {
		return cause
	}
	if err := s.group.Reachable(); err != nil && err != ErrNoLeader {
		return err
	}
	s.note(cause)
	if s.group.Wait(pause.next(), s.group.Stopping(), nil) != nil {
		return api.ErrClosed
	}
	return nil
}

func (s *Session) failQueued(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.queue {
		c.err = err
		close(c.done)
	}
	s.queue = nil
}

// attempt sends a block once and waits for the outcome. It leaves a reply from the leader in s.reply.
func (s *Session) attempt(block []byte) error {
	status, repeats := s.group.Propose(block, s.wait, s.reply)
	if status != wire.StatusOK {
		return request.StatusError(status, 0, "")
	}
	s.maybe = s.maybe || repeats && !plant.Is(plant.ForwardedRefusalTrusted)
	// This node's own attempts need the timeout too: if its state machine hangs, another node takes over.
	limit := s.wait
	s.wait = min(2*s.wait, waitMax)
	if s.group.Wait(limit, s.reply.done, s.group.Stopping()) == s.reply.done {
		if s.reply.Status != wire.StatusUnknown {
			s.wait = waitMin
		}
		return s.reply.Err()
	}
	s.reply = newReply() // the old one may still be completed
	return api.ErrUnknown
}

// open opens a session. If the reply is lost, that session stays unused until the group evicts it.
func (s *Session) open() error {
	err := s.attempt(wire.AppendBlockHeader(nil, 0, 0, 0, 0, 0))
	if err == nil {
		s.id, s.next = s.reply.Session, 1
	}
	return err
}

// take moves commands from the queue to s.sent, and encodes them in s.block.
func (s *Session) take() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.linger.Sent(s.group.Now())
	s.block, s.cause = wire.AppendBlockHeader(s.block[:0], 0, 0, 0, 0, 0), nil
	n := 0
	for most := min(len(s.queue), s.portion.Commands(), blockCommands); n < most; n++ {
		cmd := s.queue[n].cmd
		if n > 0 && len(s.block)+len(cmd) > blockBytes {
			break
		}
		s.block = wire.AppendCommand(s.block, cmd)
	}
	s.sent = append(s.sent[:0], s.queue[:n]...)
	s.queue = slices.Delete(s.queue, 0, n)
	wire.PutBlockHeader(s.block, s.id, s.next, s.next, n, len(s.block)-wire.BlockHeaderSize)
	s.next += wire.Seq(n)
}

// awaited reports whether a caller still waits for the block in flight.
func (s *Session) awaited() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.sent, func(c *call) bool { return !c.abandoned })
}

// execute sends the next block until its outcome is known, or until no caller waits for it.
func (s *Session) execute() {
	s.take()
	defer func() {
		clear(s.sent)
		if cap(s.block) > 2*blockBytes {
			s.block = nil
		}
	}()
	s.maybe = false
	for pause := (backoff{}); s.awaited(); {
		sent := s.group.Now()
		err := s.attempt(s.block)
		switch {
		case err == nil || errors.Is(err, api.ErrResultLost):
			s.mu.Lock()
			now := s.group.Now()
			s.linger.Replied(0, len(s.sent), now, now-sent)
			s.mu.Unlock()
			s.deliver(err)
			return
		case errors.Is(err, api.ErrSessionGone):
			s.id = 0
			if !s.maybe {
				s.requeue()
				return
			}
		default:
			s.maybe = s.maybe || errors.Is(err, api.ErrUnknown)
			if err = s.retry(err, &pause); err == nil {
				continue
			}
		}
		if s.maybe {
			err = fmt.Errorf("%w: %v", api.ErrUnknown, err)
		}
		s.finish(func(c *call) { c.err = err })
		return
	}
}

// deliver passes the results in s.reply to the callers. err is nil, or ErrResultLost if some may be missing.
func (s *Session) deliver(err error) {
	size := len(s.reply.Results)
	if err != nil {
		size = 2 * wire.SessionReplyBytesMax
	}
	s.portion.Learn(len(s.sent), size)
	results := s.reply.Iter()
	s.finish(func(c *call) {
		result, _ := results.Next()
		if c.result = append([]byte(nil), result...); result == nil {
			c.err = api.ErrResultLost
		}
	})
	s.reply.Results = nil
}

// finish calls set for each call of the block in flight, in order, and wakes the callers.
func (s *Session) finish(set func(*call)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.sent {
		set(c)
		close(c.done)
	}
}

// requeue puts the commands of a block that was not executed back at the head of the queue.
func (s *Session) requeue() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queue = slices.Insert(s.queue, 0, slices.DeleteFunc(s.sent, func(c *call) bool { return c.abandoned })...)
}
