package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// clientsAt returns the number of client connections at each node.
func (c *cluster) clientsAt() (all []int) {
	for _, n := range c.Nodes {
		for _, m := range n.Measurements() {
			if m.Name == "clients" {
				all = append(all, int(m.Value))
			}
		}
	}
	return all
}

// TestClientsOfGroupsShareConnections checks that the clients of different groups share connections, that each gets its
// own replies, and that they keep working after another client closes or a node stops.
func TestClientsOfGroupsShareConnections(t *testing.T) {
	testutil.Slow(t)
	const groups = 8
	c := newClusterWith(t, 3, false, func(c *engine.Config) { c.Groups = groups })
	var addrs []string
	for _, a := range c.Members {
		addrs = append(addrs, a)
	}
	shared := &client.Connections{}
	clients := make([]*client.Client, groups)
	for i := range clients {
		cl, err := client.Dial(context.Background(), client.Config{Cluster: clusterID, Group: wire.GroupID(i + 1),
			Addrs: addrs, Timeout: 30 * time.Second, Connections: shared})
		if err != nil {
			t.Fatal(err)
		}
		clients[i] = cl
	}
	count := func(round int64) {
		t.Helper()
		for i, cl := range clients {
			if cl == nil {
				continue
			}
			p, err := cl.Do(context.Background(), kv.AppendIncr(nil, []byte("n"), int64(i+1)))
			if err != nil {
				t.Fatalf("group %d: %v", i+1, err)
			}
			r, err := kv.DecodeResult(p)
			if n, ok := r.Int(); err != nil || !ok || n != round*int64(i+1) {
				t.Fatalf("group %d, round %d: %d, %v", i+1, round, n, err)
			}
		}
	}
	count(1)
	for _, n := range c.clientsAt() {
		if n > 3 { // one shared connection, plus leftovers from recent searches
			t.Errorf("%d connections of %d clients at a node", n, groups)
		}
	}
	if err := clients[0].Close(); err != nil {
		t.Fatal(err)
	}
	clients[0] = nil
	count(2)
	c.Stop(2)
	count(3)
	for _, cl := range clients {
		if cl != nil {
			if err := cl.Close(); err != nil {
				t.Error(err)
			}
		}
	}
	for end := time.Now().Add(20 * time.Second); ; time.Sleep(time.Millisecond) {
		if all := c.clientsAt(); all[0]+all[1] == 0 {
			break
		} else if time.Now().After(end) {
			t.Fatalf("connections after all clients have closed: %v", all)
		}
	}
}
