package main

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/paxbench/paxbench/internal/ops/admin"
)

// TestServeProcs checks that --procs sets the node's GOMAXPROCS, and that --procs=0 keeps the value from the
// environment.
func TestServeProcs(t *testing.T) {
	t.Parallel()
	for flag, want := range map[string]int{"--procs=3": 3, "--procs=0": 6} {
		t.Run(flag, func(t *testing.T) {
			t.Parallel()
			addr := freeAddrs(t, 1)[0]
			s := startServerIn(t, append(os.Environ(), "GOMAXPROCS=6"),
				serveArgs(1, filepath.Join(t.TempDir(), "data"), "1="+addr, "--bootstrap", flag)...)
			m, err := admin.Nodes{Cluster: 7, Addrs: []string{s.ready.Addr}}.Metrics(context.Background(), 0, false)
			if err != nil || m.Procs != want {
				t.Errorf("%d threads, want %d; %v", m.Procs, want, err)
			}
		})
	}
}
