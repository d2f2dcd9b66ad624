package adminapi

import (
	"context"
	"net/netip"
	"testing"

	"github.com/paxbench/paxbench/internal/netutil"
	"github.com/paxbench/paxbench/wire"
)

// TestBootstrapNeedsEvidence checks each answer after which a bootstrap could create a second cluster.
func TestBootstrapNeedsEvidence(t *testing.T) {
	listed := []string{"a", "b", "c"}
	for name, x := range map[string]struct {
		via   []string
		first func(*EmptyAnswer)
	}{
		"all are empty":             {listed, nil},
		"one is down":               {listed, func(a *EmptyAnswer) { a.Silent = "connection refused" }},
		"one has been a member":     {listed, func(a *EmptyAnswer) { a.Used = true }},
		"one was dialed":            {listed, func(a *EmptyAnswer) { a.Report.Dialer = &Dialer{Node: 4} }},
		"one rejoins":               {listed, func(a *EmptyAnswer) { a.Report.Start.Rejoin = true }},
		"one goes first":            {listed, func(a *EmptyAnswer) { a.Report.Start.AloneVia = listed }},
		"one answers twice":         {listed, func(a *EmptyAnswer) { a.Node = 3 }},
		"a name stands for several": {[]string{"a", "b", "all"}, nil},
		"there is only one address": {[]string{"a"}, nil},
	} {
		var answers []EmptyAnswer
		for i, addr := range listed {
			answers = append(answers, EmptyAnswer{Addr: addr, Node: wire.NodeID(i + 1)})
		}
		if x.first != nil {
			x.first(&answers[0])
		}
		if err := AllEmpty(t.Context(), answers, 2, x.via); (err == nil) != (name == "all are empty") {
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
	answers := []EmptyAnswer{{Addr: "127.0.0.1:1", Node: 1}, {Addr: "127.0.0.2:1", Node: 2}, {Addr: "127.0.0.3:1"}}
	for id, want := range map[wire.NodeID]error{2: nil, 3: errNotListed} {
		answers[2].Node = id
		if err := checkListed(t.Context(), answers, []string{"127.0.0.1:1", "b:1"}); err != want {
			t.Errorf("nodes 2 and %d behind the name: %v", id, err)
		}
	}
}
