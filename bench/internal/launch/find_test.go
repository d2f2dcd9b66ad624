package launch

import (
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/netutil"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/paxbench/paxbench/wire"
)

// TestFind checks that a node with two addresses is counted once, and that a node that is down is still listed.
func TestFind(t *testing.T) {
	t.Parallel()
	start := func() *Cluster {
		t.Helper()
		s := nodeconfig.DefaultSettings()
		s.SegmentBytes = 1 << 20
		c, err := Start(t.Context(), Config{Nodes: 3, Dir: t.TempDir(), InProcess: true, Settings: s})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	c := start()
	first := c.Member(1).Addr()
	_, port, _ := net.SplitHostPort(first)
	closed, err := netutil.ReservePort()
	if err != nil {
		t.Fatal(err)
	}
	defer closed.Release()
	deadAddr := closed.Addr

	f, err := find(t, c.ID(), []string{first, "localhost:" + port, deadAddr})
	if err != nil {
		t.Fatal(err)
	}
	for i, m := range f.Members {
		if m.Err != nil || int(m.Node) != i+1 || m.Addr != c.Addrs()[i] || m.Status.Node != m.Node {
			t.Errorf("%+v", m)
		}
	}
	if len(f.Members) != 3 || len(f.Notes) != 2 || !strings.Contains(f.Notes[0], "localhost") ||
		!strings.Contains(f.Notes[1], deadAddr) {
		t.Errorf("%d members, notes %q", len(f.Members), f.Notes)
	}

	if err := c.Member(3).Stop(); err != nil {
		t.Fatal(err)
	}
	if f, err = find(t, c.ID(), []string{c.Member(2).Addr()}); err != nil {
		t.Fatal(err)
	}
	if m := f.Members[2]; len(f.Members) != 3 || m.Err == nil || m.Node != 3 || m.Addr != c.Member(3).Addr() ||
		m.Why() != "connection refused" {
		t.Errorf("down: %+v", f.Members)
	}
	if slices.ContainsFunc(f.Members[:2], func(m admin.Replica) bool { return m.Err != nil }) {
		t.Errorf("up: %+v", f.Members)
	}
	if _, err := find(t, c.ID(), []string{deadAddr}); err == nil ||
		!strings.Contains(err.Error(), deadAddr+": connection refused") {
		t.Errorf("no node at the address: %v", err)
	}
}

// TestFindTwoClusters checks that Find detects two clusters that share an ID. If they were treated as one, an audit
// would look for one cluster's writes in the other.
func TestFindTwoClusters(t *testing.T) {
	t.Parallel()
	var addrs []string
	for range 2 {
		port, err := netutil.ReservePort()
		if err != nil {
			t.Fatal(err)
		}
		defer port.Release()
		n, err := nodeconfig.NodeConfig{
			Node: 1, Cluster: 7, Listen: port.Addr, Peers: map[wire.NodeID]string{1: port.Addr}, Dir: t.TempDir(),
			Bootstrap: true, Settings: nodeconfig.Settings{SegmentBytes: 1 << 20},
		}.Open(slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()
		addrs = append(addrs, port.Addr)
	}
	if _, err := find(t, 7, addrs); err == nil ||
		!strings.Contains(err.Error(), "two clusters have this id") {
		t.Errorf("%v", err)
	}
}

func find(t *testing.T, id wire.ClusterID, addrs []string) (*admin.Found, error) {
	return admin.Nodes{Cluster: id, Addrs: addrs}.Find(t.Context())
}
