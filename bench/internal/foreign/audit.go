package foreign

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/system"
	"github.com/paxbench/paxbench/internal/await"
)

// findings is the outcome of the audit of one generator's keys, or the sum for all generators.
type findings struct {
	Acked, Unknown uint64 // writes with these outcomes
	Keys, Ops      int    // keys and operations that were checked for linearizability
	Reads          int    // how many of Ops are reads by the load
	Lost           int    // acknowledged writes that a key's final value lacks
	Wrong          int    // reads of impossible values
	Stale          int    // reads that contradict linearizability

	// These lists hold up to examplesMax descriptions each.
	Losses, Wrongs, Stales []string

	Incomplete string // why some keys could not be checked for losses, or ""
	Cut        int64  // when the history became full, from the start of the last measurement, or never
	Sample     []op   // see request.Sample
}

const examplesMax = 3

func addExamples(to []string, more ...string) []string {
	to = append(to, more...)
	return to[:min(len(to), examplesMax)]
}

func (f *findings) add(o *findings) {
	f.Acked, f.Unknown, f.Keys, f.Ops = f.Acked+o.Acked, f.Unknown+o.Unknown, f.Keys+o.Keys, f.Ops+o.Ops
	f.Reads += o.Reads
	f.Lost, f.Wrong, f.Stale = f.Lost+o.Lost, f.Wrong+o.Wrong, f.Stale+o.Stale
	f.Losses, f.Wrongs = addExamples(f.Losses, o.Losses...), addExamples(f.Wrongs, o.Wrongs...)
	f.Stales = addExamples(f.Stales, o.Stales...)
	f.Incomplete = cmp.Or(o.Incomplete, f.Incomplete)
	f.Cut, f.Sample = min(f.Cut, o.Cut), append(f.Sample, o.Sample...)
}

// check adds the findings for one key. final holds the audit's reads of the key, oldest first.
func (f *findings) check(h *history, key uint32, ops, final []op) {
	name := "key " + string(load.AppendKey(nil, key)) + ": "
	for _, o := range ops {
		if o.Invoke <= h.cut && o.Kind != failed {
			f.Ops++
		}
		if o.Kind == read {
			f.Reads++
		}
	}
	f.Keys++
	if h.cut == never {
		ops = slices.Concat(ops, final)
	}
	r := newRegister(ops)
	if len(final) > 0 {
		last := final[len(final)-1]
		// After the cut, the history forgets the writes that were replaced.
		pruned := h.cut != never && r.values[last.Stamp] == nil && last.Stamp != garbled
		why := r.impossible(last)
		if why == "" || pruned && !h.forgot {
			if n, write := r.lost(last.Stamp); n > 0 {
				why, f.Lost = "", f.Lost+n
				f.Losses = addExamples(f.Losses, fmt.Sprintf("%s%s was acknowledged, but the key holds %s", name,
					valueName(write.Stamp), earlierName(last.Stamp)))
			}
		}
		if pruned && h.forgot {
			f.Incomplete = "too many writes had an unknown outcome"
		} else if why != "" && h.cut != never {
			r.wrong = append(r.wrong, why)
		}
	}
	if f.Wrong += len(r.wrong); len(r.wrong) > 0 {
		f.Wrongs = addExamples(f.Wrongs, name+r.wrong[0])
	}
	if n, example := r.stale(); n > 0 {
		f.Stale, f.Stales = f.Stale+n, addExamples(f.Stales, name+example)
	}
}

func earlierName(s load.Stamp) string {
	if s == absent {
		return "no value"
	}
	return "an earlier value, " + valueName(s)
}

// rereadAfter is how long the audit waits before it reads a key again that seems to have lost a write. A system whose
// strongest read can be stale must not be accused of a loss because of one such read.
const rereadAfter = time.Second

