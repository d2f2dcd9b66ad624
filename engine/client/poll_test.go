package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// clusterOf starts a fake cluster with the given UUID, which is empty if none has been chosen yet.
func clusterOf(t *testing.T, n int, uuid string) *fakeCluster {
	f := newFakeCluster(t, n)
	f.bootstrapAgain(uuid)
	return f
}

// bootstrapAgain turns f into a new cluster at the same addresses, and closes all connections.
func (c *fakeCluster) bootstrapAgain(uuid string) {
	for _, n := range c.nodes {
		n.stop()
	}
	c.mu.Lock()
	c.clusterUUID, c.slot = uuid, 0
	clear(c.sessions)
	c.mu.Unlock()
	for _, n := range c.nodes {
		n.start(n.addr)
	}
}

// TestRefusedNodeIsIgnored puts a node of another cluster at a member's address. In whichever order the nodes answer,
// the client must keep working and must send that node no commands. The node would execute any that it received, which
// the test would detect.
func TestRefusedNodeIsIgnored(t *testing.T) {
	for _, kind := range []string{"leaderless", "claims to lead", "alone"} {
		for first := range 3 {
			t.Run(fmt.Sprint(kind, first), func(t *testing.T) {
				f, other := clusterOf(t, 3, "new"), clusterOf(t, 1, "other")
				addrs := slices.Concat(other.addrs(), f.addrs()[1:])
				f.nodes[0].stop()
				f.advertise(addrs...)
				f.lead(2)
				if kind != "alone" {
					other.advertise(addrs...)
				}
				if kind == "leaderless" {
					other.lead(0)
				}
				cfg := testConfig(f)
				cfg.Addrs, cfg.DialTimeout = slices.Concat(addrs[first:], addrs[:first]), cfg.Timeout
				c := dial(t, cfg)
				mustDo(t, c, "first")
				f.lead(0)
				x := newCollector()
				x.propose(t, c, "during an election")
				asked := other.asked()
				eventually(t, "the client asks the other node", func() bool { return other.asked() > asked+1 })
				f.lead(3)
				if ok, _, _ := x.check(t, f); ok != 1 || f.executions("first") != 1 {
					t.Errorf("the cluster did not execute both commands: %v", x.errs)
				}
			})
		}
	}
}

func (c *fakeCluster) asked() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.hellos
}

// TestReplacedClusterIsReported checks that a client sends nothing to a cluster that has replaced its own, and that it
// fails with ErrFoundedAnew even if a node of its own cluster is left.
func TestReplacedClusterIsReported(t *testing.T) {
	testutil.Slow(t)
	for _, x := range []struct {
		name, before, after string
	}{
		{"new UUID", "old", "new"},
		{"no UUID yet", "old", ""},
		{"no UUID before", "", "new"},
		{"no UUID at all", "", ""},
	} {
		t.Run(x.name, func(t *testing.T) {
			f, left := clusterOf(t, 3, x.before), clusterOf(t, 1, x.before)
			addrs := slices.Concat(left.addrs(), f.addrs()[1:])
			f.advertise(addrs...)
			f.lead(2)
			left.advertise(addrs...)
			left.lead(0)
			cfg := testConfig(f)
			cfg.Addrs, cfg.Timeout = addrs, 2*time.Second
			c := dial(t, cfg)
			mustDo(t, c, "before")
			f.bootstrapAgain(x.after)
			_, err := c.Do(context.Background(), []byte("after"))
			if err != nil && !errors.Is(err, ErrFoundedAnew) {
				// On a slow machine, the first call may time out before the client notices the new cluster.
				_, err = c.Do(context.Background(), []byte("after"))
			}
			if !errors.Is(err, ErrFoundedAnew) || f.executions("after") != 0 {
				t.Errorf("%v, executed %d times", err, f.executions("after"))
			}
		})
	}
}

// TestSuperseded checks when a client concludes that its cluster, "own", is gone.
func TestSuperseded(t *testing.T) {
	says := func(uuid string, node, leader wire.NodeID, members int) answer {
		w := &Welcome{Node: node, Leader: leader, Founding: uuid, Queries: true, Members: map[wire.NodeID]string{}}
		for id := range wire.NodeID(members) {
			w.Members[id+1] = "address"
		}
		return answer{Welcome: w}
	}
	for name, x := range map[string]struct {
		answers []answer
		gone    bool
	}{
		"no answer":                 {nil, false},
		"an old node alone":         {[]answer{says("old", 1, 0, 3)}, false},
		"an old node in mode basic": {[]answer{says("old", 1, 1, 3), says("own", 2, 0, 3)}, false},
		"a lone node, outvoted":     {[]answer{says("new", 1, 1, 1), says("own", 2, 0, 3), says("own", 3, 0, 3)}, false},
		"two wiped nodes":           {[]answer{says("", 1, 0, 3), says("", 2, 0, 3), says("own", 3, 0, 3)}, false},
		"recovered on one node":     {[]answer{says("new", 1, 1, 1), says("own", 2, 0, 3)}, true},
		"only a new leader":         {[]answer{says("new", 1, 1, 3)}, true},
		"a new majority":            {[]answer{says("new", 1, 0, 3), says("new", 2, 0, 3), says("own", 3, 3, 3)}, true},
	} {
		if s := (&search{poll: poll{answers: x.answers}}); s.superseded("own") != x.gone {
			t.Errorf("%s: superseded is %v", name, !x.gone)
		}
	}
}
