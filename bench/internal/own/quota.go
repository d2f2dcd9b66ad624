package own

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// A store at its quota refuses the writes of all its users. A load therefore starts only if its keys fit well below the
// quota, and ends if the store gets there anyway, through inserts, a user's workload or other clients.
const (
	quotaShare  = 0.7
	insertShare = 0.8                   // inserts cannot take the store beyond this, however late the guard is
	keyOverhead = 32                    // see kv.Stats.Bytes
	guardPause  = 10 * time.Millisecond // between two readings of the store's size
	guardGroups = 16                    // the most groups in one reading, which bounds the guard's own load
)

const freeSpace = "raise serve --kv-quota, or delete keys and run 'paxbench kv compact'"

// room describes the space in one group.
type room struct {
	kv.Stats
	growth float64 // the most that the load's keys can add to Bytes, without inserts
}

func (s room) free() float64 { return max(quotaShare*float64(s.Quota)-float64(s.Bytes), 0) }

// guard ends a load before it fills the store.
type guard struct {
	rooms   []room // by group, before the load; nil if the load needs no guard
	tripped error  // why it ended the load, or nil

	insertsMax uint64 // see load.Plan.InsertsMax
}

// checkInserts trips the guard if a client ran out of new keys, so that its inserts became updates.
func (g *guard) checkInserts(l *load.Result) {
	if g.insertsMax > 0 && l.Reached.Inserts*uint64(l.Config.Clients) > g.insertsMax {
		g.tripped = cmp.Or(g.tripped, fmt.Errorf("the store's quota had space for only %d inserts, so further ones "+
			"overwrote them; write less, or raise serve --kv-quota", g.insertsMax))
	}
}

// insertsThatFit returns how many consecutive keys the load can insert before a group could exceed insertShare.
func (c *Config) insertsThatFit(rooms []room) (n uint64) {
	fit := make([]float64, len(rooms))
	for g, s := range rooms {
		fit[g] = math.Inf(1)
		if s.Quota > 0 {
			fit[g] = (insertShare*float64(s.Quota) - float64(s.Bytes) - s.growth) / c.keyBytes()
		}
	}
	for key := uint32(c.Load.Keys); key < load.KeysMax; key++ {
		g := c.groupOf(key)
		fit[g]--
		if fit[g] < 0 {
			break
		}
		n++
	}
	return n
}

func (query querier) stats() (kv.Stats, error) {
	answer, err := query(kv.AppendQueryStats(nil))
	if errors.Is(err, client.ErrInvalid) { // a build without quotas
		return kv.Stats{}, nil
	} else if err != nil {
		return kv.Stats{}, err
	}
	return kv.DecodeStats(answer)
}

// keyBytes returns the most that one key of the load counts towards the quota.
func (c *Config) keyBytes() float64 {
	return float64(len(c.keyPrefix()) + load.KeySize + c.Load.Values.Sizes.Max() + keyOverhead)
}

// writesMax returns about how many writes the run makes at most, which may be infinitely many.
func (c *Config) writesMax() float64 {
	l := &c.Load
	warmup := (l.Warmup + l.Settle).Seconds()
	switch {
	case c.wantsFill() && !c.tooLargeToFill():
	case l.Reads == 1:
		return 0
	case c.Sliced || len(l.Bursts) > 0:
	case l.Ops > 0 && (l.Rate > 0 || warmup == 0):
		return float64(l.Ops) + l.Rate*warmup
	case l.Rate > 0:
		return l.Rate * (warmup + l.Duration.Seconds())
	}
	return math.Inf(1)
}

func (r *Subject) readRooms(ctx context.Context, from []admin.ReadPoint) ([]room, error) {
	c, rooms := r.config, make([]room, len(from))
	keys := sync.OnceValue(func() []float64 {
		n := make([]float64, len(from))
		for key := range uint32(c.Load.Keys) {
			n[c.groupOf(key)]++
		}
		return n
	})
	return rooms, r.eachGroup(ctx, from, func(g int, query querier) (err error) {
		s := &rooms[g]
		if s.Stats, err = query.stats(); err != nil || s.Quota == 0 || c.Load.SM != load.KV {
			return err
		}
		s.growth = min(keys()[g], c.writesMax()) * c.keyBytes()
		return nil
	})
}

