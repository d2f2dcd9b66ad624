package admin

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/netutil"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

func init() {
	system := netutil.System
	netutil.System = func(ctx context.Context, host string) ([]netip.Addr, error) {
		if host == "all.test" {
			return []netip.Addr{netip.MustParseAddr("127.0.0.2"), netip.MustParseAddr("127.0.0.1")}, nil
		}
		return system(ctx, host)
	}
}

// TestNameWithHungNodeFirst checks that clients, commands and joining nodes get past the first address of a name, where
// connections are accepted but never answered.
func TestNameWithHungNodeFirst(t *testing.T) {
	t.Parallel()
	open := func(t *testing.T, c engine.Config) *engine.Node {
		c.Cluster = 7
		c.Dir = t.TempDir()
		c.SegmentBytes = 1 << 20
		c.Logger = slog.New(slog.DiscardHandler)
		c.NewStateMachine = func(wire.GroupID) engine.StateMachine { return kv.New() }
		n, err := engine.Open(c)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { n.Close() })
		return n
	}
	l := testcluster.Listen(t)
	_, port, _ := net.SplitHostPort(l.Addr().String())
	// The member goes by the name too, because a node does not join beside a silent address that is not the cluster's.
	open(t, engine.Config{Node: 1, Listener: l, Members: map[wire.NodeID]string{1: "all.test:" + port}, Bootstrap: true})
	hung, err := net.Listen("tcp", "127.0.0.2:"+port)
	if err != nil {
		t.Fatal(err)
	}
	defer hung.Close()
	name := []string{"all.test:" + port}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	joiner := open(t, engine.Config{Node: 2, Listener: testcluster.Listen(t), JoinVia: name,
		PeerAddrs: map[wire.NodeID]string{1: l.Addr().String()}})
	c, err := client.Dial(ctx, client.Config{Cluster: 7, Addrs: name})
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
	if _, err := (Nodes{Cluster: 7, Addrs: name}).Find(ctx); err != nil {
		t.Error(err)
	}
	testcluster.Eventually(t, "node 2 joins", func() bool { return joiner.Ready() == nil })
}
