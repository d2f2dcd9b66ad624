package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/hidden"
)

// Slice is the result of a short burst of load on a running cluster. The cluster is idle before and after the burst, so
// the costs come from that load alone.
type Slice struct {
	Ops       uint64      `json:"ops"`
	OpsPerSec float64     `json:"ops_per_s"`
	P50       int64       `json:"p50_ns"` // median response time
	P99       int64       `json:"p99_ns"`
	Cost      result.Cost `json:"cost_per_op"`
	Invalid   string      `json:"invalid,omitempty"` // why the slice is invalid; empty if it is valid
	// Code is the code of that reason, and Failed counts the operations that failed or have an unknown outcome.
	Code   reason.Code `json:"code,omitempty"`
	Failed uint64      `json:"failed,omitempty"`

	// Breakdown counts the time in the client library and on the network as unexplained.
	Breakdown result.Breakdown `json:"write_latency_ns,omitzero"`

	// Run is the record that the other fields summarize. Its writes are not audited yet.
	Run *result.Result `json:"run,omitempty"`
}

// SliceSamplesMin is the number of operations that a valid slice needs.
const SliceSamplesMin = 100

// Slices starts the cluster that c describes. For each value received from next, it runs one slice of load for
// c.Load.Duration and passes the result to told. When next is closed, it audits all acknowledged writes as Run does and
// returns the verdict.
//
// Alternating slices between two clusters makes a comparison fair, because any disturbance that lasts longer than a
// slice affects both.
func Slices(ctx context.Context, c Config, next <-chan struct{}, told func(Slice) error) (*result.Safety, error) {
	b, err := OpenTestbed(ctx, c)
	if err != nil {
		return nil, err
	}
	var safety *result.Safety
	if err = b.session.Connect(ctx); err == nil {
		safety, err = b.slices(ctx, next, told)
	}
	return safety, b.Close(safety, err)
}

// Testbed is a running cluster that is measured in several steps. It is not safe for concurrent use.
type Testbed struct {
	Founded time.Duration // bootstrap time, from starting the nodes until every group had a leader

	config  *runner.Config
	subject runner.Subject
	session *runner.Session
	sizes   *load.Sizes // see SetValueSizes; a pointer, so that Testbed stays comparable

	hiddenControls
}

// controls has the methods of a Testbed that are only for package systems, which reaches them with hidden.In.
type controls struct{ *Testbed }

type hiddenControls = hidden.Field[controls]

// OpenTestbed starts the cluster that c describes. c must specify a local cluster, a duration and no faults.
func OpenTestbed(ctx context.Context, c Config) (*Testbed, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if len(c.Faults) > 0 || c.Load.Ops > 0 || c.Cluster == Remote {
		return nil, errors.New("bench: slices need a duration and a local cluster, and do not support faults")
	}
	c.NoProbe, c.Load.Warmup, c.Load.Settle = true, 0, 0
	b := &Testbed{sizes: new(c.Load.Values.Sizes)}
	*hidden.Get(&b.hiddenControls) = controls{b}
	b.config, b.subject = c.subject()
	var err error
	if b.session, b.Founded, err = runner.Open(ctx, b.config, b.subject); err != nil {
		return nil, b.Close(nil, err)
	}
	return b, nil
}

// SetValueSizes sets the sizes of the values that the following slices write.
func (b *Testbed) SetValueSizes(sizes load.Sizes) { b.sizes = &sizes }

// Slice runs one slice of load. The first call opens the sessions.
func (b *Testbed) Slice(ctx context.Context) (Slice, error) {
	return b.sliceOf(ctx, b.config.Load.Inflight, b.config.Load.Duration)
}

// sliceOf is like Slice with another length and another number of operations in flight per client.
func (b *Testbed) sliceOf(ctx context.Context, inflight int, length time.Duration) (Slice, error) {
	l := b.config.Load
	l.Inflight, l.Duration, l.Values.Sizes = inflight, length, *b.sizes
	run, err := b.session.AssessedSlice(ctx, l, load.Limits{Samples: SliceSamplesMin})
	if err != nil {
		return Slice{}, err
	}
	b.config.Record(&run.Config)
	run.Env = b.Describe().Env
	b.session.SetBreakdown(run)
	t, why := &run.Throughput, run.Validity.Judge().Why
	s := Slice{Ops: t.Ops, OpsPerSec: t.OpsPerSec, P50: run.Latency.Response.P50, P99: run.Latency.Response.P99,
		Cost: run.Cost, Failed: t.Failed + t.Unknown, Breakdown: run.Breakdown, Run: run}
	if s.Failed > 0 {
		why = reason.OperationsFailed.New("%d operations failed or have an unknown outcome", s.Failed)
	}
	s.Code = why.Code
	s.Invalid = why.Text
	return s, ctx.Err()
}

// Measure runs a slice in which each of the first clients keeps inflight operations in flight, of which the given share
// are reads. It returns a record in which only the load's figures and the validity are set.
func (b *Testbed) Measure(ctx context.Context, clients, inflight int, reads float64,
	length time.Duration) (*result.Result, error) {
	l := b.config.Load
	l.Reads = reads
	return b.measure(ctx, l, clients, inflight, length)
}

// MeasureRate is like Measure for an open loop, in which rate writes per second arrive at random. inflight is a limit.
func (b controls) MeasureRate(ctx context.Context, clients, inflight int, rate float64,
	length time.Duration) (*result.Result, error) {
	l := b.config.Load
	l.Reads = 0
	l.Rate = rate
	l.Arrival = load.Poisson
	return b.measure(ctx, l, clients, inflight, length)
}

func (b *Testbed) measure(ctx context.Context, l load.Config, clients, inflight int,
	length time.Duration) (*result.Result, error) {
	if clients < max(b.config.Generators, len(b.config.LoadHosts), 1) || clients > l.Clients {
		return nil, fmt.Errorf("bench: a slice needs one client for each generator, and at most %d; got %d", l.Clients,
			clients)
	}
	l.Clients = clients
	l.Inflight = inflight
	l.Duration = length
	l.Values.Sizes = *b.sizes
	return b.session.AssessedSlice(ctx, l, load.Limits{Samples: SliceSamplesMin})
}

// Audit closes the sessions and audits all acknowledged writes.
func (b *Testbed) Audit(ctx context.Context) (*result.Safety, error) { return b.session.Audit(ctx) }

// Describe returns a record in which only Config, Env, Hosts and, after Audit, System are set.
func (b *Testbed) Describe() *result.Result { return b.session.Describe() }

// Close stops the nodes. It removes their data unless safety, the result of Audit, shows a violation or err is a
// failure. It returns err joined with any errors from closing.
func (b *Testbed) Close(safety *result.Safety, err error) error { return b.session.Close(safety, err) }

func (b *Testbed) slices(ctx context.Context, next <-chan struct{}, told func(Slice) error) (*result.Safety, error) {
	for {
		select {
		case _, more := <-next:
			if !more {
				return b.Audit(ctx)
			}
		case err := <-b.subject.Failed():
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
