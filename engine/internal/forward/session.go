package forward

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/pacing"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// Group is the interface that a Session needs from its group. Only Wait may block.
type Group interface {
	Runner

	// Reachable returns nil if a leader is known and can be sent blocks, and ErrNoLeader if that may soon be so. Any
	// other error is final. Once the node is stopping, it is ErrClosed.
	Reachable() error
	// Leader returns the leader, or 0.
	Leader() wire.NodeID
	// Spacing returns the shortest time between two batches on this node, in nanoseconds.
	Spacing() int64
	// Propose passes an encoded block to the leader. The caller keeps its reference, and must not change the block. If
	// Propose returns StatusOK, it completes done later, unless the local state machine hangs. repeats means that the
	// network may deliver the block twice. A refusal then proves nothing, because the other copy may be executed.
	Propose(block *wire.Buffer, done api.Completion) (_ wire.Status, repeats bool)
}

// ErrNoLeader is the cause reported when a context ends during an election.
var ErrNoLeader = errors.New("no leader is known")

const (
	blockBytes    = 256 << 10 // a larger command has a block to itself
	blockCommands = 4096

	// The window limits the bytes in flight. It is what the replies show to take latencyMax, because a command can be
	// withdrawn while it is queued here, but not from the queue of a slow link.
	windowMin, windowMax = 2 * blockBytes, 48 << 20
	latencyMax           = int64(2 * time.Second)

	// The pause after a failure doubles up to a limit that is short compared to an election.
	pauseMin, pauseMax = int64(time.Millisecond), int64(20 * time.Millisecond)
)

// Session executes commands exactly once. It holds one of the group's client sessions, and keeps many blocks in flight.
// It resends a block, unchanged, only if it was refused or lost, or if the leader has changed. It is safe for concurrent
// use.
type Session struct {
	group  Group
	limit  int64          // for charged
	memory budget.Account // the frames of the blocks
	busy   *aligned.Uint64
	wake   chan struct{} // capacity 1; signals that run may have work

	mu      sync.Mutex
	queue   []*call
	queued  int   // bytes of the commands in queue
	charged int64 // cost of all calls in progress
	running bool  // the goroutine that runs run is active
	// fence is above the first sequence number of every block with a command whose caller has got ErrUnknown. New blocks
	// carry it, or that command could be executed after the caller's next one.
	fence   wire.Seq
	cause   error         // why the commands are waiting, or nil
	linger  pacing.Linger // all callers count as one client
	portion batching.Portion

	// The remaining fields belong to that goroutine. Times are in nanoseconds.
	id   wire.SessionID // 0 if no session is open
	next wire.Seq

	// blocks starts with the oldest block that has not ended. The group caches the replies of all of them.
	// Invariant: they belong to one session, and there are at most wire.SessionBlocksMax.
	blocks   []*block
	commands int // in blocks

	inflight, window int // bytes of the attempts that have no outcome yet, and their limit
	attempts         int // number of those attempts
	lastBlock        int64
	latency          int64 // of the last reply
	pause, resume    int64 // after a failure, nothing is sent before resume

	sampled, sampledBytes int  // the commands, and the size of their results, that portion has yet to learn from
	learned               bool // portion has an estimate
}

// block is a block of commands. One without calls opens the session.
type block struct {
	frame   *wire.Buffer // nil once the block has ended
	first   wire.Seq
	calls   []*call
	maybe   bool     // an earlier attempt, or a copy of one, may have executed the block
	attempt *attempt // nil if the block is not in flight
}

// call is a command whose caller is waiting. Its fields are guarded by Session.mu until done is closed.
type call struct {
	cmd       []byte
	block     wire.Seq // the first sequence number of its block, once it has left the queue
	abandoned bool     // the caller has returned, so cmd must not be read
	done      chan struct{}
	result    []byte
	err       error
}

func (c *call) cost() int64 { return int64(len(c.cmd)) + request.CommandCost }

// attempt is one transmission of a block.
type attempt struct {
	wake   chan<- struct{}
	leader wire.NodeID
	sent   int64
	ahead  int // bytes in flight when it was sent, including its own

	result api.Result
	done   atomic.Bool // result is set
}

// Complete implements request.Completion.
func (a *attempt) Complete(r *api.Result) {
	a.result = *r
	a.result.Results = bytes.Clone(r.Results)
	a.done.Store(true)
	await.Offer(a.wake, struct{}{})
}

// InProcess implements request.InProcess.
func (a *attempt) InProcess() {}

