package headroom

import (
	"os"
	"testing"
)

// A program that keeps filling the disk must not get the space that the next start needs.
func TestBallastKeepsPartForStart(t *testing.T) {
	b := NewBallast(t.TempDir())
	if err := os.WriteFile(b.path, make([]byte, 8192), 0o600); err != nil {
		t.Fatal(err)
	}
	if !b.Shrink() || b.Shrink() {
		t.Error("it must shrink exactly once")
	}
	if info, err := os.Stat(b.path); err != nil || info.Size() != 4096 {
		t.Errorf("half of it must remain: %v, %v", info, err)
	}
}
