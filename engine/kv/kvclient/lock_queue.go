package kvclient

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/internal/protocol"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/clock"
)

const (
	// entryTTLMax limits how long a waiter that has failed holds up the others. A hand-over grants the lock for no
	// longer, so a waiter that needs more time renews the lock before it uses it.
	entryTTLMax = 10 * time.Second

	// barTime is how long the store refuses a request that has ended while a command of it may have been in flight.
	barTime = time.Minute
)

// A lockRequest is the state of one call of Lock, which waits in the store's queue.
type lockRequest struct {
	*Lock
	wait bool

	ticket   uint64
	accepted bool      // the store has queued the request, or granted it
	unknown  bool      // the outcome of a command is unknown
	turns    chan turn // receives the result of awaitTurn; it is nil unless that is running
}

// A turn is the answer to protocol.LockQuery.
type turn struct {
	state   protocol.LockState
	version uint64
}

// identity returns the fields that all commands and queries have.
func (r *lockRequest) identity() protocol.LockRequest {
	return protocol.LockRequest{Name: []byte(r.name), Owner: r.owner}
}

// step sends one command, and then waits until its turn comes or its entry must be renewed.
func (r *lockRequest) step(ctx context.Context) (grant, error) {
	entryTTL := min(r.ttl, entryTTLMax)
	got := grant{sent: clock.Lease()}
	result, err := r.acquire(ctx, entryTTL)
	if err != nil {
		return got, err
	} else if result.Status == kv.StatusOK {
		got.token = result.Version
		return got, nil
	}
	latency := got.age()
	if r.turns == nil {
		turns := make(chan turn, 1)
		r.turns = turns
		go func() { turns <- r.awaitTurn(ctx) }()
	}
	select {
	case t := <-r.turns:
		r.turns = nil
		// A grant lasts as long as the entry that this step's command has renewed, which may be too short. A grant from
		// before that command has expired, or the command would have found it.
		if t.state == protocol.LockGranted && t.version > result.Version && r.ttl == entryTTL && got.age() < r.ttl/2 {
			got.token = t.version
		} else if t.state == protocol.LockYielding {
			err = await.Sleep(ctx, min(2*latency, entryTTL/6))
		}
	case <-time.After(entryTTL/3 - latency):
	case <-ctx.Done():
	}
	return got, err
}

// acquire sends protocol.OpAcquire. Unless it fails, the request holds the lock or is queued.
func (r *lockRequest) acquire(ctx context.Context, entryTTL time.Duration) (kv.Result, error) {
	req := r.identity()
	req.TTL = protocol.Millis(r.ttl)
	req.Ticket = r.ticket
	if r.wait {
		req.EntryTTL = protocol.Millis(entryTTL)
	}
	result, err := do(ctx, r.group, req.Encode(protocol.OpAcquire))
	switch {
	case err != nil:
		r.unknown = r.unknown || engine.MayBeDone(err)
		return result, err
	case result.Status == kv.StatusMismatch && !r.wait:
		return result, ErrLocked
	case result.Status == kv.StatusMismatch:
		r.ticket, _ = binary.Uvarint(result.Value)
	case result.Status != kv.StatusOK:
		return result, statusError(result.Status)
	}
	r.accepted = true
	return result, nil
}

// awaitTurn returns when the request is no longer waiting, or ctx ends. It polls while no node lets it wait. The
// renewals of the entry report a cluster that is unavailable.
func (r *lockRequest) awaitTurn(ctx context.Context) turn {
	query := r.identity().Encode(protocol.LockQuery)
	for ctx.Err() == nil {
		p, err := r.askNode(ctx, query)
		if err != nil && await.Sleep(ctx, retryPause) == nil {
			p, err = r.group.read(ctx, query)
		}
		if err == nil && len(p) > 0 && protocol.LockState(p[0]) != protocol.LockWaiting {
			version, _ := binary.Uvarint(p[1:])
			return turn{protocol.LockState(p[0]), version}
		}
	}
	return turn{}
}

// askNode waits a while for news at a node, and then sends it the query.
func (r *lockRequest) askNode(parent context.Context, query []byte) (answer []byte, err error) {
	ctx, cancel := await.WithIdleTimeout(parent, attemptTime)
	defer cancel()
	n, err := r.c.nodes.pick(ctx)
	if err != nil {
		return nil, err
	}
	g := kv.GroupOf([]byte(r.name), len(r.c.groups))
	err = n.await(ctx, g, r.identity().EncodeAwait())
	if err == nil {
		answer, _, err = n.query(ctx, g, query)
	}
	if err != nil && parent.Err() == nil && !errors.Is(err, upkeep.ErrTooManyWatches) { // the client's watches use n too
		r.c.nodes.failed(n)
	}
	return answer, err
}

// mayHold reports whether the store may have granted the lock, or may still do so.
func (r *lockRequest) mayHold() bool { return r.accepted || r.unknown }

// lastCommand encodes a command that ends the request. It also voids a command that may still be in flight.
func (r *lockRequest) lastCommand(op byte) []byte {
	req := r.identity()
	if r.unknown {
		req.EntryTTL = protocol.Millis(barTime)
	}
	return req.Encode(op)
}

// withdraw undoes what the steps may have done. It can be repeated.
func (r *lockRequest) withdraw(ctx context.Context) error {
	_, err := do(ctx, r.group, r.lastCommand(protocol.OpWithdraw)) // a store that refuses this has refused OpAcquire too
	return err
}

// release releases the lock if it is still ours.
func (r *lockRequest) release(ctx context.Context) error {
	_, err := execute(ctx, r.group, r.lastCommand(protocol.OpRelease))
	if errors.Is(err, ErrMismatch) {
		return errKeyChanged
	}
	return err
}
