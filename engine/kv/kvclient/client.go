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
)

// Errors that describe the state of a key, or an invalid argument.
var (
	ErrNotFound   = errors.New("kv: the key has no value")
	ErrMismatch   = errors.New("kv: the key does not have the expected value")
	ErrNotCounter = errors.New("kv: the value is not a counter of 8 bytes")
	ErrKey        = fmt.Errorf(`kv: a key must have at most %d bytes, and must not start with \xff\xff`, kv.KeyBytesMax)
)

// ErrQuota is returned for a write that would take the store beyond its size quota, or grow it while the nodes are
// short of memory or disk space. The write was not executed.
var ErrQuota = errors.New("kv: the store has reached its size quota, or its nodes are short of memory or disk space " +
	"('paxbench status' says which): delete keys and run 'paxbench kv compact', or raise --kv-quota or that limit " +
	"on every node")

// errOldCluster is returned for a request that the store does not know, and therefore has not executed.
var errOldCluster = fmt.Errorf("kv: the cluster runs a release before v0.9.0, or --hold-upgrade keeps it below level 6, "+
	"so the request was not executed (see docs/operate/older-releases.md): %w", engine.ErrNotUpgraded)

// reserved starts the keys that hold the records of idempotency keys and the queues of locks.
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
	id     *string // the idempotency key, or nil

	nodes nodes
	open  context.Context // ends with Close
	close context.CancelFunc

	watchPages
}

func newClient(n nodes) *Client {
	c := &Client{nodes: n}
	c.open, c.close = context.WithCancel(context.Background())
	return c
}

func (c *Client) groupOf(key string) (group, error) {
	if len(key) > kv.KeyBytesMax || strings.HasPrefix(key, reserved) {
		return nil, ErrKey
	}
	return c.groups[kv.GroupOf([]byte(key), len(c.groups))-1], nil
}

// Close ends the watches, gives up the locks without releasing them, and closes the connections. It
// does not close the node of a Client made by Local.
func (c *Client) Close() error {
	c.close()
	c.nodes.close()
	var errs []error
	for _, g := range c.groups {
		errs = append(errs, g.close())
	}
	return errors.Join(errs...)
}

// Get returns the value of key, or ErrNotFound with the key's version and a nil Value.
func (c *Client) Get(ctx context.Context, key string) (Entry, error) {
	g, err := c.groupOf(key)
	if err != nil {
		return Entry{}, err
	}
	a, err := get(ctx, g, []byte(key))
	if err != nil {
		return Entry{}, err
	}
	if a.Status != kv.StatusOK {
		a.Value = nil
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

// PutOptions are the conditions and the time to live of a put.
type PutOptions = kv.PutOptions

// PutWith is like Put, but takes options. If a condition does not hold, it returns ErrMismatch and the key's version.
func (c *Client) PutWith(ctx context.Context, key string, value []byte, o PutOptions) (version uint64, err error) {
	if o.TTL < 0 {
		return 0, fmt.Errorf("%w: the time to live is %v", engine.ErrInvalid, o.TTL)
	}
	r, err := c.write(ctx, key, appendPut(key, value, o))
	return r.Version, err
}

// appendPut encodes a put as the simplest command that has the options.
func appendPut(key string, value []byte, o PutOptions) []byte {
	switch o {
	case PutOptions{}:
		return kv.AppendPut(nil, []byte(key), value)
	case PutOptions{IfAbsent: true}:
		return kv.AppendCAS(nil, []byte(key), nil, value)
	}
	return kv.AppendPutIf(nil, []byte(key), value, o)
}

// DeleteIf is like Delete, but returns ErrMismatch and the key's version if that is not the given one.
func (c *Client) DeleteIf(ctx context.Context, key string, version uint64) (uint64, error) {
	r, err := c.write(ctx, key, kv.AppendDeleteIf(nil, []byte(key), version))
	return r.Version, err
}

// DeletePrefix removes the values of all keys that start with prefix, and returns their number. It works in short steps,
// between which other writes go on, so it is not atomic. An error matches engine.ErrUnknown if some keys were deleted.
//
// An empty prefix, which usually means that a variable is not set, fails with engine.ErrInvalid.
func (c *Client) DeletePrefix(ctx context.Context, prefix string) (deleted uint64, err error) {
	if prefix == "" {
		return 0, fmt.Errorf("kv: an empty prefix would delete every key, so nothing was deleted: name a prefix: %w",
			engine.ErrInvalid)
	}
	if _, err := c.groupOf(prefix); err != nil {
		return 0, err
	}
	pacer := newPacer()
	for _, g := range c.groups {
		for n, step := 0, (kv.Step{More: true}); step.More && err == nil; n++ {
			id := c.id
			steps := paced{group: g, pacer: pacer}
			if id != nil && n > 0 { // a receipt does not hold the next key, so only the header may name it
				id = new(fmt.Sprintf("%s\x00%d", *id, n))
				steps.from = step.Next
				step.Next = nil
			}
			var r kv.Result
			if r, err = doWrite(ctx, steps, id, kv.AppendDeletePrefix(nil, []byte(prefix), step.Next)); err == nil {
				err = statusError(r.Status)
			}
			if err == nil {
				step, err = kv.DecodeStep(r)
				deleted += step.Keys
			}
		}
	}
	if err != nil && deleted > 0 {
		err = fmt.Errorf("%w: the deletion stopped after %d keys: %v", engine.ErrUnknown, deleted, err)
	}
	return deleted, err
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
	if r, err = doWrite(ctx, g, c.id, cmd); err != nil {
		return r, err
	}
	if r.Status == kv.StatusTooLarge && r.Version > 0 {
		return r, ErrMismatch // only a failed compare-and-swap returns a value that may not fit in the reply
	}
	return r, statusError(r.Status)
}

// doWrite executes a write with the idempotency key id, if that is not nil.
func doWrite(ctx context.Context, g group, id *string, cmd []byte) (r kv.Result, err error) {
	if id != nil && *id == "" {
		return r, fmt.Errorf("%w: the idempotency key is empty", engine.ErrInvalid)
	}
	// These two are refused if others' results have filled the reply. They are repeated until they fit or ctx ends.
	crowds := kv.Op(cmd[0]) == kv.OpMulti || kv.Op(cmd[0]) == kv.OpDeletePrefix
	for {
		if id != nil {
			r, err = writeOnce(ctx, g, *id, cmd)
		} else {
			r, err = do(ctx, g, cmd)
		}
		if err != nil || r.Status != kv.StatusTooLarge || !crowds {
			return r, err
		}
	}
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
		return errOldCluster
	}
	return fmt.Errorf("kv: the command was refused: %v", s)
}

// queryError explains the rejection of a query, because this package sends only valid ones.
func queryError(err error) error {
	if errors.Is(err, kv.ErrQuery) {
		return errOldCluster
	}
	return err
}
