package datadir

import (
	"errors"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/wal/vfs"
)

type unlistable struct{ vfs.FS }

func (unlistable) List(string) ([]string, error) { return nil, syscall.EIO }

// One failed read of the directory must not let a diverged node start.
func TestUnreadableMarker(t *testing.T) {
	s := Settings{Dir: t.TempDir(), FS: unlistable{vfs.OS()}}
	if _, err := s.HasMarker(DivergedFile); !errors.Is(err, syscall.EIO) {
		t.Errorf("got %v", err)
	}
}
