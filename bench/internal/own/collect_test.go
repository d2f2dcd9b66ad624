package own

import (
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/internal/launch"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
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

// TestCommandsOfAllGroups checks that each node's command count covers every group. The test reads the counters before
// and after all of its writes, so it can expect an exact count. A real run could not, because its load continues while
// the counters are read.
func TestCommandsOfAllGroups(t *testing.T) {
	t.Parallel()
	const groups, writes = 5, 7
	ctx, settings := t.Context(), quick(t).Engine
	settings.Groups, settings.StateMachine = groups, load.Null.String()
	c, err := launch.Start(ctx, launch.Config{Nodes: 3, Dir: t.TempDir(), InProcess: true, Settings: settings})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	counters := collector{nodes: c.Nodes(), shared: true}
	counters.begin(ctx)
	for g := range wire.GroupID(groups) {
		cl, err := client.Dial(ctx, client.Config{Cluster: c.ID(), Group: g + 1, Addrs: c.ClientAddrs()})
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		for range writes {
			if _, err := cl.Do(ctx, []byte("write")); err != nil {
				t.Fatal(err)
			}
		}
	}
	wrong := func(n result.Node) bool { return n.Commands != groups*writes }
	for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		// Poll until the followers have applied the writes.
		nodes := counters.end(ctx).nodes
		if len(nodes) == 3 && !slices.ContainsFunc(nodes, wrong) {
			// If every node has restarted, the slots come from the statuses instead of the counters.
			for i := range counters.tracks {
				counters.tracks[i].restarts = 1
			}
			first := &counters.tracks[0]
			before := max(first.slotsBefore, counters.tracks[1].slotsBefore, counters.tracks[2].slotsBefore)
			// The groups have different leaders, so the total can exceed every node's counter until the followers catch up.
			testcluster.Eventually(t, "the chosen slots equal those that node 1 has applied", func() bool {
				chosen := counters.end(ctx).chosen
				applied := first.last.Slots - before
				if chosen < applied {
					t.Fatalf("%d slots were chosen, but node 1 has applied %d", chosen, applied)
				}
				return chosen == applied
			})
			if err := c.Member(3).Stop(); err != nil {
				t.Fatal(err)
			}
			if chosen := counters.chosenSlots(ctx); chosen != 0 {
				t.Errorf("%d slots are reported although a node did not answer", chosen)
			}
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%d commands were acknowledged, but the nodes report %+v", groups*writes, nodes)
		}
	}
}

// TestThrottlingOverRestart checks that a cgroup's history is not counted, whether a node restarts in it or in a new one.
func TestThrottlingOverRestart(t *testing.T) {
	var k track
	for i, n := range []int64{1000, 1010, 1030, 5} {
		k.add(&engine.Metrics{UptimeNanos: uint64(9 - i),
			CPULimit: engine.CPULimit{Cores: 0.5, Periods: 2 * n, ThrottledPeriods: n, ThrottledNanos: 3 * n}}, 1000)
	}
	if want := (result.Throttling{Cores: 0.5, Periods: 70, ThrottledPeriods: 35, ThrottledNanos: 105}); k.throttling != want {
		t.Errorf("got %#v, want %#v", k.throttling, want)
	}
}
