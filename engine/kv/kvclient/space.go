package kvclient

import (
	"cmp"
	"context"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/hidden"
)

// Compact purges the deleted keys and frees their space. It works in short steps, and returns the number of keys that
// it has purged, also after an error. Keys that are created afterwards start above every purged version, so a version no
// longer counts a key's writes.
func (c *Client) Compact(ctx context.Context) (purged uint64, err error) {
	pacer := newPacer()
	for _, g := range c.groups {
		p, err := g.read(ctx, kv.AppendQueryStats(nil))
		s, malformed := kv.DecodeStats(p)
		if err = cmp.Or(queryError(err), malformed); err != nil {
			return purged, err
		}
		n, err := compact(ctx, g, pacer, s.Deleted)
		if purged += n; err != nil {
			return purged, err
		}
	}
	return purged, nil
}

// compact stops after the given number of keys, so that it does not chase those that are being deleted meanwhile.
func compact(ctx context.Context, g group, pacer *upkeep.Pacer, deleted uint64) (purged uint64, err error) {
	pacer.Begin()
	for {
		r, err := execute(ctx, paced{group: g, pacer: pacer}, kv.AppendCompact(nil))
		step, _ := kv.DecodeStep(r)
		if purged += step.Keys; err != nil || !step.More || purged >= deleted {
			return purged, err
		}
	}
}

// execute is like do, but turns the result's status into an error.
func execute(ctx context.Context, g group, cmd []byte) (kv.Result, error) {
	r, err := do(ctx, g, cmd)
	return r, cmp.Or(err, statusError(r.Status))
}

// Policy says how Maintain limits the store's size.
type Policy struct {
	// Quota limits the sum of kv.Stats.Bytes, unless it is 0. Each group gets an equal share.
	Quota uint64
	// Compact compacts a group whenever its deleted keys outnumber a quarter of the live ones and 1,000, or when it has
	// any and has used nine tenths of its quota.
	Compact bool

	keepQuota
}

// keepQuota lets "paxbench serve" ignore Quota, and leave in force the quota that an earlier leader has set.
type keepQuota = hidden.Field[bool]

// Maintain applies p to the groups that node leads, until ctx ends. Run it on every node, with the same policy.
// Everything that it does goes through the log, so replicas agree even if their policies differ: the leader's applies.
func Maintain(ctx context.Context, node *engine.Node, p Policy) {
	groups := Local(node).groups
	p.Quota = (p.Quota + uint64(len(groups)) - 1) / uint64(len(groups))
	pacer := newPacer()
	for {
		for _, g := range groups {
			_ = maintain(ctx, leading{g.(local)}, pacer, p) // the next round tries again
		}
		if await.Sleep(ctx, max(100*time.Millisecond, time.Duration(len(groups))*time.Millisecond)) != nil {
			return
		}
	}
}

// leading is a local group whose commands fail at once unless this node leads.
type leading struct{ local }

func (l leading) do(ctx context.Context, cmd []byte) ([]byte, error) { return l.g.Propose(ctx, cmd) }

// maintain applies p, which has the group's share of the quota.
func maintain(ctx context.Context, g leading, pacer *upkeep.Pacer, p Policy) (err error) {
	s := g.g.StateSize()
	quota := p.Quota
	if *hidden.Get(&p.keepQuota) {
		quota = s.Quota
	}
	if s.Quota != quota {
		_, err = execute(ctx, g, kv.AppendQuota(nil, quota))
	}
	due := s.DeletedKeys > max(s.Keys/4, 1000) || s.DeletedKeys > 0 && quota > 0 && s.Bytes > quota/10*9
	if err == nil && p.Compact && due {
		_, err = compact(ctx, g, pacer, s.DeletedKeys)
	}
	return err
}
