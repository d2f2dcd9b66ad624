package client_test

import (
	"context"
	"net"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"go.uber.org/atomic"
)

// firewall is a dialer whose connections to one address silently lose everything that the client sends.
type firewall struct{ blocked atomic.Value }

func (f *firewall) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return &filtered{Conn: conn, f: f, addr: addr}, nil
}

type filtered struct {
	net.Conn
	f    *firewall
	addr string
	lost bool // the stream has a gap, so it stays silent
}

func (c *filtered) Write(p []byte) (int, error) {
	if c.lost = c.lost || c.f.blocked.Load() == c.addr; c.lost {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// TestServedThroughFollowers cuts the clients off from the leader. An old and a new client must both write and read
// through followers, without losing or repeating a write, and must return to the leader when they can reach it again.
func TestServedThroughFollowers(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 3, false, func(c *engine.Config) { c.ElectionTicks = 60 })
	wall := &firewall{}
	config := client.Config{Cluster: clusterID, Addrs: []string{c.Members[1], c.Members[2], c.Members[3]}}
	config.SetDialer(wall)
	var clients []*client.Client
	var total int64
	key := []byte("n")
	addClient := func() {
		cl, err := client.Dial(t.Context(), config)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cl.Close() })
		clients = append(clients, cl)
	}
	increment := func() {
		for _, cl := range clients {
			if _, err := cl.Do(t.Context(), kv.AppendIncr(nil, key, 1)); err != nil {
				t.Fatal(err)
			}
			total++
			if got := readCounter(t, clients[0], key); got != total {
				t.Fatalf("the counter is %d, want %d", got, total)
			}
		}
	}
	addClient()
	increment()
	wall.blocked.Store(c.Members[c.leader()])
	increment()
	addClient()
	increment()
	wall.blocked.Store("")
	testcluster.Eventually(t, "the clients return to the leader", func() bool {
		leader := c.Members[c.leader()]
		return clients[0].Serving() == leader && clients[1].Serving() == leader
	})
	increment()
}
