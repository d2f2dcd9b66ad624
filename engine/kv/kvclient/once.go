package kvclient

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/internal/protocol"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/clock"
)

// Errors of writes that have an idempotency key. The write was not executed.
var (
	ErrReused   = errors.New("kv: the idempotency key was already used for a different request")
	ErrOnceBusy = errors.New("kv: too many idempotency keys were used in the last 10 minutes: try again later")
)

// Once returns a client whose write is identified by the idempotency key id, which the caller must make unique, as a
// UUID is. If the same write is repeated with the same id, by any process and through any node, it is not executed
// again, and returns its first result. That makes it safe to retry after an unknown outcome or a crash of the caller.
// With an empty id, which usually means that a variable is not set, the write fails with engine.ErrInvalid.
//
// The store remembers an id for at least 10 minutes. The returned client shares c's connections.
func (c *Client) Once(id string) *Client {
	once := *c
	once.id = &id
	return &once
}

// writeOnce executes cmd unless the store has a receipt for id.
func writeOnce(ctx context.Context, g group, id string, cmd []byte) (kv.Result, error) {
	now, err := clusterTime(ctx, g)
	if err != nil {
		return kv.Result{}, err
	}
	return do(ctx, g, kv.AppendOnce(nil, id, now, cmd))
}

// clockReading is the cluster's Unix time, and the value of clock.Lease when it arrived. That clock counts a suspend.
type clockReading struct{ cluster, at int64 }

// clusterTime returns the time of a majority of the nodes' clocks. A receipt with the time of one wrong clock would evict
// other callers' receipts early, or be evicted early itself.
func clusterTime(ctx context.Context, g group) (time.Time, error) {
	cached := g.clock()
	c := cached.Load()
	for c == nil || time.Duration(clock.Lease()-c.at) > clockReadingLife {
		p, err := g.read(ctx, []byte{protocol.QueryTime})
		seconds, n := binary.Varint(p)
		switch {
		case err != nil:
			return time.Time{}, queryError(err)
		case n <= 0: // the node has just started, and has yet to hear the other clocks
			if err := await.Sleep(ctx, retryPause); err != nil {
				return time.Time{}, fmt.Errorf("kv: the write was not sent, because no majority has told its time: %w", err)
			}
			continue
		}
		c = &clockReading{seconds, clock.Lease()}
		cached.Store(c)
	}
	return time.Unix(c.cluster, clock.Lease()-c.at), nil
}

const clockReadingLife = time.Minute
