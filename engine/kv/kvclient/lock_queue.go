package kvclient

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"math/rand/v2"
	"time"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/internal/changes"
	"github.com/paxbench/paxbench/internal/await"
)

// A lock's waiters take tickets, as in Lamport's bakery algorithm. Each keeps an entry under a reserved prefix in the
// lock's group, whose value is its ticket followed by its owner. A waiter watches the entry with the next lower value,
// and the first one watches the lock's key. The queue only decides whose turn it is. The lock's key alone excludes
// other holders, including those that know nothing of the queue.
//
// Entries reuse a few numbered keys. A new key for each would leave a deleted record and a watch's feed behind.

// entryTTLMax limits how long a waiter that has failed holds up the others.
const entryTTLMax = 10 * time.Second

// A waiter is one caller's place in a lock's queue.
type waiter struct {
	group  group
	prefix []byte
	ttl    time.Duration
	value  []byte // nil until the waiter has a ticket, which it keeps if its entry expires
	key    []byte // the entry that it has last tried to write, or nil

	queued context.Context // ends when the entry may be gone; nil until there is one
	stop   context.CancelFunc
}

func queuePrefix(name string) []byte {
	sum := sha256.Sum256([]byte(name))
	return append([]byte(reserved+"lock"), sum[:16]...)
}

// read returns the entry just ahead of the waiter, if any, and the keys of all entries.
func (w *waiter) read(ctx context.Context) (ahead kv.Row, used map[string]bool, err error) {
	used = map[string]bool{}
	for page := (kv.RangePage{More: true}); page.More; {
		p, err := w.group.read(ctx, kv.AppendQueryLive(nil, w.prefix, page.Next, 4096, scanPageBytes))
		if err == nil {
			page, err = kv.DecodeRangePage(p)
		}
		if err != nil {
			return ahead, nil, err
		}
		for _, r := range page.Rows {
			used[string(r.Key)] = true
			if len(r.Value) > 8 && bytes.Compare(r.Value, ahead.Value) > 0 &&
				(w.value == nil || bytes.Compare(r.Value, w.value) < 0) {
				ahead = r
			}
		}
	}
	return ahead, used, nil
}

// join writes the waiter's entry, and renews it until ctx ends. ahead and used are the results of read.
func (w *waiter) join(ctx context.Context, owner []byte, ahead kv.Row, used map[string]bool) error {
	if w.value == nil {
		ticket := uint64(0)
		if ahead.Present {
			ticket = binary.BigEndian.Uint64(ahead.Value) + 1
		}
		w.value = append(binary.BigEndian.AppendUint64(nil, ticket), owner...)
	}
	// The last entry may still exist, if only the answer to a write was lost.
	for keys := 2*len(used) + 4; ; keys = min(4*keys, 1<<20) {
		if w.key != nil {
			put := kv.AppendPutIf(nil, w.key, w.value, PutOptions{TTL: w.ttl})
			guard := kv.Guard{Kind: kv.GuardAbsent, Key: w.key}
			if used[string(w.key)] {
				guard = w.guard()
			}
			if ok, err := doIf(ctx, w.group, []kv.Guard{guard}, put); err != nil {
				return err
			} else if ok {
				if w.stop != nil {
					w.stop()
				}
				queued, lost := context.WithCancel(ctx)
				go func(g kv.Guard) {
					defer lost()
					for ok && await.Sleep(queued, w.ttl/3) == nil {
						ok, _ = doIf(queued, w.group, []kv.Guard{g}, put) // after an error, the waiter joins again
					}
				}(w.guard())
				w.queued, w.stop = queued, lost
				return nil
			}
		}
		for w.key = nil; w.key == nil || used[string(w.key)]; {
			w.key = binary.BigEndian.AppendUint32(bytes.Clone(w.prefix), uint32(rand.N(keys)))
		}
	}
}

func (w *waiter) guard() kv.Guard { return kv.Guard{Kind: kv.GuardEquals, Key: w.key, Value: w.value} }

// doIf executes the commands if the guards hold. Unlike Txn, it accepts reserved keys.
func doIf(ctx context.Context, g group, guards []kv.Guard, cmds ...[]byte) (held bool, err error) {
	r, err := doWrite(ctx, g, nil, kv.AppendMulti(nil, guards, cmds, nil))
	if err == nil && r.Status != kv.StatusGuard {
		err = statusError(r.Status)
	}
	return err == nil && r.Status == kv.StatusOK, err
}

// awaitChange waits until key, in the lock's group, no longer has the given value. It returns the key's new state.
//
// A feed has all keys that start with key. To read little of them, awaitChange has a small budget and never lists
// them. It polls if the feed is busy with other keys, or if no node serves it.
func (l *Lock) awaitChange(ctx context.Context, key, value []byte) (kv.GetAnswer, error) {
	f := follower{nodes: l.c.nodes, group: kv.GroupOf([]byte(l.name), len(l.c.groups))}
	f.Prefix, f.Slot, f.Budget = key, changes.Nowhere, uint64(len(key)+1024)
	for {
		a, _, err := f.ask(ctx)
		f.Position, f.drained = a.Position, true
		if err == nil && a.Status == changes.Current {
			feed, err := decodeChanges(a.Changes)
			others := err != nil
			for _, r := range feed.Rows {
				if !bytes.Equal(r.Key, key) {
					others = true
				} else if !r.Present {
					return kv.GetAnswer{Status: kv.StatusNotFound, Version: r.Version}, nil
				} else if !bytes.Equal(r.Value, value) {
					return kv.GetAnswer{Version: r.Version, Value: r.Value}, nil
				}
			}
			if !others {
				continue
			}
		}
		now, getErr := get(ctx, l.group, key)
		if getErr != nil || now.Status != kv.StatusOK || !bytes.Equal(now.Value, value) {
			return now, getErr
		}
		if err != nil || a.Status != changes.Lost {
			f.Position, f.drained = changes.Position{Slot: changes.Nowhere}, false
			_ = await.Sleep(ctx, retryPause) // the next get reports the end of ctx
		}
	}
}