// NewSession returns a Session. It opens a client session when it has its first command. It refuses a call, and counts
// it in busy, if the commands in progress would exceed limit bytes. They are not charged to the group's request.Tracker,
// where they could leave no space for their own blocks. Those blocks are copies, and wait for room in pool.
func NewSession(g Group, limit int64, part *budget.Part, busy *aligned.Uint64) *Session {
	return &Session{group: g, limit: limit, busy: busy, wake: make(chan struct{}, 1), window: windowMin,
		portion: batching.NewPortion(wire.SessionReplyBytesMax / 4), memory: budget.Account{Part: part}}
}

// Do implements engine.Group.Do.
func (s *Session) Do(ctx context.Context, cmd []byte) ([]byte, error) {
	if len(cmd) > wire.CommandBytesMax {
		return nil, fmt.Errorf("%w: command of %d bytes, limit %d", api.ErrTooLarge, len(cmd), wire.CommandBytesMax)
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	c := &call{cmd: cmd, done: make(chan struct{})}
	s.mu.Lock()
	if s.charged+c.cost() > s.limit {
		s.mu.Unlock()
		s.busy.Inc()
		return nil, api.ErrBusy
	}
	if !s.running && !s.group.Go(s.run) {
		s.mu.Unlock()
		return nil, api.ErrClosed
	}
	now := s.group.Now()
	wasFull, last := s.full(), s.linger.Awaited(now) == 1
	s.running, s.queue, s.queued, s.charged = true, append(s.queue, c), s.queued+len(cmd), s.charged+c.cost()
	s.linger.Arrived(0, now)
	wake := last || len(s.queue) == 1 || s.full() != wasFull
	s.mu.Unlock()
	if wake {
		await.Offer(s.wake, struct{}{})
	}
	if s.group.Wait(0, c.done, ctx.Done()) == c.done {
		return c.result, c.err
	}
	return s.abandon(c, ctx.Err())
}

// full reports whether the queued commands fill a block. mu must be held.
func (s *Session) full() bool {
	return s.queued >= blockBytes || len(s.queue) >= min(s.portion.Commands(), blockCommands)
}

// abandon returns the outcome of a call whose context has ended with err.
func (s *Session) abandon(c *call, err error) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if await.Closed(c.done) {
		return c.result, c.err
	}
	c.abandoned, s.charged = true, s.charged-c.cost()
	if s.cause != nil {
		err = fmt.Errorf("%w: %v", err, s.cause) // not wrapped: most causes would imply that nothing was executed
	}
	if i := slices.Index(s.queue, c); i >= 0 {
		s.queue, s.queued = slices.Delete(s.queue, i, i+1), s.queued-len(c.cmd)
		return nil, err
	}
	s.fence = max(s.fence, c.block+1)
	return nil, fmt.Errorf("%w: %w", api.ErrUnknown, err)
}

// run executes the queued commands, and returns when all have ended.
func (s *Session) run() {
	for stopping := false; ; {
		s.collect(stopping)
		wait := s.send(stopping)
		if stopping {
			s.failQueued(api.ErrClosed)
		}
		s.mu.Lock()
		more := len(s.queue)+len(s.blocks) > 0
		s.running = more
		s.mu.Unlock()
		if !more {
			return
		}
		stopping = s.group.Wait(time.Duration(wait), s.wake, s.group.Stopping()) == s.group.Stopping()
	}
}

// collect handles the attempts that have an outcome.
func (s *Session) collect(stopping bool) {
	leader := s.group.Leader()
	for _, b := range s.blocks {
		switch a := b.attempt; {
		case a == nil:
		case a.done.Load():
			s.settle(b, a.result.Err())
		case stopping || a.leader != leader: // if this node's state machine hangs, another node takes over
			s.settle(b, api.ErrUnknown)
		}
	}
}

// settle ends the attempt of b with the outcome err.
func (s *Session) settle(b *block, err error) {
	a := b.attempt
	b.attempt, s.attempts, s.inflight = nil, s.attempts-1, s.inflight-b.frame.Len()
	switch {
	case err == nil || errors.Is(err, api.ErrResultLost):
		s.deliver(b, a)
	case errors.Is(err, api.ErrExpired) && a.result.Slot != 0: // a fence has reached the log before any copy of b
		s.requeue(b)
	case errors.Is(err, api.ErrSessionGone) && !b.maybe:
		s.id = 0
		s.requeue(b)
	case errors.Is(err, api.ErrSessionGone):
		s.id = 0
		s.fail(b, err)
	case errors.Is(err, api.ErrInvalid), errors.Is(err, api.ErrTooLarge), errors.Is(err, api.ErrDiverged):
		if s.fail(b, err); len(b.calls) == 0 {
			s.failQueued(err)
		}
	case errors.Is(err, api.ErrUnknown):
		b.maybe = true
		s.backOff(err)
	default: // refused, so sending as much again would only load the link
		s.window = max(min(s.window, a.ahead/2), windowMin)
		s.backOff(err)
	}
}

