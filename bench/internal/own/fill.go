package own

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/internal/ops/admin"
)

// The values of Config.Fill, and the size limit for FillAuto. Package bench describes them.
const (
	FillAuto     = "auto"
	FillAlways   = "always"
	FillNever    = "never"
	FillBytesMax = 512 << 20
)

// fillApplyLimit is how long a run waits for all replicas to apply the writes that filled the store.
const fillApplyLimit = 30 * time.Second

// filled is the outcome of writing the load's keys before the warm-up.
type filled struct {
	full   bool         // every key exists
	keys   uint64       // number of keys written
	ledger *load.Ledger // records these writes; nil after addTo has merged it into the load's ledger
}

// addTo merges the writes that filled the store into the load's ledger l, so that the audit checks them too.
func (f *filled) addTo(l *load.Ledger) error {
	writes := f.ledger
	if f.ledger = nil; writes == nil {
		return nil
	}
	return l.Merge(writes)
}

// storeBytes returns the expected size of all keys and values.
func (c *Config) storeBytes() float64 {
	return float64(c.Load.Keys) * (load.KeySize + c.Load.Values.Sizes.Mean())
}

// wantsFill reports whether the settings ask for the store to be filled. The caller must still check the size limit.
func (c *Config) wantsFill() bool {
	return c.Load.SM == load.KV && c.Fill != FillNever &&
		(c.Fill == FillAlways || !c.Running || c.Load.Reads > 0)
}

func (c *Config) tooLargeToFill() bool { return c.Fill != FillAlways && c.storeBytes() > c.FillBytes }

// fill writes the keys of the load. It uses its own sessions. It counts a key when it
// queues the write, which is a few blocks ahead of the acknowledgements.
func fill(ctx context.Context, nodes admin.Nodes, of *load.Config, tally *runner.Tally) (filled, error) {
	l := load.Config{Clients: 1, Groups: of.Groups, Keys: of.Keys, Values: of.Values, Seed: of.Seed}
	hidden.In(&l).KeyPrefix = hidden.In(of).KeyPrefix
	targets, err := dial(ctx, nodes, nil, l)
	if err != nil {
		return filled{}, err
	}
	tally.Restart(l.Keys)
	ledger, err := load.Fill(ctx, l, targets, func(uint32) bool {
		tally.Done.Add(1)
		return false
	})
	if err = errors.Join(err, load.Close(targets)); err != nil {
		return filled{}, fmt.Errorf("bench: filling the store (--fill never skips this): %w", err)
	}
	return filled{full: true, keys: ledger.Acked, ledger: ledger}, nil
}

// fill fills the store if the settings ask for it. A generator does the writing if this process can reach the nodes
// only through forwarded ports, which a client would leave at the first redirection.
func (r *Subject) fill(ctx context.Context) (err error) {
	c := r.config
	if !c.wantsFill() || c.tooLargeToFill() {
		return nil
	}
	tally, over := c.Counting("the store to be filled")
	defer over()
	begun := time.Now()
	if r.cluster == nil || r.site.Load[0].Direct() {
		r.filled, err = fill(ctx, r.nodes, &c.Load, tally)
	} else {
		var keys []uint64
		if keys, err = ask[uint64](ctx, r.generators, request{Fill: true}, tally); err == nil {
			r.filled = filled{full: true, keys: keys[0]}
		}
	}
	if err != nil {
		return r.refused(ctx, err)
	}
	r.awaitApplied(ctx)
	c.Debug("filled the store with %d keys in %s", r.filled.keys, time.Since(begun).Round(time.Millisecond))
	return ctx.Err()
}

// awaitApplied waits for all replicas to apply the writes so far. Otherwise stale reads would find keys missing, and the
// work of applying would count as a cost of the load. The audit reports a replica that does not catch up.
func (r *Subject) awaitApplied(ctx context.Context) {
	if r.cluster != nil {
		applying, cancel := context.WithTimeout(ctx, fillApplyLimit)
		defer cancel()
		_, _ = r.nodes.ConvergedGroups(applying)
	}
}

// describeStore records whether the store was filled.
func (r *Subject) describeStore(out *result.Result) {
	c := r.config
	if c.Load.SM != load.KV {
		return
	}
	if out.Store == nil {
		out.Store = &result.Store{}
	}
	out.Store.Full, out.Store.Filled = r.filled.full, r.filled.keys
	if c.wantsFill() && c.tooLargeToFill() {
		out.Validity.Notes = append(out.Validity.Notes, fmt.Sprintf(
			"the store was not filled first, because its keys and values take %s; use fewer --keys, or --fill always",
			result.Bytes(c.storeBytes())))
	}
}
