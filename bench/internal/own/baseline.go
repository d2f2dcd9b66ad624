package own

import (
	"bytes"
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

// baseline describes the load's keys in a running cluster before the load.
type baseline struct {
	live, deleted map[uint32]uint64 // their versions
	purged        []uint64          // each group's highest purged version, above which new keys start
	restored      []uint64          // each group's kv.Stats.Base
	valueBytes    int               // the mean size of a sample of their values, or 0 if none was taken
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
	defer r.config.Waiting(func() string { return "the current versions of the load's keys" })()
	for begun := time.Now(); ; {
		points, err := r.readPoints(ctx)
		if err == nil {
			err = r.readBaseline(ctx, points)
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

func (r *Subject) readBaseline(ctx context.Context, from []admin.ReadPoint) (err error) {
	c, b := r.config, &r.base
	if c.Load.SM != load.KV {
		return nil
	}
	*b = baseline{live: map[uint32]uint64{}, deleted: map[uint32]uint64{}}
	if b.purged, err = r.purgedVersions(ctx, from); err != nil || c.CleanUp { // a new prefix has no keys
		return err
	}
	err = r.eachGroup(ctx, from, func(_ int, query querier) error { return b.addVersions(query, c) })
	if err != nil || c.Load.Reads == 0 {
		return err
	}
	return r.sampleValues(ctx, from)
}

// addVersions adds the keys of one group.
func (b *baseline) addVersions(query querier, c *Config) error {
	for from := uint64(0); ; {
		answer, err := query(kv.AppendQueryScan(nil, from, kv.ScanRowsMax, false))
		if err != nil {
			return err
		}
		page, err := kv.DecodeScanPage(answer)
		if err != nil {
			return err
		}
		for row, ok := page.Next(); ok; row, ok = page.Next() {
			if key, ours := c.parseKey(row.Key); ours && row.Present {
				b.live[key] = row.Version
			} else if ours {
				b.deleted[key] = row.Version
			}
		}
		if page.Err() != nil || page.NextRow == 0 {
			return page.Err()
		}
		from = page.NextRow
	}
}

// setFirstVersions records in plan which versions the keys get when they are created, unless that is always 1.
func (b *baseline) setFirstVersions(plan *load.Plan, c *Config) {
	if b.purged == nil || slices.Max(b.purged) == 0 && len(b.deleted) == 0 {
		return
	}
	plan.PurgedVersions = b.purged
	plan.FirstVersions = map[uint32]uint64{}
	for key, version := range b.deleted {
		plan.FirstVersions[key] = version + 1
	}
	for key, version := range b.live {
		if version <= b.purged[c.groupOf(key)] { // an update could reach the version of a new key
			plan.FirstVersions[key] = 0
		}
	}
}

// sampleValues finds the size of the values that the load will read, which an earlier load has chosen.
func (r *Subject) sampleValues(ctx context.Context, from []admin.ReadPoint) error {
	const sampleKeys = 32
	byGroup, n, sum := map[int][]uint32{}, 0, 0
	for key := range r.base.live {
		if int(key) < r.config.Load.Keys && n < sampleKeys {
			g := r.config.groupOf(key)
			byGroup[g] = append(byGroup[g], key)
			n++
		}
	}
	err := r.eachGroup(ctx, from, func(g int, query querier) error {
		for _, key := range byGroup[g] {
			a, err := query.get(r.config.keyName(key))
			if err != nil {
				return err
			}
			sum += len(a.Value)
		}
		return nil
	})
	r.base.valueBytes = sum / max(n, 1)
	return err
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
		if version, ok := b.deleted[key]; ok {
			return version, max(version, now[g])
		}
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

func (c *Config) parseKey(name []byte) (key uint32, ours bool) {
	if rest, ok := bytes.CutPrefix(name, []byte(c.keyPrefix())); ok {
		return load.ParseKey(rest)
	}
	return 0, false
}
