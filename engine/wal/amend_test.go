package wal

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/wal/vfs"
)

// TestAmend checks that a log's protocol can be corrected only until its first vote, and never while a node runs on it.
// It also checks that the protocol is compared even if Config.Members is nil.
func TestAmend(t *testing.T) {
	c := memConfig(memfs.New())
	l := bootstrapped(t, c)
	other := c
	other.Protocol = "fast"
	if err := Amend(other); !errors.Is(err, ErrInUse) {
		t.Errorf("amending an open log: %v", err)
	}
	l.Close()
	if err := Amend(other); err != nil {
		t.Fatal(err)
	}
	anyMembers := c
	anyMembers.Members = nil
	if _, _, err := openReplay(anyMembers); !errors.As(err, new(*IdentityError)) {
		t.Fatalf("opening with the old protocol: %v", err)
	}
	l, _, err := openReplay(other)
	if err != nil {
		t.Fatal(err)
	}
	appendVotes(t, l, 10, 1)
	mustSync(t, l)
	l.Close()
	if err := Amend(c); !errors.Is(err, ErrHistory) {
		t.Errorf("amending after a vote: %v", err)
	}
}

// TestRefuseOlderBuilds checks that after RefuseOlderBuilds, an older build would read a different protocol from the
// log, while the current build still reads the original one.
func TestRefuseOlderBuilds(t *testing.T) {
	for _, protocol := range []string{"", "fast"} {
		c := memConfig(memfs.New())
		c.Protocol = protocol
		bootstrapped(t, c).Close()
		if RefusesOlderBuilds(c.FS, c.Dir) {
			t.Error("a new log has the mark")
		}
		for range 2 {
			if err := RefuseOlderBuilds(c.FS, c.Dir); err != nil {
				t.Fatal(err)
			}
			text, _ := vfs.ReadStart(c.FS, filepath.Join(c.Dir, identityName), 4096)
			if lineAfter(string(text), "protocol") == protocol || !RefusesOlderBuilds(c.FS, c.Dir) {
				t.Errorf("the log has no mark:\n%s", text)
			}
			l, _, err := openReplay(c)
			if err != nil {
				t.Fatal(err)
			}
			l.Close()
		}
	}
}
