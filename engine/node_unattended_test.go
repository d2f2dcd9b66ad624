package engine

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/recovery"
	"github.com/paxbench/paxbench/engine/wal"
)

// TestRejoinsAfter checks after which errors, and with which settings, a node with intact peers gives up its log by itself.
// Any other error leaves the log usable, and a second rejoin would never end.
func TestRejoinsAfter(t *testing.T) {
	c := newCluster(t, 3, true, nil)
	c.awaitUUID()
	cfg := c.halt(c.followers(c.leader())[0].c.Node)
	cfg.Unattended = true
	corrupt := &wal.CorruptError{}
	for name, test := range map[string]struct {
		err  error
		edit func(*Config)
		want bool
	}{
		"corrupt log":       {err: corrupt, want: true},
		"missing snapshot":  {err: &MissingError{Trimmed: 5}, want: true},
		"outdated log":      {err: &MissingError{Store: "state", Err: recovery.ErrOutdatedLog}, want: true},
		"diverged":          {err: ErrDiverged, want: true},
		"damaged store":     {err: &MissingError{Store: "state"}},
		"denied snapshot":   {err: &MissingError{Trimmed: 5, Err: syscall.EACCES}},
		"full disk":         {err: syscall.ENOSPC},
		"log in use":        {err: wal.ErrInUse},
		"foreign log":       {err: &wal.IdentityError{}},
		"later build's log": {err: &wal.VersionError{}},
		"attended":          {err: corrupt, edit: func(c *Config) { c.Unattended = false }},
		"has tried already": {err: corrupt, edit: func(c *Config) { c.Rejoin = true }},
		"vouched for":       {err: corrupt, edit: func(c *Config) { c.AcceptTornTail = true }},
		"no peer answers":   {err: corrupt, edit: func(c *Config) { c.Members = nil }},
	} {
		n := &Node{c: cfg}
		if test.edit != nil {
			test.edit(&n.c)
		}
		if got := n.rejoinsAfter(fmt.Errorf("engine: %w", test.err)); got != test.want {
			t.Errorf("%s: rejoins: %v", name, got)
		}
	}
}
