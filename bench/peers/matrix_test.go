package main

import (
	"errors"
	"slices"
	"testing"

	"github.com/paxbench/paxbench/bench/peers/peer"
)

// TestCells checks that each cell produces the load that its name describes, and that invalid cells are rejected.
func TestCells(t *testing.T) {
	cells, err := parseCells("call:16:256,open:16:256,block:128:16384,rate:16:3000,do:16:4,read:16:4")
	if err != nil || len(cells) != 6 {
		t.Fatalf("%v, %v", cells, err)
	}
	for i, want := range []peer.Load{
		// an open cell's rate is set later
		{Outstanding: 256, Count: 1, Size: 16}, {Outstanding: 256, Count: 1, Size: 16},
		{Outstanding: 32, Count: 512, Size: 128}, {Outstanding: openOutstanding, Count: 1, Size: 16, Rate: 3000},
		{Outstanding: 4, Count: 1, Size: 16, Callers: true}, {Outstanding: 4, Count: 1, Size: 16, Callers: true, Reads: 10},
	} {
		if got := loadOf(cells[i]); got != want {
			t.Errorf("%s: %+v, want %+v", cells[i], got, want)
		}
	}
	for _, bad := range []string{"", "call", "call:16", "call:7:1", "call:16:0", "block:16:100", "rate:16:0",
		"rate:16:x", "open:16:256", "cal:16:1"} {
		if _, err := parseCells(bad); !errors.Is(err, errUsage) {
			t.Errorf("%q: %v", bad, err)
		}
	}
	if _, err := parseRun([]string{"--cells", "rate:16:100"}); !errors.Is(err, errUsage) {
		t.Errorf("a rate in run: %v", err)
	}
}

// TestCellsTakeTurns checks that every round runs all cells, that the order varies between rounds, and that an open
// loop runs only after its rate is known.
func TestCellsTakeTurns(t *testing.T) {
	cells := []cell{call(16, 1), call(16, 256), openHalf(16, 256), mix(256)}
	for round, want := range [][]int{{0, 1, 2, 3}, {3, 1, 2, 0}, {3, 0, 1, 2}} {
		if got := cellOrder(cells, round); !slices.Equal(got, want) {
			t.Errorf("round %d: %v, want %v", round, got, want)
		}
	}
}