// backOff starts a pause after a failure, unless one has already begun.
func (s *Session) backOff(cause error) {
	if now := s.group.Now(); now >= s.resume {
		s.pause = min(max(2*s.pause, pauseMin), pauseMax)
		s.resume = now + s.pause
	}
	s.mu.Lock()
	s.cause = cause
	s.mu.Unlock()
}

// send sends the blocks that must be repeated, and then new ones. It returns how long run may wait for an event.
func (s *Session) send(stopping bool) (wait int64) {
	for {
		for len(s.blocks) > 0 && s.blocks[0].frame == nil {
			s.commands -= len(s.blocks[0].calls)
			s.blocks = slices.Delete(s.blocks, 0, 1)
		}
		now := s.group.Now()
		if now < s.resume && s.resume-now <= pauseMax && !stopping { // a simulated clock may jump back
			return s.resume - now
		}
		var b *block
		if i := slices.IndexFunc(s.blocks, (*block).waits); i >= 0 {
			b = s.blocks[i]
		} else if wait = s.holdBack(now); wait > 0 {
			return wait
		}
		// Commands stay in the queue until there is a leader and a session, so that their callers can withdraw them.
		switch err := s.group.Reachable(); {
		case b != nil && !s.awaited(b):
			s.fail(b, api.ErrUnknown)
		case err == ErrNoLeader:
			s.resume = 0
			s.backOff(err)
		case err != nil && b != nil:
			s.fail(b, err)
		case err != nil:
			s.failQueued(err)
		case s.attempts > 1 && s.inflight >= s.window: // with two blocks, one is sent while the other is replicated
			return int64(checkInterval)
		case b != nil:
			s.try(b, now)
		case s.memory.Full():
			return int64(checkInterval)
		default:
			s.take(now)
		}
	}
}

// waits reports whether the block has yet to be sent, or must be sent again.
func (b *block) waits() bool { return b.frame != nil && b.attempt == nil }

// holdBack returns how long the next block must wait, which is not above 0 if it can be sent now.
func (s *Session) holdBack(now int64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	// A retry finds a block's results only while the results of all unacknowledged blocks fit in the session's cache.
	commands := s.commands + min(len(s.queue), s.portion.Commands(), blockCommands)
	crowded := len(s.blocks) == wire.SessionBlocksMax || commands > 4*s.portion.Commands() ||
		!s.learned && commands > s.portion.Commands() ||
		s.portion.Expect(commands) > wire.SessionReplyBytesMax*3/4
	switch {
	case len(s.queue) == 0, len(s.blocks) > 0 && (crowded || s.id == 0):
		return int64(checkInterval)
	case s.full():
		return 0
	case s.linger.Awaited(now) > 0: // let the callers of the last block join the next one
		return s.linger.Deadline() - now
	case len(s.blocks) == 0:
		return 0
	}
	gap := pacing.For(s.latency, s.group.Spacing(), pacing.BlocksMax).Gap(s.attempts)
	return min(s.lastBlock+gap-now, int64(checkInterval))
}

// needsFence reports whether a new block needs s.fence. It does not if it acknowledges all that is below. mu must be held.
func (s *Session) needsFence() bool { return len(s.blocks) > 0 && s.blocks[0].first < s.fence }

// take adds a block to s.blocks. It has commands from the queue or, if there is no session, opens one. If the reply to
// that is lost, the session stays unused until the group evicts it.
func (s *Session) take(now int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.queue) == 0 {
		return // callers have just given up
	}
	if s.id == 0 {
		s.fence = 0 // the new session numbers its commands from 1
		s.blocks = append(s.blocks, &block{frame: wire.GetCopy(wire.AppendBlockHeader(nil, 0, 0, 0, 0, 0))})
		return
	}
	n, size := 0, wire.BlockHeaderSize
	for most := min(len(s.queue), s.portion.Commands(), blockCommands); n < most; n++ {
		more := binary.MaxVarintLen32 + len(s.queue[n].cmd)
		if n > 0 && size+more > blockBytes {
			break
		}
		size += more
	}
	b := &block{frame: wire.Get(size), first: s.next, calls: slices.Clone(s.queue[:n])}
	s.blocks, s.queue = append(s.blocks, b), slices.Delete(s.queue, 0, n)
	p := b.frame.Extend(wire.BlockHeaderSize)
	for _, c := range b.calls {
		p = wire.AppendCommand(p, c.cmd)
		s.queued -= len(c.cmd)
		c.block = b.first
	}
	wire.PutBlockHeader(p, s.id, b.first, s.blocks[0].first, n, len(p)-wire.BlockHeaderSize)
	if s.needsFence() {
		wire.PutBlockFence(p, s.fence)
	}
	b.frame.SetBytes(p)
	s.memory.Add(b.cost())
	s.next, s.commands, s.lastBlock, s.cause = s.next+wire.Seq(n), s.commands+n, now, nil
	s.linger.Sent(now)
}

