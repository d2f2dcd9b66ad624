package sides

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/cluster"
)

// TestCompareWithoutFill compares against a baseline (A) whose build lacks --fill. By default, the other side (B) must
// then not fill its store either, so that both do the same work.
func TestCompareWithoutFill(t *testing.T) {
	old := filepath.Join(t.TempDir(), "old")
	if err := os.WriteFile(old, []byte("#!/bin/sh\ncase \"$*\" in *--fill*) exit 2; esac\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	for fill, want := range map[string]bool{bench.FillAuto: true, bench.FillAlways: false} {
		p := Plan{Sides: [2]Side{{Binary: old},
			{Binary: cluster.SelfBinary, Settings: bench.DefaultConfig(), Sliced: []string{}}}}
		b := &p.Sides[1]
		b.Settings.Fill = fill
		if notes := p.matchStores(); len(notes) != 1 || !strings.HasPrefix(notes[0], "A's build cannot fill") {
			t.Errorf("--fill %s: notes %q", fill, notes)
		}
		for _, args := range [][]string{b.Args, b.Lockstep, b.Sliced} {
			if slices.Contains(args, "--fill=never") != want {
				t.Errorf("--fill %s: B runs with %q", fill, args)
			}
		}
	}
}
