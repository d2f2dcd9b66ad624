package bench

import (
	"testing"

	"github.com/paxbench/paxbench/engine"
)

// TestTrackOverRestart checks that counters are summed across restarts. A restarted node counts from zero, so a plain
// difference would underflow or lose the work of the earlier process.
func TestTrackOverRestart(t *testing.T) {
	reading := func(uptime, fsyncs uint64) *engine.Metrics {
		return &engine.Metrics{UptimeNanos: uptime, Fsyncs: fsyncs}
	}
	k := track{base: *reading(100, 1000), last: *reading(100, 1000), seen: true}
	for _, step := range []struct {
		m    *engine.Metrics
		want uint64
	}{
		{reading(200, 1010), 10},
		{reading(300, 1030), 30},
		{reading(50, 5), 35}, // the node restarted
		{reading(150, 25), 55},
		{reading(20, 1), 56}, // the node restarted again
		{reading(30, 1), 56},
	} {
		k.add(step.m, 1000)
		if got := k.total().fsyncs; got != step.want {
			t.Errorf("after %d fsyncs at uptime %d: %d in all, want %d", step.m.Fsyncs, step.m.UptimeNanos, got,
				step.want)
		}
	}
	if n := k.node(1, k.total()); n.Restarts != 2 {
		t.Errorf("%d restarts, want 2", n.Restarts)
	}
	// A node that started after measuring began counts from zero.
	late := track{}
	if got := late.total(); got != (counts{}) {
		t.Errorf("nothing read, counted %+v", got)
	}
	late.add(reading(100, 7), 200)
	if got := late.total().fsyncs; got != 7 {
		t.Errorf("%d fsyncs, want 7", got)
	}
	// A node that was running but hung when measuring began counts from its first reading.
	hung := track{}
	hung.add(reading(5000, 900), 200)
	hung.add(reading(5100, 903), 300)
	if got := hung.total().fsyncs; got != 3 {
		t.Errorf("%d fsyncs of a node that hung, want 3", got)
	}
}

// TestPerOp checks the cost per operation. With zero operations it must be zero, because JSON cannot encode NaN or
// infinity.
func TestPerOp(t *testing.T) {
	s := spent{counts: counts{cpu: 1000, fsyncs: 4}}
	if got := s.perOp(0); got.CPU != 0 {
		t.Errorf("%+v", got)
	}
	if got := s.perOp(8); got.CPU != 125 || got.Fsyncs != 0.5 {
		t.Errorf("%+v", got)
	}
}