// try sends a block once.
func (s *Session) try(b *block, now int64) {
	s.attempts, s.inflight = s.attempts+1, s.inflight+b.frame.Len()
	b.attempt = &attempt{wake: s.wake, leader: s.group.Leader(), sent: now, ahead: s.inflight}
	if status, repeats := s.group.Propose(b.frame, b.attempt); status != wire.StatusOK {
		s.settle(b, request.StatusError(status, 0, ""))
	} else if repeats && !plant.Is(plant.ForwardedRefusalTrusted) {
		b.maybe = true
	}
}

// awaited reports whether a caller still waits for b.
func (s *Session) awaited(b *block) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(b.calls) == 0 && len(s.queue) > 0 || slices.ContainsFunc(b.calls, func(c *call) bool { return !c.abandoned })
}

// deliver passes the results of an executed block to its callers, and learns from the attempt.
func (s *Session) deliver(b *block, a *attempt) {
	now := s.group.Now()
	s.latency, s.pause = now-a.sent, 0
	fits := int(min(max(int64(a.ahead)*latencyMax/max(s.latency, 1), windowMin), windowMax))
	if s.latency > latencyMax || fits > s.window { // a quick reply to a few bytes is no reason to shrink
		s.window = fits
	}
	if len(b.calls) == 0 {
		s.id, s.next = a.result.Session, 1
	}
	s.sampled, s.sampledBytes = s.sampled+len(b.calls), s.sampledBytes+len(a.result.Results)
	if a.result.Status != wire.StatusOK { // some results were too large
		s.sampledBytes += 2 * wire.SessionReplyBytesMax
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(b.calls) > 0 {
		s.linger.Replied(0, len(b.calls), now, s.latency)
		// A single small block says little about the results of all that are in flight.
		if 2*s.sampled >= s.commands || s.sampledBytes >= wire.SessionReplyBytesMax/4 {
			s.portion.Learn(s.sampled, s.sampledBytes)
			s.sampled, s.sampledBytes, s.learned = 0, 0, true
		}
	}
	results := a.result.Iter()
	for _, c := range b.calls {
		if result, _ := results.Next(); result == nil {
			s.finish(c, api.ErrResultLost)
		} else {
			c.result = append([]byte(nil), result...)
			s.finish(c, nil)
		}
	}
	s.end(b)
}

// cost returns what the block is charged until it ends.
func (b *block) cost() int64 { return int64(b.frame.Len() - wire.BlockHeaderSize) }

func (s *Session) end(b *block) {
	s.memory.Release(b.cost())
	b.frame.Release()
	b.frame = nil
}

// finish wakes the caller of c. mu must be held.
func (s *Session) finish(c *call, err error) {
	if !c.abandoned {
		s.charged -= c.cost()
	}
	c.err = err
	close(c.done)
}

// fail ends a block that has no results.
func (s *Session) fail(b *block, err error) {
	s.end(b)
	s.mu.Lock()
	defer s.mu.Unlock()
	if b.maybe {
		err = fmt.Errorf("%w: %v", api.ErrUnknown, err)
		s.fence = max(s.fence, b.first+1)
	}
	for _, c := range b.calls {
		s.finish(c, err)
	}
}

func (s *Session) failQueued(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.queue {
		s.finish(c, err)
	}
	s.queue, s.queued = nil, 0
}

// requeue puts the commands of a block that was not executed back at the head of the queue.
func (s *Session) requeue(b *block) {
	s.end(b)
	s.mu.Lock()
	defer s.mu.Unlock()
	calls := slices.DeleteFunc(slices.Clone(b.calls), func(c *call) bool { return c.abandoned })
	for _, c := range calls {
		s.queued += len(c.cmd)
	}
	s.queue = slices.Insert(s.queue, 0, calls...)
}
