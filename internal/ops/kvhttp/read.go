package kvhttp

import (
	"cmp"
	"context"
	"errors"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/kvclient"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
)

// catchUpGroups is the number of groups that one scan waits for at a time.
const catchUpGroups = 64

// read executes a get or a scan, and returns the encoded answer. The read is linearizable, because the replica has first
// caught up with every write that was acknowledged before the request.
func (h *Handler) read(ctx context.Context, r *request) ([]byte, error) {
	if err := h.checkRead(ctx, r); err != nil {
		return nil, err
	}
	if err := h.catchUp(ctx, r); err != nil {
		return nil, err
	}
	for {
		var p []byte
		err := h.readReplica(ctx, r.op.bytes, func() error {
			answer, err := r.op.run(h, ctx, r)
			if err == nil {
				p = encode(answer)
			}
			return err
		})
		need := answerCost(len(p))
		if err != nil || r.answer.tryGrow(need-r.answer.bytes) {
			return p, err
		}
		p = nil // a waiting request holds no answer, and reads it again
		if err := r.answer.take(ctx, need); err != nil {
			return nil, err
		}
	}
}

// readReplica calls read, which may need the given bytes to build an answer from this node's replica. An answer can be
// charged only once its size is known, so only a few are built at a time. read must wait for no client and no peer.
func (h *Handler) readReplica(ctx context.Context, bytes int64, read func() error) error {
	bytes = min(bytes, h.readingMax)
	if !h.reading.TryAcquire(bytes) {
		ctx, cancel := context.WithTimeout(ctx, queueTime)
		defer cancel()
		if h.reading.Acquire(ctx, bytes) != nil {
			return errOverloaded
		}
	}
	defer h.reading.Release(bytes)
	return read()
}

// checkRead refuses a malformed read, which must not have to wait for a quorum. With a context that has ended, the
// operation checks its arguments and reads nothing.
func (h *Handler) checkRead(ctx context.Context, r *request) error {
	ctx, cancel := context.WithCancel(ctx)
	cancel()
	if _, err := r.op.run(h, ctx, r); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// catchUp waits until the groups that r reads are current. It uses a query with a small answer, because ReadBarrier would
// make a store on disk commit.
func (h *Handler) catchUp(ctx context.Context, r *request) error {
	wait := func(group int) error {
		_, err := h.node.Group(wire.GroupID(group)).Read(ctx, kv.AppendQueryStats(nil))
		return err
	}
	if r.key != "" || h.groups == 1 {
		return wait(int(kv.GroupOf([]byte(r.key), h.groups)))
	}
	lanes := min(h.groups, catchUpGroups)
	if err := r.work.take(ctx, int64(lanes)*goroutineBytes); err != nil {
		return err
	}
	defer r.work.keep(0)
	return cmp.Or(await.Each(make([]struct{}, lanes), func(lane int, _ struct{}) (err error) {
		for group := 1 + lane; group <= h.groups && err == nil; group += lanes {
			err = wait(group)
		}
		return err
	})...)
}

// reserveValues reserves memory for the values that a transaction gets, at the sizes that they have in the replica now.
func (h *Handler) reserveValues(ctx context.Context, r *request, keys []string) error {
	var size int
	err := h.readReplica(ctx, wire.CommandBytesMax, func() error {
		size = h.encodedSize(ctx, keys)
		return nil
	})
	if err != nil {
		return err
	}
	return r.answer.take(ctx, int64(size)) // even if it is small, because the values may grow
}

// encodedSize returns the size of the keys' entries in an answer.
func (h *Handler) encodedSize(ctx context.Context, keys []string) (size int) {
	values := 0
	for i := 0; i < len(keys) && values < wire.SessionReplyBytesMax; i++ {
		e, err := h.replica.Get(ctx, keys[i])
		if err != nil && !errors.Is(err, kvclient.ErrNotFound) { // an auxiliary node has no replica
			values, size = values+wire.CommandBytesMax, size+wire.CommandBytesMax
		}
		values, size = values+len(e.Value), size+len(encode(EntryOf(e)))
	}
	return size
}
