package recovery

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/identity"
)

// A node that has rebooted with an unsynced log must ask its peers, even if it crashes before it has heard from them.
func TestRebootOutlivesCrash(t *testing.T) {
	d := newTestDir(t, 3)
	d.FS = nil
	d.bootstrap()
	if err := (identity.Stored{Level: identity.Level}).Write(d.DirFS(), d.Dir); err != nil {
		t.Fatal(err)
	}
	sample, err := os.ReadFile("testdata/last-run-1")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(d.Dir, lastRunFile), sample, 0o600); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if recovering, err := start(d.Settings, Loader{}); !recovering || err != nil {
			t.Fatalf("recovering: %v, error: %v", recovering, err)
		}
	}
}
