package foreign

import (
	"bytes"
	"cmp"
	"context"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/system"
	"github.com/paxbench/paxbench/internal/aligned"
	"go.uber.org/atomic"
)

// generator is the runner.Generator of an adapter process. It is the only one that uses its share of the keys, so it
// can judge their history by its own clock.
type generator struct {
	system  system.System
	spec    generatorSpec
	clients []system.Client
	router  *router // nil unless the clients follow the leader
	history *history
	tally   runner.Tally

	first     load.Config   // the load for which the clients were opened
	values    []load.Values // of every load so far; they differ at most in size
	measuring int64         // the start of the last measurement, on the history's clock

	writes    aligned.Uint64 // the load's writes so far
	witnesses atomic.Uint32  // how many of them were witnesses
	witnessed aligned.Int64  // the time of the last witness
}

func openGenerator(ctx context.Context, s system.System, spec generatorSpec, l load.Config) (*generator, error) {
	l.Values.Seed = l.Seed
	g := &generator{system: s, spec: spec, history: newHistory(opsMax), first: l, values: []load.Values{l.Values},
		clients: make([]system.Client, l.Own())}
	var err error
	if spec.Cluster.ToLeader() {
		g.router, err = g.route(ctx)
	} else {
		err = g.persist(ctx, indexes(len(g.clients)), func(ctx context.Context, i uint32, _ int) error {
			c, err := s.Dial(ctx, spec.Cluster, l.FirstNode(l.Part.First+int(i), len(spec.Cluster.Nodes)))
			if err == nil {
				g.clients[i] = c
			}
			return err
		})
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("connect to %s: %w", spec.System, err), g.Close())
	}
	return g, nil
}

func indexes(n int) []uint32 {
	all := make([]uint32, n)
	for i := range all {
		all[i] = uint32(i)
	}
	return all
}

func (g *generator) Close() error {
	if g.router != nil {
		g.router.close()
	}
	var errs []error
	for _, c := range g.clients {
		if c != nil {
			errs = append(errs, c.Close())
		}
	}
	return errors.Join(errs...)
}

func (g *generator) Run(ctx context.Context, l load.Config) (*load.Result, error) {
	l.API, l.Values.Seed = load.APICall, l.Seed
	if g.values[len(g.values)-1].Sizes.String() != l.Values.Sizes.String() ||
		g.values[len(g.values)-1].Ratio != l.Values.Ratio {
		g.values = append(g.values, l.Values)
	}
	targets := make([]load.Target, l.Own()) // a slice may use fewer clients
	for i, c := range g.clients[:len(targets)] {
		targets[i] = newTarget(g, c, g.spec.timeout(l))
		defer targets[i].Close()
	}
	loaded, err := load.Run(ctx, l, targets)
	if err == nil {
		g.measuring = int64(loaded.Started.Sub(g.history.base))
	}
	return loaded, err
}

// A generator makes at most every witnessEvery-th write a witness, and spreads up to witnessLimit of them over a load.
const (
	witnessEvery = 8
	witnessesMin = 32
	witnessesMax = 5000
)

// witnessLimit returns how many witnesses a generator may write. In a running cluster they take its users' space, so
// they stay in proportion to the load's keys.
func witnessLimit(keys int, running bool) int {
	if running {
		return min(max(keys/witnessEvery, witnessesMin), witnessesMax)
	}
	return witnessesMax
}

