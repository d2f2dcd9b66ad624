package serve

import (
	"context"
	"io"
	"net/netip"
	"testing"

	"github.com/paxbench/paxbench/internal/netutil"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// reporting is a node that answers with a fixed health report.
type reporting struct {
	admin.Session
	report string
}

func (r reporting) AdminOf(context.Context, wire.GroupID, string) ([]byte, error) {
	return []byte(r.report), nil
}

// TestBootstrapNeedsEvidence checks each answer after which a bootstrap could create a second cluster.
func TestBootstrapNeedsEvidence(t *testing.T) {
	listed := []string{"a", "b", "c"}
	for name, x := range map[string]struct {
		via   []string
		first func(*admin.Conn)
	}{
		"all are empty":             {listed, nil},
		"one is down":               {listed, func(c *admin.Conn) { c.Err = io.EOF }},
		"one has a UUID":            {listed, func(c *admin.Conn) { c.Founding = "1" }},
		"one has lost votes":        {listed, func(c *admin.Conn) { c.Status.Suspect = "wiped" }},
		"one was dialed":            {listed, func(c *admin.Conn) { c.Session = reporting{report: `{"dialer":{"node":4}}`} }},
		"one rejoins":               {listed, func(c *admin.Conn) { c.Session = reporting{report: `{"start":{"rejoin":true}}`} }},
		"one goes first":            {listed, func(c *admin.Conn) { c.Session = reporting{report: `{"start":{"alone_via":["a"]}}`} }},
		"one answers twice":         {listed, func(c *admin.Conn) { c.Node = 3 }},
		"a name stands for several": {[]string{"a", "b", "all"}, nil},
		"there is only one address": {[]string{"a"}, nil},
	} {
		var conns admin.Conns
		for i, addr := range listed {
			conns = append(conns, &admin.Conn{Addr: addr, Session: reporting{report: "{}"}})
			conns[i].Node = wire.NodeID(i + 1)
		}
		if x.first != nil {
			x.first(conns[0])
		}
		if err := allEmpty(t.Context(), conns, 2, x.via); (err == nil) != (name == "all are empty") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestNameWithTwoAddresses checks that such a name allows a bootstrap exactly if one node answers at both.
func TestNameWithTwoAddresses(t *testing.T) {
	system := netutil.System
	defer func() { netutil.System = system }()
	netutil.System = func(context.Context, string) ([]netip.Addr, error) {
		return []netip.Addr{netip.MustParseAddr("127.0.0.2"), netip.MustParseAddr("127.0.0.3")}, nil
	}
	conns := admin.Conns{{Addr: "127.0.0.1:1"}, {Addr: "127.0.0.2:1"}, {Addr: "127.0.0.3:1"}}
	conns[0].Node = 1
	conns[1].Node = 2
	for id, want := range map[wire.NodeID]error{2: nil, 3: errNotListed} {
		conns[2].Node = id
		if err := checkListed(t.Context(), conns, []string{"127.0.0.1:1", "b:1"}); err != want {
			t.Errorf("nodes 2 and %d behind the name: %v", id, err)
		}
	}
}
