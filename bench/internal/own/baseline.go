package own

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// baseline describes the versions at which new keys start in a running cluster.
type baseline struct {
	purged   []uint64 // each group's highest purged version, above which new keys start
	restored []uint64 // each group's kv.Stats.Base
}

// querier sends a query to one replica of a group.
type querier func(req []byte) ([]byte, error)

// prepareStore reads the baseline of a running cluster's store, and checks that the load fits into its quota.
func (r *Subject) prepareStore(ctx context.Context) error {
	if r.machine != kvMachine {
		return nil
	}
	if err := r.choosePrefix(ctx); err != nil {
		return err
	}
	defer r.config.Waiting(func() string { return "the store's versions and free space" })()
	for begun := time.Now(); ; {
		points, err := r.readPoints(ctx)
		if err == nil && r.config.Load.SM == load.KV {
			r.base.purged, err = r.purgedVersions(ctx, points)
		}
		var rooms []room
		if err == nil {
			rooms, err = r.readRooms(ctx, points)
		}
		if err == nil {
			for _, room := range rooms {
				r.base.restored = append(r.base.restored, room.Base)
			}
			return r.admit(rooms)
		}
		if time.Since(begun) > electLimit {
			return fmt.Errorf("bench: before the load: %w", err)
		}
		if err := await.Sleep(ctx, remotePause); err != nil {
			return err
		}
	}
}

// eachGroup calls fn for each zero-based group g, with the replica in from[g], which has every acknowledged write.
func (r *Subject) eachGroup(ctx context.Context, from []admin.ReadPoint, fn func(g int, query querier) error) error {
	for _, addr := range r.answering() {
		if !slices.ContainsFunc(from, func(p admin.ReadPoint) bool { return p.By.Addr == addr }) {
			continue
		}
		err := r.scan(ctx, addr, func(query func(wire.GroupID, []byte) ([]byte, error)) error {
			for g, p := range from {
				if p.By.Addr != addr {
					continue
				}
				if err := fn(g, func(req []byte) ([]byte, error) { return query(wire.GroupID(g+1), req) }); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// setPurgedVersions records in plan which versions the keys get when they are created, unless that is always 1.
func (b *baseline) setPurgedVersions(plan *load.Plan) {
	if b.purged != nil && slices.Max(b.purged) > 0 {
		plan.PurgedVersions = b.purged
	}
}

func (query querier) get(key []byte) (kv.GetAnswer, error) {
	answer, err := query(kv.AppendQueryGet(nil, key))
	if err != nil {
		return kv.GetAnswer{}, err
	}
	return kv.DecodeGetAnswer(answer)
}

// purgedVersions returns each group's highest purged version, which is the version of a key that was never written.
func (r *Subject) purgedVersions(ctx context.Context, from []admin.ReadPoint) ([]uint64, error) {
	purged := make([]uint64, len(from))
	return purged, r.eachGroup(ctx, from, func(g int, query querier) error {
		a, err := query.get([]byte(rand.Text()))
		purged[g] = a.Version
		return err
	})
}

// allowForCompaction tells the ledger at which versions the new keys started. The audit would otherwise take the purged
// versions for duplicated writes.
func (r *Subject) allowForCompaction(ctx context.Context, from []admin.ReadPoint) error {
	b := &r.base
	if b.purged == nil {
		return nil
	}
	now, err := r.purgedVersions(ctx, from)
	if err != nil {
		return err
	}
	hidden.In(r.loaded.Ledger).RestoredVersion = func(key uint32) uint64 { return b.restored[r.config.groupOf(key)] }
	hidden.In(r.loaded.Ledger).AbsentVersions = func(key uint32) (lowest, highest uint64) {
		g := r.config.groupOf(key)
		return b.purged[g], now[g]
	}
	if slices.Equal(b.purged, now) || r.filled.full || r.config.Load.Reads == 0 {
		return nil
	}
	for _, rec := range r.recordings {
		if rec.read != nil && rec.read.Verdict() == result.Violated {
			rec.err = errors.New("it shows a violation, which a compaction during the load may explain, because that " +
				"changes the versions of missing keys; repeat the load with --fill always")
		}
	}
	return nil
}

func (c *Config) keyName(key uint32) []byte { return load.AppendKey([]byte(c.keyPrefix()), key) }

// groupOf returns the zero-based group of a key.
func (c *Config) groupOf(key uint32) int {
	return int(kv.GroupOf(c.keyName(key), max(c.Load.Groups, 1))) - 1
}
