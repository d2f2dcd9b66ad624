package kvclient

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/clock"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/internal/changes"
	"github.com/paxbench/paxbench/engine/kv/internal/receipts"
	"github.com/paxbench/paxbench/internal/base/await"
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
// The store remembers an id for at least 10 minutes. Such a write costs two more reads with Local, or while a member runs
// v0.3.0. In the second case, it fails with engine.ErrBusy if other writes to the key keep intervening.
// The returned client shares c's connections.
func (c *Client) Once(id string) *Client {
	once := *c
	once.id = &id
	return &once
}

// writeOnce executes cmd unless the store has a receipt for id.
func writeOnce(ctx context.Context, g group, id string, cmd []byte) (kv.Result, error) {
	// A node writes for HTTP clients, which have not chosen a new build. Watches of v0.3.0 skip kv.OpOnce, so the node
	// prefers the commands of that release. They need to predict a version, which jumps after a restore.
	if l, ok := g.(local); ok && l.neverRestored(ctx) {
		r, err := emulateOnce(ctx, g, id, cmd, localOnceAttempts)
		if !errors.Is(err, errContended) && !errors.Is(err, engine.ErrNotUpgraded) && !errors.Is(err, engine.ErrTooLarge) {
			return r, err
		}
	}
	now, err := clusterTime(ctx, g)
	if err != nil {
		return kv.Result{}, err
	}
	r, err := do(ctx, g, kv.AppendOnce(nil, id, now, cmd))
	if err == nil && r.Status == kv.StatusMalformed {
		return emulateOnce(ctx, g, id, cmd, onceAttempts)
	}
	return r, err
}

// neverRestored reports whether it is certain that the store's versions have never jumped. That cannot change while the
// node runs, because a linearizable read follows the jump.
func (l local) neverRestored(ctx context.Context) bool {
	base := l.learned.base.Load()
	if base == nil {
		p, err := l.read(ctx, kv.AppendQueryStats(nil))
		stats, malformed := kv.DecodeStats(p)
		if err != nil || malformed != nil {
			return false
		}
		base = &stats.Base
		l.learned.base.Store(base)
	}
	return *base == 0
}

// clockReading is the cluster's Unix time, and the value of clock.Lease when it arrived. That clock counts a suspend.
type clockReading struct{ cluster, at int64 }

// clusterTime returns the time of a majority of the nodes' clocks. A receipt with the time of one wrong clock would evict
// other callers' receipts early, or be evicted early itself.
func clusterTime(ctx context.Context, g group) (time.Time, error) {
	cached := g.clock()
	c := cached.Load()
	for c == nil || time.Duration(clock.Lease()-c.at) > clockReadingLife {
		p, err := g.read(ctx, []byte{changes.QueryTime})
		seconds, n := binary.Varint(p)
		switch {
		case errors.Is(err, kv.ErrQuery): // older builds don't tell their time
			seconds = time.Now().Unix()
		case err != nil:
			return time.Time{}, err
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

// The rest of this file serves clusters and watches that are not upgraded. It maintains the lists of receipts that
// package kv describes, as v0.3.0 does.

// onceAttempts bounds how often a write starts again because another write intervened.
const onceAttempts, localOnceAttempts = 200, 8

var errContended = fmt.Errorf("kv: the key changes too often for a write with an idempotency key: try again later: %w",
	engine.ErrBusy)

// receipt records the result of one write. It is stored in little endian.
type receipt struct {
	ID      [16]byte // hash of the idempotency key
	Command [8]byte  // hash of the command
	Time    int64    // seconds since 1970
	Status  kv.Status
	Version uint64
	Sum     [8]byte // the result of an increment
}

// emulateOnce executes cmd and stores its receipt in one atomic command, unless the receipt exists. The result must be
// known beforehand for that, so emulateOnce reads the key, and tries again if the key or the list changes meanwhile.
func emulateOnce(ctx context.Context, g group, id string, cmd []byte, attempts int) (kv.Result, error) {
	c, _ := kv.DecodeCommand(cmd)
	if !slices.Contains([]kv.Op{kv.OpPut, kv.OpDelete, kv.OpCAS, kv.OpIncr}, c.Op) { // predict knows only these
		return kv.Result{}, engine.ErrNotUpgraded
	}
	idSum, cmdSum := sha256.Sum256([]byte(id)), sha256.Sum256(cmd)
	listKey := append([]byte(reserved), idSum[16:18]...)
	for range attempts {
		at, err := clusterTime(ctx, g)
		if err != nil {
			return kv.Result{}, err
		}
		r := receipt{ID: [16]byte(idSum[:]), Command: [8]byte(cmdSum[:]), Time: at.Unix()}
		list, err := get(ctx, g, listKey)
		if err != nil {
			return kv.Result{}, err
		}
		all := make([]receipt, len(list.Value)/receipts.Bytes)
		size, err := binary.Decode(list.Value, binary.LittleEndian, all)
		if err != nil {
			return kv.Result{}, err
		}
		if i := slices.IndexFunc(all, func(old receipt) bool { return old.ID == r.ID }); i >= 0 {
			if all[i].Command != r.Command {
				return kv.Result{}, ErrReused
			}
			return all[i].result(), nil
		}
		kept, ok := receipts.Trim(list.Value[:size], receipts.Kept, r.Time, false)
		if !ok {
			if receipts.NeedsMarker(kept, r.Time) { // if this fails, the next write that is refused adds the marker
				_, _ = do(ctx, g, kv.AppendCAS(nil, listKey, list.Value, receipts.AppendMarker(slices.Clip(kept), r.Time)))
			}
			return kv.Result{}, ErrOnceBusy
		}
		now, err := get(ctx, g, c.Key)
		if err != nil {
			return kv.Result{}, err
		}
		r.predict(&c, &now)
		value, err := binary.Append(slices.Clip(kept), binary.LittleEndian, r)
		if err != nil {
			return kv.Result{}, err
		}
		outcome, err := do(ctx, g, kv.AppendMulti(nil, []kv.Guard{
			{Kind: kv.GuardVersion, Key: listKey, Version: list.Version},
			{Kind: kv.GuardVersion, Key: c.Key, Version: now.Version},
		}, [][]byte{cmd, kv.AppendPut(nil, listKey, value)}, nil))
		switch {
		case err != nil:
			return kv.Result{}, err
		case outcome.Status == kv.StatusOK:
			return r.result(), nil
		case outcome.Status != kv.StatusGuard && outcome.Status != kv.StatusTooLarge: // others' results filled the block
			return kv.Result{}, statusError(outcome.Status)
		}
	}
	return kv.Result{}, errContended
}

// predict fills in the result that c has if its key is in the state now.
func (r *receipt) predict(c *kv.Command, now *kv.GetAnswer) {
	present := now.Status == kv.StatusOK
	r.Version = now.Version
	switch {
	case c.Op == kv.OpDelete && !present:
		r.Status = kv.StatusNotFound
	case c.Op == kv.OpCAS && (present != c.Expect || !bytes.Equal(now.Value, c.Old)):
		r.Status = kv.StatusMismatch
	case c.Op == kv.OpIncr && present && len(now.Value) != 8:
		r.Status = kv.StatusBadValue
	default:
		r.Version++
	}
	if c.Op == kv.OpIncr {
		copy(r.Sum[:], now.Value)
		binary.LittleEndian.PutUint64(r.Sum[:], binary.LittleEndian.Uint64(r.Sum[:])+uint64(c.Delta))
	}
}

func (r *receipt) result() kv.Result {
	return kv.Result{Status: r.Status, Version: r.Version, Value: r.Sum[:]}
}