// audit reads back every key that the load wrote, and checks the history.
func (g *generator) audit(ctx context.Context, sample int) *findings {
	h := g.history
	ops := h.byKey()
	keys := slices.Sorted(maps.Keys(ops))
	written := slices.DeleteFunc(slices.Clone(keys), func(key uint32) bool {
		return !slices.ContainsFunc(ops[key], func(o op) bool { return o.Kind != read })
	})
	final := map[uint32][]op{}
	err := g.readBack(ctx, written, final)
	suspects := slices.DeleteFunc(written, func(key uint32) bool {
		var f findings
		f.check(h, key, ops[key], final[key])
		return f.Lost == 0
	})
	if len(suspects) > 0 {
		_ = await.Sleep(ctx, min(rereadAfter, g.spec.GiveUp))
		err = cmp.Or(g.readBack(ctx, suspects, final), err)
	}
	for _, key := range suspects {
		if len(final[key]) < 2 && !g.spec.Linearizable { // the loss is unconfirmed, and err says why
			delete(final, key)
		}
	}
	f := &findings{Acked: h.counts[acked], Unknown: h.counts[unknown], Cut: never}
	for _, key := range keys {
		f.check(h, key, ops[key], final[key])
	}
	if err != nil {
		f.Incomplete = err.Error()
	}
	if h.cut != never {
		f.Cut = h.cut - g.measuring
	}
	shares := max(g.first.Part.KeyShares, 1)
	f.Sample = g.sample(keys, ops, final, (sample+shares-1)/shares)
	return f
}

// readBack reads keys with the strongest read, and appends the reads to final. It uses a new client, because the
// load's clients may still be waiting for a connection that a fault broke.
func (g *generator) readBack(ctx context.Context, keys []uint32, final map[uint32][]op) error {
	if len(keys) == 0 {
		return nil
	}
	var c system.Client
	cluster := g.spec.Cluster
	if cluster.ToLeader() { // no router moves this client, so it must not stay with one node
		cluster.Options = maps.Clone(cluster.Options)
		cluster.Options[system.Routing.Name] = "stock"
	}
	err := g.persist(ctx, []uint32{0}, func(ctx context.Context, _ uint32, _ int) (err error) {
		c, err = g.system.Dial(ctx, cluster, 0)
		return err
	})
	if err != nil {
		return fmt.Errorf("no client could connect: %w", err)
	}
	defer c.Close()
	var mu sync.Mutex
	g.tally.Restart(len(keys))
	err = g.persist(ctx, keys, func(ctx context.Context, key uint32, _ int) error {
		o, err := g.get(ctx, c, key, false)
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			final[key] = append(final[key], o)
			g.tally.Done.Add(1)
		}
		return err
	})
	if err != nil {
		left := len(keys) - int(g.tally.Done.Load())
		return fmt.Errorf("%d of %d keys could not be read back: %w", left, len(keys), err)
	}
	return nil
}

// Limits for the fill and the read-back.
const (
	bulkInflight = 256
	attemptLimit = 5 * time.Second
	retryPause   = 50 * time.Millisecond
)

// persist calls do for all keys, concurrently, and repeats the calls that fail. It gives up once a key has failed for
// the time spec.GiveUp.
func (g *generator) persist(ctx context.Context, keys []uint32,
	do func(ctx context.Context, key uint32, attempt int) error) error {
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	one := func(key uint32) {
		for begun, attempt := time.Now(), 0; ctx.Err() == nil; attempt++ {
			try, cancel := context.WithTimeout(ctx, min(attemptLimit, g.spec.GiveUp))
			err := do(try, key, attempt)
			if cancel(); err == nil {
				return
			}
			if time.Since(begun) >= g.spec.GiveUp {
				giveUp(errors.New("still failing after " + g.spec.GiveUp.String() + ": " + err.Error()))
			}
			_ = await.Sleep(ctx, retryPause)
		}
	}
	var wait sync.WaitGroup
	for first := range min(bulkInflight, len(keys)) {
		wait.Go(func() {
			for i := first; i < len(keys); i += bulkInflight {
				one(keys[i])
			}
		})
	}
	wait.Wait()
	return context.Cause(ctx)
}

// sample returns the operations on the n busiest keys, with times from the start of the last measurement.
func (g *generator) sample(keys []uint32, ops, final map[uint32][]op, n int) (out []op) {
	if n == 0 {
		return nil
	}
	slices.SortStableFunc(keys, func(a, b uint32) int { return len(ops[b]) - len(ops[a]) })
	for _, key := range keys[:min(n, len(keys))] {
		for _, o := range slices.Concat(ops[key], final[key]) {
			if o.Kind == failed || o.Invoke > g.history.cut {
				continue
			}
			if o.Invoke -= g.measuring; o.Return != never {
				o.Return -= g.measuring
			}
			out = append(out, o)
		}
	}
	return out
}
