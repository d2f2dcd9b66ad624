package bench

import (
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/proxy"
)

// TestShapedNetwork checks that the nodes cannot bypass the network of a run, and that the record describes it. Every
// write needs a round trip, and every value crosses a link.
func TestShapedNetwork(t *testing.T) {
	c := quick(t)
	c.Network = proxy.Network{Bandwidth: 100e6 / 8, RTT: 20 * time.Millisecond}
	c.Load.Values.Sizes, _ = load.ParseSizes("list:1KiB,4KiB")
	c.Load.Rate = 200
	byCount(&c)
	r := mustRun(t, c)
	if p50 := time.Duration(r.Latency.Response.P50); p50 < c.Network.RTT {
		t.Errorf("writes took %s", p50)
	}
	if l := r.Link; l == nil || l.From == l.To || l.Utilization <= 0 || l.Utilization > 1 || l.Amplification < 0.5 {
		t.Errorf("the busiest link: %+v", l)
	}
	if text := r.Config.Network(); !strings.Contains(text, "100Mbit/s") || !strings.Contains(text, "20ms") {
		t.Errorf("the recorded network: %q", text)
	}
}

// TestNetworkRefused checks that a run which has no proxies between its nodes does not record a network that it lacked.
func TestNetworkRefused(t *testing.T) {
	for flag, change := range map[string]func(*Config){
		"--targets": func(c *Config) { c.Cluster, c.Targets, c.ClusterID = Remote, []string{"127.0.0.1:1"}, 7 },
		"--hosts":   func(c *Config) { c.Hosts = []string{"a"} },
		"--isolate": func(c *Config) { c.Isolate = true },
	} {
		c := DefaultConfig()
		c.Network.RTT = time.Millisecond
		change(&c)
		if err := c.Validate(); err == nil || !strings.Contains(err.Error(), "--link-rtt") {
			t.Errorf("with %s: %v", flag, err)
		}
	}
}

// TestLinkInflight checks that the default load can fill a fast and long link, and does not queue minutes of large
// values on a slow one.
func TestLinkInflight(t *testing.T) {
	for _, want := range []struct{ bits, size, inflight int }{
		{1e9, 4 << 10, 1908}, {1e7, 1e6, 1}, {1e8, 16, 0}, {0, 1e6, 0},
	} {
		c := DefaultConfig()
		c.Network = proxy.Network{Bandwidth: int64(want.bits / 8), RTT: 50 * time.Millisecond}
		if c.Load.Values.Sizes = load.FixedSize(want.size); c.LinkInflight() != want.inflight {
			t.Errorf("%+v: got %d", want, c.LinkInflight())
		}
	}
}
