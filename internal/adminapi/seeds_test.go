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
		if got, err := x.seeds.Choose(wire.Member{Node: 4, Addr: "d"}); got != x.want || (err == nil) != (got != "") {
			t.Errorf("%v: got %q, %v", x.seeds, got, err)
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
