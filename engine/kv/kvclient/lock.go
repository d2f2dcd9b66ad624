package kvclient

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/clock"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/await"
)

// ErrLockLost means that a lock has expired or is about to, or that its key was changed.
var ErrLockLost = errors.New("kv: the lock is lost")

// LockTTLMin is the shortest time to live of a lock.
const LockTTLMin = time.Second

// A Lock is a key with a time to live, whose value names its holder. The client renews it in the background.
//
// A holder can be paused at any moment and act after it has lost the lock. To be safe against that, send Token with
// each request to the resource that the lock protects, and let that refuse a lower token than it has seen.
type Lock struct {
	// Token is higher than every earlier holder's token, unless the cluster was restored from a backup in between.
	Token uint64

	c     *Client
	name  string
	owner []byte
	ttl   time.Duration

	ctx     context.Context
	end     context.CancelCauseFunc
	renewed chan struct{} // closed when renewing has ended
}

// Lock waits until it holds the lock with the given name, or ctx ends. Waiting callers are not served in order. If the
// holder fails, the lock is free again after ttl. Lock waits through elections, but returns the error of a cluster
// that stays unavailable; the lock may then be taken for ttl.
func (c *Client) Lock(ctx context.Context, name string, ttl time.Duration) (*Lock, error) {
	if ttl < LockTTLMin {
		return nil, fmt.Errorf("%w: a lock's time to live must be at least %v", engine.ErrInvalid, LockTTLMin)
	}
	host, _ := os.Hostname() // it only tells operators who the holder is
	plain := *c
	plain.id = nil
	l := &Lock{c: &plain, name: name, ttl: ttl, owner: fmt.Appendf(nil, "%s/%d/%s", host, os.Getpid(), rand.Text())}
	for {
		sent := clock.Lease()
		var err error
		l.Token, err = l.c.PutWith(ctx, name, l.owner, PutOptions{IfAbsent: true, TTL: ttl})
		if late := time.Duration(clock.Lease()-sent) > ttl/4; err == nil && late || errors.Is(err, engine.ErrUnknown) {
			sent = clock.Lease()
			if l.Token, err = l.renew(ctx); err != nil && !errors.Is(err, ErrLockLost) {
				return nil, fmt.Errorf("%w: the lock may stay taken for %v: %w", engine.ErrUnknown, ttl, err)
			}
		}
		switch {
		case err == nil && time.Duration(clock.Lease()-sent) < ttl/2:
			l.ctx, l.end = context.WithCancelCause(context.WithoutCancel(ctx))
			l.renewed = make(chan struct{})
			go l.keep(sent)
			return l, nil
		case err == nil || errors.Is(err, ErrMismatch) || errors.Is(err, ErrLockLost): // too late to use, or taken
			err = l.awaitFree(ctx)
		}
		if err != nil {
			return nil, err
		}
	}
}

// awaitFree returns when the lock may be free.
func (l *Lock) awaitFree(ctx context.Context) error {
	held := false
	for e, err := range l.c.watch(ctx, l.name, "", kv.GroupOf([]byte(l.name), len(l.c.groups)), 1) {
		switch {
		case errors.Is(err, ErrBehind), errors.Is(err, errCompacted):
		case err != nil:
			return err
		case e.Position == "" && e.Key == l.name:
			held = !e.Deleted
		case e.Position != "" && !held:
			return nil
		}
	}
	return nil
}

// ifHeld executes op if the lock is still ours, and returns the key's version.
func (l *Lock) ifHeld(ctx context.Context, op Op) (uint64, error) {
	r, err := l.c.Txn(ctx, Txn{If: []kv.Guard{{Kind: kv.GuardEquals, Key: []byte(l.name), Value: l.owner}}, Then: []Op{op}})
	if err != nil {
		return 0, err
	} else if !r.Succeeded {
		return 0, fmt.Errorf("%w: its key has expired or was changed", ErrLockLost)
	}
	return r.Results[0].Version, nil
}

func (l *Lock) renew(ctx context.Context) (uint64, error) {
	return l.ifHeld(ctx, OpPut(l.name, l.owner, l.ttl))
}

// keep renews the lock until it ends. sent is the time at which the last successful write was sent. The store counts
// the time to live from a later moment.
func (l *Lock) keep(sent int64) {
	defer close(l.renewed)
	defer context.AfterFunc(l.c.open, func() { l.end(fmt.Errorf("%w: %w", ErrLockLost, engine.ErrClosed)) })()
	why := errors.New("this process was paused")
	for l.ctx.Err() == nil {
		now := clock.Lease()
		age := time.Duration(now - sent)
		left := l.ttl - LockGrace(l.ttl) - age
		if left <= 0 {
			l.end(fmt.Errorf("%w: it was not renewed in time: %v", ErrLockLost, why))
		} else if age < l.ttl/4 {
			_ = await.Sleep(l.ctx, min(l.ttl/4-age, time.Second)) // in steps, because timers stop during a suspend
		} else {
			ctx, cancel := context.WithTimeout(l.ctx, left)
			_, err := l.renew(ctx)
			switch {
			case err == nil:
				sent = now
			case errors.Is(err, ErrLockLost):
				l.end(err)
			default:
				why = err
				_ = await.Sleep(ctx, retryPause)
			}
			cancel()
		}
	}
}

// LockGrace returns how long before its expiry a lock's context ends, if the lock cannot be renewed.
func LockGrace(ttl time.Duration) time.Duration { return ttl / 5 }

// Context returns a context that ends when the lock is released or lost. In the second case, its cause matches
// ErrLockLost. Stop using the resource then.
func (l *Lock) Context() context.Context { return l.ctx }

// Unlock releases the lock. It returns ErrLockLost if the lock was lost before. After any other error, the lock is free
// at the latest when its time to live has passed.
func (l *Lock) Unlock(ctx context.Context) error {
	l.end(nil)
	<-l.renewed
	_, err := l.ifHeld(ctx, OpDelete(l.name))
	if cause := context.Cause(l.ctx); errors.Is(cause, ErrLockLost) {
		return cause
	}
	return err
}
