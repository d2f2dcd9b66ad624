package kvclient

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/clock"
)

// ErrLockLost means that a lock has expired or is about to, or that its key was changed.
var ErrLockLost = errors.New("kv: the lock is lost")

var errKeyChanged = fmt.Errorf("%w: its key has expired or was changed", ErrLockLost)

// ErrLocked is returned by TryLock if another caller holds the lock or waits for it.
var ErrLocked = errors.New("kv: the lock is taken")

// LockTTLMin is the shortest time to live of a lock.
const LockTTLMin = time.Second

// A Lock is a key with a time to live, whose value names its holder. The client renews it in the background.
//
// A holder can be paused at any moment and act after it has lost the lock. To be safe against that, send Token with
// each request to the resource that the lock protects, and let that refuse a lower token than it has seen. If the
// resource is this store, write in a transaction with the condition Guard.
type Lock struct {
	// Token is higher than every earlier holder's token, unless the cluster was restored from a backup in between.
	Token uint64

	c     *Client
	group group
	name  string
	owner []byte
	ttl   time.Duration

	request *lockRequest

	ctx     context.Context
	end     context.CancelCauseFunc
	renewed chan struct{} // closed when renewing has ended
}

// Lock waits until it holds the lock with the given name, or ctx ends. If the holder fails, the lock is free again
// after ttl. Lock waits through elections and the failure of nodes, but returns the error of a cluster that stays
// unavailable.
//
// Callers are served in the order of their arrival. The exception is overload: after three callers in a row
// have given up just as their turn came, the latest one is served.
//
// Before Lock returns an error, it withdraws its request, which takes up to 3 seconds after ctx has ended. If the
// cluster does not confirm that in time and may have granted the lock, the error matches engine.ErrUnknown. The client
// then keeps trying to release it. After any other error, the lock is not taken for this call and never will be.
func (c *Client) Lock(ctx context.Context, name string, ttl time.Duration) (*Lock, error) {
	return c.lock(ctx, name, ttl, true)
}

// TryLock is like Lock, but returns ErrLocked if another caller holds the lock or waits for it.
func (c *Client) TryLock(ctx context.Context, name string, ttl time.Duration) (*Lock, error) {
	return c.lock(ctx, name, ttl, false)
}

const (
	lockAttempts = 3 // one failure may only mean that this process was paused
	withdrawTime = 3 * time.Second
)

// A grant is the outcome of a step.
type grant struct {
	token uint64 // 0 if the step has not obtained the lock
	sent  int64  // the value of clock.Lease from which the time to live counts
}

func (g grant) age() time.Duration { return time.Duration(clock.Lease() - g.sent) }

func (c *Client) lock(ctx context.Context, name string, ttl time.Duration, wait bool) (*Lock, error) {
	if ttl < LockTTLMin {
		return nil, fmt.Errorf("%w: a lock's time to live must be at least %v", engine.ErrInvalid, LockTTLMin)
	}
	g, err := c.groupOf(name)
	if err != nil {
		return nil, err
	}
	if s, ok := g.(stale); ok { // a waiter must see its own writes
		g = s.local
	}
	host, _ := os.Hostname() // it only tells operators who the holder is
	plain := *c
	plain.id = nil
	l := &Lock{c: &plain, group: g, name: name, ttl: ttl, owner: fmt.Appendf(nil, "%s/%d/%s", host, os.Getpid(), rand.Text())}
	l.request = &lockRequest{Lock: l, wait: wait}
	waiting, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	defer context.AfterFunc(c.open, func() { stop(engine.ErrClosed) })()
	for failures := 0; failures < lockAttempts && waiting.Err() == nil && !errors.Is(err, ErrLocked); {
		var got grant
		got, err = l.request.step(waiting)
		switch {
		case err != nil:
			failures++
		case got.token == 0:
			failures = 0
		case got.age() >= ttl/2:
			err = fmt.Errorf("kv: a write takes %v, which is too long for a lock with a time to live of %v", got.age(), ttl)
			failures++
		case waiting.Err() == nil:
			l.Token = got.token
			l.ctx, l.end = context.WithCancelCause(context.WithoutCancel(ctx))
			l.renewed = make(chan struct{})
			go l.keep(got.sent)
			return l, nil
		}
	}
	if waiting.Err() != nil {
		err = cmp.Or(ctx.Err(), engine.ErrClosed)
	} else if errors.Is(err, engine.ErrUnknown) { // withdraw settles the outcome
		err = fmt.Errorf("kv: the lock was not obtained: %v", err)
	}
	stop(nil)
	if l.request.mayHold() && !l.giveUp() {
		return nil, fmt.Errorf("%w: the lock may stay taken for %v: %w", engine.ErrUnknown, ttl, err)
	}
	return nil, err
}

// giveUp withdraws the request, and reports whether that has succeeded within withdrawTime. It keeps trying afterwards.
func (l *Lock) giveUp() bool {
	withdrawn := make(chan bool, 1)
	go func() {
		ctx, cancel := context.WithTimeout(l.c.open, max(l.ttl, giveUpTime))
		defer cancel()
		err := l.request.withdraw(ctx)
		for err != nil && await.Sleep(ctx, 4*retryPause) == nil {
			err = l.request.withdraw(ctx)
		}
		withdrawn <- err == nil
	}()
	select {
	case ok := <-withdrawn:
		return ok
	case <-time.After(withdrawTime):
		return false
	}
}

// Guard returns a condition for Txn.If that holds for as long as this holder has the lock, and never again. Its Value is
// text, so another process can use it too.
func (l *Lock) Guard() kv.Guard {
	return kv.Guard{Kind: kv.GuardEquals, Key: []byte(l.name), Value: bytes.Clone(l.owner)}
}

// renew restarts the time to live if the lock is still ours.
func (l *Lock) renew(ctx context.Context) error {
	r, err := l.c.Txn(ctx, Txn{If: []kv.Guard{l.Guard()}, Then: []Op{OpPut(l.name, l.owner, l.ttl)}})
	if err == nil && !r.Succeeded {
		return errKeyChanged
	}
	return err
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
			err := l.renew(ctx)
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
//
// ctx limits only the wait, and the release continues after it. If ctx has already ended, or is the lock's own, Unlock
// waits for up to 3 seconds.
func (l *Lock) Unlock(ctx context.Context) error {
	l.end(nil)
	<-l.renewed
	if ctx.Err() != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.Background(), withdrawTime)
		defer cancel()
	}
	released := make(chan error, 1)
	go func() { released <- l.release() }()
	var err error
	select {
	case err = <-released:
	case <-ctx.Done():
		err = fmt.Errorf("%w: %w", engine.ErrUnknown, ctx.Err())
	}
	if cause := context.Cause(l.ctx); errors.Is(cause, ErrLockLost) {
		return cause
	}
	return err
}

// release releases the lock, however soon the caller of Unlock stops waiting.
func (l *Lock) release() error {
	ctx, cancel := context.WithTimeout(context.Background(), max(l.ttl, giveUpTime))
	defer cancel()
	return l.request.release(ctx)
}
