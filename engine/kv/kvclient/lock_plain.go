package kvclient

import (
	"bytes"
	"context"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/clock"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/internal/changes"
	"github.com/paxbench/paxbench/internal/base/await"
)

// A plainRequest is the lockRequest for a cluster below level 3, whose store has no queues. All waiters watch the
// lock's key, and try to write it when it is free.
type plainRequest struct {
	*Lock
	wait bool
	free []kv.Guard // the conditions of the last write that may have taken the lock, or nil
}

func (r *plainRequest) step(ctx context.Context) (grant, error) {
	key := []byte(r.name)
	now, err := get(ctx, r.group, key)
	if err != nil {
		return grant{}, err
	}
	if bytes.Equal(now.Value, r.owner) { // the answer to the last attempt was lost or late
		sent := clock.Lease()
		token, err := r.renew(ctx)
		return grant{token, sent}, err
	}
	if r.free != nil && now.Version != r.free[1].Version {
		r.free = nil
	}
	if now.Status == kv.StatusOK {
		if !r.wait {
			return grant{}, ErrLocked
		}
		now, err = r.awaitChange(ctx, key, now.Value)
		if err != nil || now.Status == kv.StatusOK {
			return grant{}, err
		}
	}
	// The condition on the version lets withdraw void this write while it is in flight.
	free := []kv.Guard{{Kind: kv.GuardAbsent, Key: key}, {Kind: kv.GuardVersion, Key: key, Version: now.Version}}
	sent := clock.Lease()
	ok, err := doIf(ctx, r.group, free, appendPut(r.name, r.owner, PutOptions{TTL: r.ttl}))
	if ok || err != nil && engine.MayBeDone(err) {
		r.free = free
	}
	if !ok {
		return grant{}, err
	}
	return grant{now.Version + 1, sent}, nil
}

func (r *plainRequest) mayHold() bool { return r.free != nil }

func (r *plainRequest) withdraw(ctx context.Context) error {
	key := []byte(r.name) // writing and deleting the free key raises its version, which voids a write in flight
	_, err := doIf(ctx, r.group, r.free, kv.AppendPut(nil, key, r.owner), kv.AppendDelete(nil, key))
	if err == nil {
		_, err = doIf(ctx, r.group, []kv.Guard{r.Guard()}, kv.AppendDelete(nil, key))
	}
	return err
}

func (r *plainRequest) release(ctx context.Context) error {
	_, err := r.ifHeld(ctx, OpDelete(r.name))
	return err
}

// doIf executes the commands if the guards hold.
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
