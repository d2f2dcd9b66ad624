package bench

import (
	"io"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/custom"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// serveSlowMachine makes the test binary a node whose state machine takes 5 ms for each command, if a run started it
// as one.
func serveSlowMachine() {
	if len(os.Args) < 2 || os.Args[1] != "node" {
		return
	}
	custom.Main(func(wire.GroupID) engine.StateMachine {
		return engine.Simple{
			Do:   func([]byte) []byte { time.Sleep(5 * time.Millisecond); return nil },
			Save: func(io.Writer) error { return nil },
			Load: func(io.Reader) error { return nil },
		}
	}, func(dst []byte, _ *rand.Rand) []byte { return append(dst, 0) })
}

// spinning is a target on which the generator spends a millisecond of CPU time for each command.
type spinning struct{ load.Target }

func (s spinning) Call(cmd []byte, done load.Completion) error {
	for begin := time.Now(); time.Since(begin) < time.Millisecond; {
	}
	return s.Target.Call(cmd, done)
}

// TestBottlenecksAtLength plants each bottleneck in a real cluster. The report must name it and advise the expected
// setting. A second run follows the advice, and must be at least 1.5 times as good: in throughput for a closed loop,
// and in mean latency for an open loop.
func TestBottlenecksAtLength(t *testing.T) {
	testutil.Long(t)
	moreInflight := func(c *Config) { c.Load.Inflight *= 16 }
	compress := func(c *Config) { c.Engine.Compress = "s2" }
	for _, tc := range []struct {
		limit, setting string
		plant, follow  func(*Config)
	}{
		{result.LimitDiskSync, "inflight", func(c *Config) { c.SyncTime = 50 * time.Millisecond }, moreInflight},
		{result.LimitInflight, "batch-bytes", func(c *Config) {
			c.SyncTime, c.Engine.Window, c.Engine.BatchBytes = 10*time.Millisecond, 1, 64
		}, func(c *Config) { c.Engine.BatchBytes = 1 << 20 }},
		{result.LimitDiskBandwidth, "compress", func(c *Config) {
			c.Nodes, c.Load.Values, c.Load.Inflight = 1, load.Values{Sizes: load.FixedSize(256 << 10), Ratio: 0.02}, 64
		}, compress},
		{result.LimitLink, "compress", func(c *Config) {
			c.Network.Bandwidth, c.Load.Values = 1<<20, load.Values{Sizes: load.FixedSize(8 << 10), Ratio: 0.1}
		}, compress},
		{result.LimitRoundTrip, "inflight", func(c *Config) { c.Network.RTT = 100 * time.Millisecond }, moreInflight},
		{result.LimitNodeCPU, "inflight", func(c *Config) {
			c.Procs, c.Engine.Fsync, c.Load.Clients, c.Load.Inflight = 1, "never", 64, 1
		}, moreInflight},
		{result.LimitStateMachine, "groups", func(c *Config) { c.NodeBinary, c.Load.Inflight = cluster.SelfBinary, 16 },
			func(c *Config) { c.Engine.Groups = 8 }},
		{result.LimitGenerator, "rate", func(c *Config) {
			c.Load.API, c.Load.Clients, c.Load.Inflight, c.Load.Rate = load.APICall, 1, 4096, 1500
			c.hooks.Target = func(t load.Target) load.Target { return spinning{t} }
		}, func(c *Config) { c.Load.Rate /= 8 }},
		{result.LimitInflight, "inflight", func(c *Config) {
			c.Network.RTT, c.Load.Inflight, c.Load.Rate = 20*time.Millisecond, 1, 200
		}, moreInflight},
	} {
		t.Run(tc.limit, func(t *testing.T) {
			run := func(changes ...func(*Config)) *result.Result {
				c := quick(t)
				c.Log, c.Engine.SegmentBytes, c.Engine.StateMachine = func(string, ...any) {}, 64<<20, "null"
				c.Load.SM, c.Load.Rate, c.Load.Inflight, c.Load.Duration = load.Null, 0, 8, 3*time.Second
				for _, change := range changes {
					change(&c)
				}
				r, err := Run(t.Context(), c)
				if err != nil {
					t.Fatal(err)
				}
				t.Logf("%.0f operations/s, %+v\n%s", r.Throughput.OpsPerSec, r.Breakdown, r.Bottleneck.Text)
				return r
			}
			before := run(tc.plant)
			// If other programs take the cores, the report may blame them instead of the nodes or the generator.
			b, needsCores := before.Bottleneck, tc.limit == result.LimitNodeCPU || tc.limit == result.LimitDiskBandwidth
			nodesStarved := needsCores && b.Limit == result.LimitNodeCPU
			generatorStarved := tc.limit == result.LimitGenerator && b.Limit == tc.limit && b.Setting == "hosts"
			crowded := (nodesStarved || generatorStarved) && before.Env.OthersNanos > before.Throughput.Window/10
			if !crowded && (b.Limit != tc.limit || b.Setting != tc.setting) {
				t.Errorf("the report names %s and --%s, want --%s", b.Limit, b.Setting, tc.setting)
			}
			after := run(tc.plant, tc.follow)
			gain := after.Throughput.OpsPerSec / before.Throughput.OpsPerSec
			if before.Config.Rate > 0 {
				gain = float64(before.Latency.Response.Mean) / float64(after.Latency.Response.Mean)
			} else if tc.limit == result.LimitDiskBandwidth && after.Env.OthersNanos > after.Throughput.Window/10 {
				// Compression needs free cores to raise the throughput. Without them, it must still relieve the disk.
				gain = float64(before.Breakdown.Disk) / float64(after.Breakdown.Disk)
			}
			if !(gain >= 1.5) {
				t.Errorf("following the advice gains a factor of %.2f", gain)
			}
		})
	}
}
