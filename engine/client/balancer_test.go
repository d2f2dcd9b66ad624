package client_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestBehindBalancer checks that a client keeps writing across failovers of real nodes, although it reaches them only
// through a TCP load balancer and gets no answer at the addresses that they advertise.
func TestBehindBalancer(t *testing.T) {
	testutil.Slow(t)
	hidden := map[wire.NodeID]string{}
	for id := range wire.NodeID(3) {
		hidden[id+1] = testcluster.SilentAddr(t)
	}
	c := newClusterWith(t, 3, false, func(cfg *engine.Config) {
		cfg.Listen, cfg.Members, cfg.PeerAddrs = cfg.Members[cfg.Node], hidden, cfg.Members
	})
	balancer := testcluster.Balancer(t, slices.Collect(maps.Values(c.Members))...)
	cl, err := client.Dial(t.Context(), client.Config{Cluster: clusterID, Addrs: []string{balancer}, Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	put := func() {
		t.Helper()
		if _, err := cl.Do(t.Context(), kv.AppendPut(nil, []byte("k"), []byte("v"))); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 {
		put()
		c.equal()
		leader := c.leader()
		c.Stop(leader)
		put()
		c.Start(leader)
	}
}