// witness returns the key for the load's next write. That is usually the given key. But after a fault, the load soon
// overwrites its keys, and with them the evidence of lost writes. If a fault is planned, or the user may cause one, some
// writes therefore go to new keys, which are never written again. The first write does, so that no fault comes too early.
func (g *generator) witness(key uint32) uint32 {
	isInsert := int(key) >= g.first.Keys // later reads look for it
	if !g.spec.Witnesses || isInsert || g.writes.Add(1)%witnessEvery != 1 {
		return key
	}
	l := &g.first
	last, now := g.witnessed.Load(), g.history.now()
	limit, written := witnessLimit(l.Keys, g.spec.Cluster.Running), int(g.witnesses.Load())
	gap := max((l.Warmup+l.Settle+l.Duration)/time.Duration(limit), time.Millisecond)
	if l.Duration == 0 { // the length is unknown, so the gaps grow with the time
		gap = max(gap, 10*time.Duration(now)/time.Duration(limit))
	}
	early := written > 0 && now-last < int64(gap)
	if early || written >= limit || !g.witnessed.CompareAndSwap(last, now) {
		return key
	}
	return load.KeysMax + g.witnesses.Add(1)*uint32(max(l.Part.KeyShares, 1)) + uint32(l.Part.KeyShare)
}

// put writes a value and records the write.
func (g *generator) put(ctx context.Context, c system.Client, key uint32, value []byte) (load.Outcome, error) {
	o := op{Key: key, Invoke: g.history.now()}
	o.Stamp, _ = g.values[0].StampOf(value)
	err := c.Put(ctx, keyName(key), value)
	o.Return = g.history.now()
	outcome := load.Done
	if errors.Is(err, system.ErrNotExecuted) {
		o.Kind, outcome = failed, load.Failed
	} else if err != nil {
		o.Kind, o.Return, outcome = unknown, never, load.Unknown
	}
	g.history.add(o)
	return outcome, err
}

// get reads a key. The caller records the read.
func (g *generator) get(ctx context.Context, c system.Client, key uint32, stale bool) (op, error) {
	o := op{Kind: read, Key: key, Invoke: g.history.now(), Stamp: absent}
	value, err := c.Get(ctx, keyName(key), stale)
	if o.Return = g.history.now(); value != nil {
		stamp, ok := g.values[0].StampOf(value)
		if !ok || !slices.ContainsFunc(g.values, func(v load.Values) bool { return v.Is(stamp, value) }) {
			stamp = garbled
		}
		o.Stamp = stamp
	}
	return o, err
}

func keyName(key uint32) string {
	var name [load.KeySize]byte
	return string(load.AppendKey(name[:0], key))
}

// Tally implements runner.Tallied.
func (g *generator) Tally() *runner.Tally { return &g.tally }

func (g *generator) Answer(ctx context.Context, text []byte) ([]byte, error) {
	var r request
	if err := json.Unmarshal(text, &r); err != nil {
		return nil, err
	}
	if r.Fill {
		return []byte("filled"), g.fill(ctx)
	}
	var answer bytes.Buffer
	err := gob.NewEncoder(&answer).Encode(g.audit(ctx, r.Sample))
	return answer.Bytes(), err
}

// fill writes each of the generator's keys once.
func (g *generator) fill(ctx context.Context) error {
	var keys []uint32
	for key := g.first.Part.KeyShare; key < g.first.Keys; key += max(g.first.Part.KeyShares, 1) {
		keys = append(keys, uint32(key))
	}
	g.tally.Restart(len(keys))
	return g.persist(ctx, keys, func(ctx context.Context, key uint32, attempt int) error {
		// A retry needs a new value, because the first attempt may still take effect. No client has this number.
		stamp := load.NewStamp(load.ClientsMax, uint64(attempt)*load.KeysMax+uint64(key))
		_, err := g.put(ctx, g.clients[int(key)%len(g.clients)], key, g.values[0].Append(nil, stamp))
		if err == nil {
			g.tally.Done.Add(1)
		}
		return err
	})
}

// timeout returns how long a client waits for the outcome of an operation. Only an older paxbench leaves s.Timeout at 0.
func (s *generatorSpec) timeout(l load.Config) time.Duration {
	usual := runner.DefaultTimeout
	if s.Faults {
		usual = runner.TimeoutUnderFaults(l.Rate, l.Clients*l.Inflight)
	}
	return cmp.Or(s.Timeout, l.Patience, usual)
}
