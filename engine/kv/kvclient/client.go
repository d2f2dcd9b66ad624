// Package kvclient is a typed client for the key-value store of package kv, which "paxbench serve" runs.
//
// Every operation on one key is linearizable, and every write is executed exactly once. Besides the errors of this
// package, methods return the errors that packages engine and client share. After an error that matches
// ErrUnknown, the write may have been executed. After any other error, it was not; see engine.MayBeDone.
package kvclient

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

// Errors that describe the state of a key, or an invalid argument.
var (
	ErrNotFound   = errors.New("kv: the key has no value")
	ErrMismatch   = errors.New("kv: the key does not have the expected value")
	ErrNotCounter = errors.New("kv: the value is not a counter of 8 bytes")
	ErrKey        = fmt.Errorf(`kv: a key must have at most %d bytes, and must not start with \xff\xff`, kv.KeyBytesMax)
)

// ErrQuota is returned for a write that would take the store beyond its size quota. The write was not executed.
var ErrQuota = errors.New("kv: the store has reached its size quota: delete keys and run 'paxbench kv compact', or " +
	"raise --kv-quota on every node")

// reserved starts the keys that hold the records of idempotency keys.
const reserved = "\xff\xff"

// Entry is the state of a key.
type Entry struct {
	Key     string
	Value   []byte
	Version uint64 // rises with each write or deletion; it counts them unless the store is compacted
	Deleted bool   // set only by Watch
}

// Client reads and writes keys. It is safe for concurrent use.
type Client struct {
	groups []group // indexed by group ID - 1
	id     string  // the idempotency key, or ""
}

func (c *Client) groupOf(key string) (group, error) {
	if len(key) > kv.KeyBytesMax || strings.HasPrefix(key, reserved) {
		return nil, ErrKey
	}
	return c.groups[kv.GroupOf([]byte(key), len(c.groups))-1], nil
}

// Close closes the connections. It does not close the node of a Client made by Local.
func (c *Client) Close() error {
	var errs []error
	for _, g := range c.groups {
		errs = append(errs, g.close())
	}
	return errors.Join(errs...)
}

// Get returns the value of key, or ErrNotFound.
func (c *Client) Get(ctx context.Context, key string) (Entry, error) {
	g, err := c.groupOf(key)
	if err != nil {
		return Entry{}, err
	}
	a, err := get(ctx, g, []byte(key))
	if err != nil {
		return Entry{}, err
	}
	return Entry{Key: key, Value: a.Value, Version: a.Version}, statusError(a.Status)
}

func get(ctx context.Context, g group, key []byte) (kv.GetAnswer, error) {
	p, err := g.read(ctx, kv.AppendQueryGet(nil, key))
	if err != nil {
		return kv.GetAnswer{}, err
	}
	return kv.DecodeGetAnswer(p)
}

// Put sets the value of key, and returns its new version.
func (c *Client) Put(ctx context.Context, key string, value []byte) (version uint64, err error) {
	r, err := c.write(ctx, key, kv.AppendPut(nil, []byte(key), value))
	return r.Version, err
}

// Delete removes the value of key, and returns its new version. It returns ErrNotFound if there is no value.
func (c *Client) Delete(ctx context.Context, key string) (version uint64, err error) {
	r, err := c.write(ctx, key, kv.AppendDelete(nil, []byte(key)))
	return r.Version, err
}

// CompareAndSwap sets the value of key if its current value is old, and returns ErrMismatch otherwise. A nil old means
// that the key must have no value. In both cases it returns the key's version after the call.
func (c *Client) CompareAndSwap(ctx context.Context, key string, old, value []byte) (version uint64, err error) {
	r, err := c.write(ctx, key, kv.AppendCAS(nil, []byte(key), old, value))
	return r.Version, err
}

// Add adds delta to the counter at key, and returns the sum. A key without a value counts as 0.
func (c *Client) Add(ctx context.Context, key string, delta int64) (sum int64, err error) {
	r, err := c.write(ctx, key, kv.AppendIncr(nil, []byte(key), delta))
	if err != nil {
		return 0, err
	}
	sum, _ = r.Int()
	return sum, nil
}

func (c *Client) write(ctx context.Context, key string, cmd []byte) (r kv.Result, err error) {
	g, err := c.groupOf(key)
	if err != nil {
		return r, err
	}
	if c.id != "" {
		r, err = writeOnce(ctx, g, c.id, cmd)
	} else {
		r, err = do(ctx, g, cmd)
	}
	if err != nil {
		return r, err
	}
	if r.Status == kv.StatusTooLarge && r.Version > 0 {
		return r, ErrMismatch // only a failed compare-and-swap returns a value that may not fit in the reply
	}
	return r, statusError(r.Status)
}

func do(ctx context.Context, g group, cmd []byte) (kv.Result, error) {
	p, err := g.do(ctx, cmd)
	if err != nil {
		return kv.Result{}, err
	}
	if len(p) == 0 {
		return kv.Result{}, errors.New("kv: the cluster does not run the key-value store")
	}
	return kv.DecodeResult(p)
}

func statusError(s kv.Status) error {
	switch s {
	case kv.StatusOK:
		return nil
	case kv.StatusNotFound:
		return ErrNotFound
	case kv.StatusMismatch:
		return ErrMismatch
	case kv.StatusBadValue:
		return ErrNotCounter
	case kv.StatusQuota:
		return ErrQuota
	case kv.StatusReused:
		return ErrReused
	case kv.StatusBusy:
		return ErrOnceBusy
	case kv.StatusMalformed: // this package sends only valid commands
		return engine.ErrNotUpgraded
	}
	return fmt.Errorf("kv: the command was refused: %v", s)
}

// lastSlot returns the last slot that contains a command.
func lastSlot(ctx context.Context, g group) (wire.Slot, error) {
	p, err := g.read(ctx, kv.AppendQueryDigest(nil))
	if err != nil {
		return 0, err
	}
	d, err := kv.DecodeDigest(p)
	return d.Slot, err
}
