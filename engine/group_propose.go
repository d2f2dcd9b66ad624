package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/wire"
)

// propose queues blk, which points into frame. If it returns StatusOK, it takes over the reference to frame, and done
// is completed later. Otherwise the caller keeps the reference, and done is not called. The timeout is in nanoseconds,
// and 0 means none.
func (g *Group) propose(frame *wire.Buffer, blk wire.Block, timeout uint64, done Completion) wire.Status {
	if blk.Directive().Kind != 0 {
		return wire.StatusInvalid // a client could otherwise move the replicated time or the level ahead for good
	}
	if opensSession(blk) {
		return g.proposeSession(frame, timeout, done)
	}
	return g.loop.Propose(frame, blk, timeout, done)
}

// ProposeBlock proposes a block of commands. The buffer must contain exactly one encoded wire.Block. ProposeBlock
// returns immediately, and calls done exactly once unless it returns an error. It always takes over one reference to
// block.
//
// It returns ErrInvalid, ErrBusy or ErrClosed, and for a block that opens a session also *NotLeaderError. In all these
// cases the commands are not executed.
func (g *Group) ProposeBlock(block *wire.Buffer, done Completion) error {
	return g.ProposeBlockWithin(block, 0, done)
}

// ProposeBlockWithin is like ProposeBlock, but limits how long the block may wait in the queue. If the block has not
// been proposed within timeout, done receives ErrExpired and the commands are never executed. A block that was proposed
// in time may still complete after the timeout. The timeout is capped at one day, and 0 means none.
func (g *Group) ProposeBlockWithin(block *wire.Buffer, timeout time.Duration, done Completion) error {
	blk, n, err := wire.ParseBlock(block.Bytes())
	if err == nil && n != block.Len() {
		err = fmt.Errorf("%d bytes after the block", block.Len()-n)
	}
	if err == nil && blk.Fence() != 0 {
		err = errors.New("only the engine may propose a block with a fence")
	}
	if err != nil {
		block.Release()
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if s := g.propose(block, blk, uint64(max(timeout, 0)), done); s != wire.StatusOK {
		block.Release()
		return request.StatusError(s, 0, "")
	}
	return nil
}

// Go is the asynchronous form of Propose. It returns immediately, and calls done exactly once unless it returns an
// error. The caller may reuse cmd after Go returns. A command is executed at most once, and commands submitted by one
// goroutine are executed in order. Go does not allocate in steady state.
//
// It returns ErrTooLarge, ErrBusy or ErrClosed. In all three cases the command is not executed.
func (g *Group) Go(cmd []byte, done CommandDone) error { return g.loop.Go(cmd, 0, done) }

// Propose replicates a command, waits until it has been applied, and returns the state machine's result. It must be
// called on the leader. The command is executed at most once. For exactly-once execution across retries, use Do.
//
// These errors mean that the command was not executed: ErrTooLarge, ErrBusy, ErrDiskFull, ErrTooManyFiles, ErrClosed,
// ErrDiverged, *NotLeaderError, and ctx.Err() by itself if the context had ended before the call. ErrUnknown means that it
// may have been executed, and wraps ctx.Err() if the context ended the wait.
func (g *Group) Propose(ctx context.Context, cmd []byte) ([]byte, error) {
	if t := g.tenureOf(ctx); t != nil {
		return t.propose(ctx, cmd)
	}
	return g.proposeIn(ctx, cmd, 0)
}

// proposeIn is Propose in the leadership of the given epoch, or in any if it is 0.
func (g *Group) proposeIn(ctx context.Context, cmd []byte, epoch wire.Ballot) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	c := g.calls.New()
	if err := g.loop.Go(cmd, epoch, c); err != nil {
		return nil, err
	}
	result, done, err := g.awaitCall(ctx, c)
	if !done {
		return nil, fmt.Errorf("%w: %w", ErrUnknown, cmp.Or(ctx.Err(), ErrClosed))
	}
	return result, err
}
