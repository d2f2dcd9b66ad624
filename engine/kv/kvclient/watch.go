package kvclient

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv/internal/protocol"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/wire"
)

// Errors that end a watch.
var (
	// ErrGone means that the changes since a position are no longer known. Watch again without a position, and drop the
	// keys that the new listing lacks.
	ErrGone = errors.New("kv: the watch's position is gone")
	// ErrBehind means that a watch missed changes while it was listing keys, because its reader was too slow or its node
	// failed. Watch again from the last position.
	ErrBehind = errors.New("kv: the watch fell behind while it listed the keys: watch again from the last position")
	// ErrPosition is returned for a position that no watch has delivered.
	ErrPosition = errors.New("kv: not the position of a watch")

	errCompacted = fmt.Errorf("%w, because the store was compacted: watch again without a position", ErrGone)
	errRestored  = fmt.Errorf("%w, because the cluster was restored or is another one: watch again without a position", ErrGone)
)

// Watch yields the keys that start with prefix, and then the new state of each such key whenever it changes, until ctx
// ends, the client is closed or an error occurs. It continues through the failure of a node, and fails if no node that
// reaches a quorum has answered for 10 seconds, or if the cluster is restored from a backup.
//
// The versions of a key only increase, and its last state is always delivered. A key that changes faster than the
// caller reads skips versions. The order between different keys is unspecified. Watch remembers each key that has a
// value, so that it can tell which ones were deleted if it has to start again. WatchFrom does not.
func (c *Client) Watch(ctx context.Context, prefix string) iter.Seq2[Entry, error] {
	type seen struct {
		version uint64
		listing int // the last listing that had the key
	}
	return func(yield func(Entry, error) bool) {
		keys := map[string]seen{}
		for listing := 1; ; listing++ {
			listed := false
			for e, err := range c.WatchFrom(ctx, prefix, "") {
				switch {
				case errors.Is(err, errCompacted), errors.Is(err, ErrBehind):
				case err != nil:
					yield(Entry{}, err)
					return
				case e.Position == "":
					was := keys[e.Key].version
					if keys[e.Key] = (seen{e.Version, listing}); e.Deleted {
						delete(keys, e.Key)
					}
					if e.Version > was && !yield(e.Entry, nil) {
						return
					}
				case !listed:
					listed = true
					for key, was := range keys {
						if was.listing == listing {
							continue
						}
						if delete(keys, key); !yield(Entry{Key: key, Version: was.version + 1, Deleted: true}, nil) {
							return
						}
					}
				}
			}
		}
	}
}

// Event is the state of a key, or a position.
type Event struct {
	Entry
	// Position is set instead of Entry when the watch has delivered every change up to that position.
	Position string
}

const (
	heartbeat      = 2 * time.Second // after this, a watch yields a position although no key has changed
	watchPageBytes = 256 << 10       // shared by the groups
)

// WatchFrom is like Watch, but also yields positions, and can resume from one. Without a position, it first yields the
// keys that have a value, and the first position marks the end of that listing. With one, it first yields the keys that
// were written or deleted since, and may yield positions before it has caught up. A position follows each burst of
// changes, and one comes every few seconds while the caller keeps up. None falls inside a transaction.
//
// A position is valid at every node, and for the same prefix only. A resumed watch may yield a state again that was
// yielded around the position, so ignore a version that is not above the last one. On a custom engine.Transport, a
// restore of the cluster may go unnoticed. Besides the errors of Watch, WatchFrom returns ErrGone, ErrBehind and
// ErrPosition.
func (c *Client) WatchFrom(ctx context.Context, prefix, position string) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		uuid, slots, err := parsePosition(position, len(c.groups))
		if err != nil {
			yield(Event{}, err)
			return
		}
		ctx, cancel := context.WithCancelCause(ctx)
		memory := &watchMemory{pages: *hidden.Get(&c.watchPages)}
		defer memory.release()
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel(nil)
		defer context.AfterFunc(c.open, func() { cancel(engine.ErrClosed) })()
		batches, turn := make(chan batch), make(chan struct{}, 1)
		for i, slot := range slots {
			f := &follower{nodes: c.nodes, group: wire.GroupID(i + 1), uuid: uuid, batches: batches, turn: turn,
				budget: uint64(watchPageBytes/len(slots) + 1), memory: memory}
			f.Slot, f.Prefix = slot, []byte(prefix)
			slots[i] = protocol.Nowhere
			running.Go(func() { cancel(f.run(ctx)) })
		}
		news, marked := true, time.Time{}
		for {
			var b batch
			select {
			case b = <-batches:
			case <-ctx.Done():
				yield(Event{}, context.Cause(ctx))
				return
			}
			for _, row := range b.rows {
				if news = true; ctx.Err() == nil && !yield(Event{Entry: entryOf(row)}, nil) {
					return
				}
			}
			memory.add(-b.charged)
			if b.hasTurn {
				<-turn
			}
			uuid, slots[b.group-1] = max(uuid, b.uuid), b.slot // a new cluster has no UUID at first
			if (news || time.Since(marked) >= heartbeat) && !slices.Contains(slots, protocol.Nowhere) && ctx.Err() == nil {
				if !yield(Event{Position: formatPosition(uuid, slots)}, nil) {
					return
				}
				news, marked = false, time.Now()
			}
		}
	}
}

// A position is the cluster's UUID, followed by a slot for each group.
func formatPosition(uuid string, slots []wire.Slot) string {
	p := []byte(uuid)
	for _, s := range slots {
		p = strconv.AppendUint(append(p, '.'), uint64(s), 10)
	}
	return string(p)
}

func parsePosition(position string, groups int) (uuid string, slots []wire.Slot, err error) {
	parts := strings.Split(position, ".")
	for i := range groups {
		n := uint64(protocol.Nowhere)
		if position != "" && len(parts) == groups+1 {
			n, err = strconv.ParseUint(parts[i+1], 10, 63)
		}
		if err != nil || position != "" && len(parts) != groups+1 {
			return "", nil, fmt.Errorf("%w on a cluster with %d groups: %.60q", ErrPosition, groups, position)
		}
		slots = append(slots, wire.Slot(n))
	}
	return parts[0], slots, nil
}
