package client

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestMovedNodeIsFound checks that a running client finds a leader that has moved to a new address. The old address
// either refuses connections or hangs. The client was configured either with that address or with an alias for it.
func TestMovedNodeIsFound(t *testing.T) {
	for _, how := range []string{"refuses", "hangs", "alias refuses", "alias hangs"} {
		t.Run(how, func(t *testing.T) {
			f := newFakeCluster(t, 4) // the fourth fake node plays node 3 after its move
			a := f.addrs()
			f.nodes[3].stop()
			f.nodes[3].id = 3
			f.nodes[3].start(a[3])
			f.advertise(a[:3]...)
			f.lead(3)
			cfg := testConfig(f)
			cfg.Addrs = []string{a[2], a[0], a[1]}
			if how == "alias refuses" || how == "alias hangs" {
				cfg.Addrs[0] = testcluster.Balancer(t, a[2])
			}
			c := dial(t, cfg)
			f.lead(1)
			mustDo(t, c, "before")
			if how == "hangs" || how == "alias hangs" {
				f.nodes[2].freeze(true)
			} else {
				f.nodes[2].stop()
			}
			f.advertise(a[0], a[1], a[3])
			f.lead(3)
			mustDo(t, c, "after")
		})
	}
}

// TestGivenAddressOverrides checks that a client keeps using a proxy in Config.Addrs after it learns the node's own
// address. Benchmarks rely on this when they cut the proxy to separate the clients from a node.
func TestGivenAddressOverrides(t *testing.T) {
	b := newAddressBook([]string{"proxy:1"})
	members := map[wire.NodeID]string{1: "node:1", 2: "node:2"}
	b.note("proxy:1", &Welcome{Node: 1, Members: members}, "")
	b.adopt(members)
	if all := b.all(); !slices.Equal(all, []string{"proxy:1", "node:2"}) {
		t.Errorf("the client would dial %v", all)
	}
}

// TestAllMembersAreReplaced checks that an idle client keeps its list of members up to date. Otherwise it would know no
// address once the node that it is connected to has stopped.
func TestAllMembersAreReplaced(t *testing.T) { synctest.Test(t, testAllMembersAreReplaced) }

func testAllMembersAreReplaced(t *testing.T) {
	f := newFakeCluster(t, 3)
	a := f.addrs()
	f.advertise(a[0], a[1])
	cfg := testConfig(f)
	cfg.Addrs = a[:1]
	c := dial(t, cfg)
	f.advertise(a[0], "", a[2])
	time.Sleep(2 * refreshInterval)
	before := f.nodes[1].dialCount()
	f.nodes[0].stop()
	f.lead(3)
	mustDo(t, c, "after")
	if n := f.nodes[1].dialCount() - before; n != 0 {
		t.Errorf("the removed node was dialed %d times", n)
	}
}

// TestRemovedNodeIsLeft checks that an idle client leaves a node that is no longer a member, because that node will not
// hear of further changes.
func TestRemovedNodeIsLeft(t *testing.T) {
	testutil.Slow(t)
	synctest.Test(t, testRemovedNodeIsLeft)
}

func testRemovedNodeIsLeft(t *testing.T) {
	f := newFakeCluster(t, 2)
	c := dial(t, testConfig(f))
	f.lead(2)
	f.advertise("", f.addrs()[1])
	eventually(t, "the client has moved", func() bool { return c.Stats().Attaches == 2 })
}

// TestBalancerHidesFaultyNodes checks that a client that reaches the nodes only through a load balancer finds the
// leader, even if the balancer also passes connections to a hung node, a stopped node and a node of an earlier cluster.
func TestBalancerHidesFaultyNodes(t *testing.T) {
	testutil.Slow(t)
	for name, shared := range map[string]*Connections{"own connections": nil, "shared connections": {}} {
		t.Run(name, func(t *testing.T) {
			f, old := clusterOf(t, 5, "new"), clusterOf(t, 1, "old")
			silent := testcluster.SilentAddr(t)
			hidden := []string{silent, silent, silent, silent, silent}
			f.advertise(hidden...)
			old.advertise(hidden...) // the earlier cluster's node claims to lead, as every node does in mode basic
			old.setScript(func(*fakeNode, wire.Kind, wire.Block) action { return swallow })
			cfg := testConfig(f)
			cfg.Addrs = []string{testcluster.Balancer(t, append(f.addrs(), old.addrs()...)...)}
			cfg.Connections, cfg.DialTimeout, cfg.Timeout = shared, cfg.AttemptTimeout, 6*cfg.Timeout
			c := dial(t, cfg)
			mustDo(t, c, "first")
			f.lead(2)
			mustDo(t, c, "after a transfer")
			f.nodes[1].stop()
			f.lead(3)
			mustDo(t, c, "after a crash")
			f.nodes[2].freeze(true)
			f.lead(4)
			mustDo(t, c, "after a hang")
		})
	}
}
