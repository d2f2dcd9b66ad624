package adminapi

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// TestChoose checks that a node joins one of several clusters only if that one alone lists it, at its own address.
func TestChoose(t *testing.T) {
	listing := func(uuid, addr string) CensusAnswer {
		return CensusAnswer{UUID: uuid, Members: map[wire.NodeID]string{4: addr}}
	}
	for _, x := range []struct {
		seeds Seeds
		want  string
	}{
		{Seeds{"a": {UUID: "x"}, "b": {UUID: "x"}}, "x"},
		{Seeds{"a": listing("x", "elsewhere"), "b": listing("y", "d"), "c": listing("y", "d")}, "y"},
		{Seeds{"a": {UUID: "x"}, "b": {UUID: "y"}, "c": {UUID: "y"}}, ""},
		{Seeds{"a": listing("x", "d"), "b": listing("y", "d")}, ""},
	} {
		got, err := x.seeds.Choose(t.Context(), wire.Member{Node: 4, Addr: "d"}, nil, nil)
		if got != x.want || (err == nil) != (got != "") {
			t.Errorf("%v: got %q, %v", x.seeds, got, err)
		}
	}
}

// TestChooseBesideSilentAddress checks that a node does not join a cluster that does not know it, while its own may be at an
// address that is silent.
func TestChooseBesideSilentAddress(t *testing.T) {
	const first, second, own = "127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:4"
	type nodes = map[wire.NodeID]string
	for name, x := range map[string]struct {
		seeds     Seeds
		peerAddrs nodes
		waits     bool
	}{
		"a stranger's":       {seeds: Seeds{first: {UUID: "x", Members: nodes{1: first}}}, waits: true},
		"the same ID":        {seeds: Seeds{first: {UUID: "x", Members: nodes{4: "127.0.0.1:5"}}}, waits: true},
		"a member's":         {seeds: Seeds{first: {UUID: "x", Members: nodes{2: second}}}},
		"by another name":    {seeds: Seeds{first: {UUID: "x", Members: nodes{2: "localhost:2"}}}},
		"in PeerAddrs":       {seeds: Seeds{first: {UUID: "x", Members: nodes{2: "127.0.0.1:9"}}}, peerAddrs: nodes{2: second}},
		"a known voter":      {seeds: Seeds{first: {UUID: "x", Members: nodes{4: own}}}},
		"a known replica":    {seeds: Seeds{first: {UUID: "x", ReadReplicas: nodes{4: own}}}},
		"an empty node":      {seeds: Seeds{first: {UUID: "x"}, second: {Node: 2}}},
		"another cluster ID": {seeds: Seeds{first: {UUID: "x"}, second: {OtherID: true}}},
	} {
		_, err := x.seeds.Choose(t.Context(), wire.Member{Node: 4, Addr: own}, []string{first, second, own}, x.peerAddrs)
		if (err != nil) != x.waits {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestAskWaitsForStrangers checks that the first cluster to answer cannot hide another one, and that a silent member
// delays no start.
func TestAskWaitsForStrangers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		delays := map[string]time.Duration{"stranger": time.Second, "member": time.Minute}
		ask := func(ctx context.Context, addr string) CensusAnswer {
			select {
			case <-time.After(delays[addr]):
				return CensusAnswer{UUID: addr, Members: map[wire.NodeID]string{2: "member"}}
			case <-ctx.Done():
				return CensusAnswer{}
			}
		}
		for quick, want := range map[bool]int{true: 2, false: 3} {
			seeds := Seeds{}
			seeds.Ask(t.Context(), []string{"first", "stranger", "member"}, quick, ask)
			if len(seeds) != want {
				t.Errorf("quick %v: %v", quick, seeds)
			}
		}
	})
}