// admit returns an error if the load does not fit, and otherwise arms the guard if the load can grow the store.
func (r *Subject) admit(rooms []room) error {
	c := r.config
	for g, s := range rooms {
		if s.growth > s.free() {
			remedy := freeSpace
			if fit := int(0.9 * s.free() / c.keyBytes() * float64(len(rooms))); fit > 0 && fit < c.Load.Keys {
				remedy = fmt.Sprintf("use --keys %d, or a smaller --value-size", fit)
				if s.Deleted > 0 {
					remedy += fmt.Sprintf(", or free the space of %d deleted keys with 'paxbench kv compact'", s.Deleted)
				}
			}
			return fmt.Errorf("bench: %s; nothing was written: %s", inGroup(g, len(rooms), fmt.Sprintf(
				"the load could add %s to the store's %s, and must stay below %.0f%% of its quota of %s", result.Bytes(s.growth),
				result.Bytes(float64(s.Bytes)), 100*quotaShare, result.Bytes(float64(s.Quota)))), remedy)
		}
		if r.program != nil && s.Quota > 0 && s.free() == 0 {
			return fmt.Errorf("bench: the store has used over %.0f%% of its quota, and the workload could fill it; nothing was "+
				"written: %s", 100*quotaShare, freeSpace)
		}
		mayGrow := s.growth > 0 || c.Load.Inserts() || r.program != nil
		if s.Quota > 0 && mayGrow {
			r.guard.rooms = rooms
		}
	}
	if r.guard.rooms != nil && c.Load.Inserts() {
		r.guard.insertsMax = c.insertsThatFit(rooms)
		if r.guard.insertsMax == 0 {
			return errors.New("bench: the store is too close to its quota for the load's inserts; nothing was written: " + freeSpace)
		}
	}
	return nil
}

// guarded returns a context that ends when the guard trips. r.guard.tripped may be read once release has returned.
func (r *Subject) guarded(ctx context.Context) (_ context.Context, release func()) {
	if r.guard.rooms == nil {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	found := make(chan error, 1)
	go func() { // it watches every node, because any may fail or lag
		found <- cmp.Or(await.Each(r.clientView().Addrs, func(_ int, addr string) error {
			defer cancel()
			return r.watchQuota(ctx, addr)
		})...)
	}()
	return ctx, func() {
		cancel()
		r.guard.tripped = <-found
	}
}

// watchQuota returns an error once a node's store has grown too close to its quota, or nil when ctx ends.
func (r *Subject) watchQuota(ctx context.Context, addr string) (tripped error) {
	rooms := r.guard.rooms
	watch := func(query func(wire.GroupID, []byte) ([]byte, error)) error {
		for g := 0; ; g = (g + 1) % len(rooms) {
			s, err := querier(func(req []byte) ([]byte, error) { return query(wire.GroupID(g+1), req) }).stats()
			if err != nil {
				return err
			}
			if used := float64(s.Bytes) / float64(s.Quota); s.Quota > 0 && used > quotaShare && s.Bytes > rooms[g].Bytes {
				tripped = fmt.Errorf("the load was stopped, because the store had grown to %.0f%% of its quota; write less, "+
					"or raise serve --kv-quota", 100*used)
				return nil
			}
			if g < len(rooms)-1 && (g+1)%guardGroups != 0 {
				continue
			}
			if err := await.Sleep(ctx, guardPause); err != nil {
				return err
			}
		}
	}
	for r.scan(ctx, addr, watch) != nil {
		if await.Sleep(ctx, sampleEvery) != nil {
			break
		}
	}
	return tripped
}
