package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
)

// Slice is what a short load on a running cluster measured. The cluster is at rest before and after, so the costs are those of the load
// alone.
type Slice struct {
	Ops       uint64      `json:"ops"`
	OpsPerSec float64     `json:"ops_per_s"`
	P50       int64       `json:"p50_ns"` // response times
	P99       int64       `json:"p99_ns"`
	Cost      result.Cost `json:"cost_per_op"`
	Invalid   string      `json:"invalid,omitempty"` // why it says nothing
}

// Slices starts the cluster of c. For each value of next it drives one slice of load, c.Load.Duration long, and passes the result to told. When next is closed, everything acknowledged is audited, as by Run, and the verdict is returned. Two
// clusters that are driven in turns, slice by slice, see the same machine: what disturbs one for longer than a slice
// disturbs the other just as much.
func Slices(ctx context.Context, c Config, next <-chan struct{}, told func(Slice) error) (*result.Safety, error) {
	b, err := OpenBed(ctx, c)
	if err != nil {
		return nil, err
	}
	var safety *result.Safety
	if err = b.connect(ctx); err == nil {
		safety, err = b.slices(ctx, next, told)
	}
	return safety, b.Close(safety, err)
}

// Bed is a cluster that is measured piece by piece. Its methods are called by one goroutine.
type Bed struct {
	Founded time.Duration // from the start of the nodes until all groups had leaders

	r       *run
	targets []load.Target // nil: no load yet
	number  int           // of slices
}

// OpenBed starts the cluster of c, which has a duration, no faults, and nodes of its own.
func OpenBed(ctx context.Context, c Config) (*Bed, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if len(c.Faults) > 0 || c.Load.Ops > 0 || c.Cluster == Remote {
		return nil, errors.New("bench: slices need a duration and a local cluster, and do not support faults")
	}
	c.NoProbe, c.Load.Warmup, c.Load.Settle = true, 0, 0
	c.fillDefaults()
	b := &Bed{r: &run{config: &c, loaded: &load.Result{}}}
	err := b.r.prepare(ctx)
	if err == nil {
		begun := time.Now()
		err = b.r.start(ctx)
		b.Founded = time.Since(begun)
	}
	if err != nil {
		return nil, b.Close(nil, err)
	}
	return b, nil
}

// Slice drives the load once. The first call opens the sessions.
func (b *Bed) Slice(ctx context.Context) (Slice, error) {
	select {
	case err := <-b.r.cluster.Failed():
		return Slice{}, err
	default:
	}
	if err := b.connect(ctx); err != nil {
		return Slice{}, err
	}
	b.number++
	return b.r.slice(ctx, b.number-1, b.targets)
}

// connect opens the load's sessions, if they are not open.
func (b *Bed) connect(ctx context.Context) (err error) {
	if b.targets == nil {
		_, b.targets, err = b.r.connect(ctx)
	}
	return err
}

// Audit ends the load and audits everything that was acknowledged.
func (b *Bed) Audit(ctx context.Context) (*result.Safety, error) {
	targets := b.targets
	b.targets = nil
	return b.r.auditSlices(ctx, targets)
}

// Close ends the nodes, and removes their data unless something was wrong: the verdict of Audit, or err. It returns err with what went wrong
// meanwhile.
func (b *Bed) Close(safety *result.Safety, err error) error {
	if errors.Is(err, context.Canceled) {
		err = ErrInterrupted
	}
	err = errors.Join(err, closeTargets(b.targets))
	good := err == nil && (safety == nil || safety.Verdict != result.Violated)
	return errors.Join(err, b.r.clean(good || errors.Is(err, ErrInterrupted)))
}

func (b *Bed) slices(ctx context.Context, next <-chan struct{}, told func(Slice) error) (*result.Safety, error) {
	for {
		select {
		case _, more := <-next:
			if !more {
				return b.Audit(ctx)
			}
		case err := <-b.r.cluster.Failed():
			return nil, err
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		s, err := b.Slice(ctx)
		if err == nil {
			err = told(s)
		}
		if err != nil {
			return nil, err
		}
	}
}

// rest is how long followers may take to apply the end of a slice.
const rest = 5 * time.Millisecond

// slice drives the load once.
func (r *run) slice(ctx context.Context, number int, targets []load.Target) (Slice, error) {
	c := collector{nodes: r.nodes, shared: r.config.Cluster == InProc}
	c.begin(ctx)
	l := r.config.Load
	l.Series, l.Abort = number, ctx.Done()
	loaded, err := load.Run(ctx, l, targets)
	if err != nil {
		return Slice{}, err
	}
	time.Sleep(rest)
	spent := c.end(ctx)
	if r.loaded.Ledger == nil {
		r.loaded.Ledger = loaded.Ledger
	} else if err := r.loaded.Ledger.Merge(loaded.Ledger); err != nil {
		return Slice{}, err
	}
	r.loaded.Intervals = loaded.Intervals
	s := Slice{
		Ops: loaded.Ops, OpsPerSec: loaded.OpsPerSecond, P50: loaded.Response.ValueAtQuantile(50), P99: loaded.Response.ValueAtQuantile(99),
		Cost: spent.perOp(r.counted()),
	}
	if reasons, _ := loaded.Judge(load.Limits{Samples: 100}); len(reasons) > 0 {
		s.Invalid = reasons[0]
	} else if bad := loaded.Failed + loaded.Unknown; bad > 0 {
		s.Invalid = fmt.Sprintf("%d operations failed or have an unknown outcome", bad)
	}
	return s, ctx.Err()
}

// auditSlices is the verdict on all slices.
func (r *run) auditSlices(ctx context.Context, targets []load.Target) (*result.Safety, error) {
	if err := closeTargets(targets); err != nil {
		return nil, err
	}
	if r.loaded.Ledger == nil {
		return &result.Safety{Verdict: result.Unchecked, Linearizable: result.Unchecked}, nil
	}
	if err := r.check(ctx); err != nil {
		return nil, err
	}
	out := &result.Result{Safety: result.Safety{Verdict: result.Unchecked, Linearizable: result.Unchecked}}
	r.safety(out)
	if why := out.Safety.Apart; why != "" && out.Safety.Verdict != result.Violated {
		return nil, errors.New("bench: " + why)
	}
	return &out.Safety, nil
}
