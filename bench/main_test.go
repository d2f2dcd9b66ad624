package bench

import (
	"log"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// program is the binary that runs the nodes in these tests. It is built without the race detector.
var program string

func TestMain(m *testing.M) {
	serveWorkload()
	serveSlowMachine()
	testutil.MainWithBinary(m, &program)
}

// brief lists the cluster tests that still run in short mode.
var brief = map[string]bool{"TestRunProcesses": true, "TestRunInProcess": true}

// byCount makes an open-loop run measure the operations that are due in its duration, however long they take. A busy
// machine may complete none of them within a fraction of a second.
func byCount(c *Config) {
	c.Load.Ops, c.Load.Duration = uint64(c.Load.Rate*c.Load.Duration.Seconds()), 0
}

// quick returns the settings for a small run: about a thousand writes on three real processes, at a rate that leaves
// CPU for other tests. In short mode it skips the test unless brief lists it.
func quick(t *testing.T) Config {
	t.Helper()
	if testing.Short() && !brief[t.Name()] {
		t.Skip("it runs a cluster")
	}
	c := DefaultConfig()
	c.Binary, c.DataDir, c.AllowMemory, c.NoProbe = program, t.TempDir(), true, true
	c.Log = log.New(t.Output(), "", 0).Printf
	c.Engine.SegmentBytes = 1 << 20
	c.Load = load.Config{
		Clients: 2, Inflight: 64, Rate: 2000, Keys: 200, Seed: 1, Warmup: 200 * time.Millisecond,
		Duration: 600 * time.Millisecond,
		Values:   load.Values{Sizes: load.FixedSize(16), Ratio: 1},
	}
	return c
}
