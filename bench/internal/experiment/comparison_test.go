package experiment

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench/cluster"
)

// A build without --fill would insert keys while the other side overwrites them, so it must be refused.
func TestOldBuildIsRefused(t *testing.T) {
	for lacking, refused := range map[string]bool{"--fill": true, "--timeout": true, "--other": false} {
		old := filepath.Join(t.TempDir(), "old")
		if err := os.WriteFile(old, []byte("#!/bin/sh\ncase \"$*\" in *"+lacking+"*) exit 2; esac\n"), 0o755); err != nil {
			t.Fatal(err)
		}
		p := Comparison{Sides: [2]Side{{Binary: cluster.SelfBinary}, {Program: "old", Binary: old}}}
		err := p.CheckBuilds()
		if (err != nil) != refused || refused && !strings.HasPrefix(err.Error(), "--binary-b: old is too old") {
			t.Errorf("a build without %s: %v", lacking, err)
		}
	}
}
