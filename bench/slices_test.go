package bench

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/internal/launch"
	"github.com/paxbench/paxbench/bench/internal/own"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestSlices checks that the audit covers the writes of all slices and detects lost ones. Slices share sessions and
// keys, so colliding write stamps would confuse the audit.
func TestSlices(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	for _, lossy := range []bool{false, true} {
		c := quick(t)
		c.Load.Duration, c.Cluster, c.Load.Rate, c.Load.Inflight = 300*time.Millisecond, InProc, 0, 16
		if lossy {
			c.hooks.Target = func(t load.Target) load.Target { return &blockDropper{Target: t} }
		}
		next := make(chan struct{}, 3)
		for range cap(next) {
			next <- struct{}{}
		}
		close(next)
		var told []Slice
		safety, err := Slices(context.Background(), c, next, func(s Slice) error {
			told = append(told, s)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		if len(told) != 3 {
			t.Fatalf("%d slices", len(told))
		}
		var ops uint64
		for _, s := range told {
			ops += s.Ops
			if s.Invalid != "" { // a slice may be invalid on a busy machine
				continue
			}
			if s.Ops == 0 || s.OpsPerSec <= 0 || s.P99 < s.P50 || s.P50 <= 0 || s.Cost.CPU <= 0 ||
				s.Cost.WALBytes < 16 || s.Cost.WALBytes > 3000 {
				t.Errorf("%+v", s)
			}
		}
		switch {
		case lossy && (safety.Verdict != result.Violated || safety.Lost == 0):
			t.Errorf("lost writes were not found: %+v", safety)
		case !lossy && (safety.Verdict != result.OK || safety.Acked < ops):
			t.Errorf("%d operations, %+v", ops, safety)
		}
		if left, _ := os.ReadDir(c.DataDir); (len(left) > 0) != lossy {
			t.Errorf("lossy %v, data left: %v", lossy, left)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := Slices(ctx, quick(t), nil, nil); !errors.Is(err, ErrInterrupted) {
		t.Error(err)
	}
}

// TestSlicesOfAReplicaThatHangs checks that Slices fails if the replicas do not converge, because their logs were then
// never compared.
func TestSlicesOfAReplicaThatHangs(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := quick(t)
	c.Load.Duration, c.hooks.Converge = 300*time.Millisecond, time.Second
	c.hooks.Cluster = func(cl *launch.Cluster) {
		_, hung := leaderOf(t, cl)
		if err := hung.Pause(); err != nil {
			t.Error(err)
		}
	}
	next := make(chan struct{}, 1)
	next <- struct{}{}
	close(next)
	safety, err := Slices(t.Context(), c, next, func(Slice) error { return nil })
	if err == nil || !strings.Contains(err.Error(), "not converged on the same slot") {
		t.Errorf("%+v, %v", safety, err)
	}
}

// TestSlicesHaveALease checks that slices with lease reads start the nodes with a lease. Otherwise they would measure
// quorum reads.
func TestSlicesHaveALease(t *testing.T) {
	t.Parallel()
	c := quick(t)
	c.Cluster, c.Load.Reads, c.Load.ReadMode = InProc, 0.5, load.ReadLease
	b, err := OpenTestbed(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close(nil, nil)
	for range 20 { // retry, because the lease may expire on a busy machine
		if _, err := b.Slice(t.Context()); err != nil {
			t.Fatal(err)
		}
		for i := range c.Nodes {
			if m, err := b.subject.(*own.Subject).Cluster().Nodes().Metrics(t.Context(), i, false); err == nil && m.LeaseReads > 0 {
				return
			}
		}
	}
	t.Error("no read was answered by lease")
}

// TestSlicesFromGenerators checks that generator processes serve several loads, and that the audit covers all of them.
func TestSlicesFromGenerators(t *testing.T) {
	t.Parallel()
	c := quick(t)
	c.Cluster, c.Generators, c.Load.Rate, c.Fill = InProc, 2, 0, FillNever
	b, err := OpenTestbed(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close(nil, nil)
	var ops uint64
	for _, inflight := range []int{1, 8} {
		s, err := b.sliceOf(t.Context(), inflight, 100*time.Millisecond)
		if err != nil {
			t.Fatal(err)
		}
		ops += s.Ops
	}
	if s, err := b.Audit(t.Context()); err != nil || s.Verdict != result.OK || s.Acked == 0 || s.Acked < ops {
		t.Errorf("%d operations measured; safety %+v, error %v", ops, s, err)
	}
}
