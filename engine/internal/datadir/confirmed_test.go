package datadir

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/paxbench/paxbench/engine/wal/vfs"
)

// The stored sample must be read. A changed digit must count as damage, or the node would refuse a right build.
func TestConfirmedSample(t *testing.T) {
	sample, err := os.ReadFile("testdata/confirmed-1")
	if err != nil {
		t.Fatal(err)
	}
	read := func(text []byte) ([]Confirmed, error) {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, ConfirmedFile), text, 0o600); err != nil {
			t.Fatal(err)
		}
		return ReadConfirmed(vfs.OS(), dir)
	}
	want := []Confirmed{
		{Group: 1, Slot: 41, Hash: 1<<64 - 3, Results: true, Log: 7},
		{Group: 2, Slot: 5, Hash: 9, Log: 8, Diverged: 6},
	}
	if got, err := read(sample); !slices.Equal(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
	if got, err := read(bytes.Replace(sample, []byte(":41"), []byte(":42"), 1)); err == nil {
		t.Errorf("a damaged file gives %+v", got)
	}
}
