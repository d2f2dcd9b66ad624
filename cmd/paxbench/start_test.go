package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestServeStartAuto checks, with real processes, that a supervisor can start a node with --start auto every time. An
// initial member that has lost its data directory must recover and then vote again. A member that joined later and lost
// its directory must be refused.
func TestServeStartAuto(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := founders(t, 4, 3)
	joins := c.addrs[4]
	delete(c.addrs, 4)
	for id := range wire.NodeID(3) {
		c.start(id+1, "--start", "auto")
	}
	l := c.load()
	l.goesOn(t)
	for id := range wire.NodeID(3) {
		c.kill(id + 1)
		if id == 0 {
			c.start(id+1, "--start", "auto")
			l.goesOn(t)
			continue
		}
		if err := os.RemoveAll(c.dirs[id+1]); err != nil {
			t.Fatal(err)
		}
		c.start(id+1, "--start", "auto")
		c.waitRecovered(id + 1) // wait, so that only one node has lost its votes at a time
		l.goesOn(t)
	}
	c.audit(l, 1, 2, 3)

	c.addrs[4] = joins
	c.peers[4] = c.format(1, 4)
	c.start(4, "--join", "--start", "auto")
	c.change("[1 2 3 4]", "add", "4="+joins)
	c.kill(4)
	c.start(4, "--join", "--start", "auto")
	c.kill(4)
	if err := os.RemoveAll(c.dirs[4]); err != nil {
		t.Fatal(err)
	}
	c.start(4, "--join", "--start", "auto")
	c.waitRecovered(4)
	c.change("[1 2 3]", "remove", "4")
	c.servers[4].end(t)

	alone := serveArgs(1, filepath.Join(t.TempDir(), "data"), "1="+freeAddrs(t, 1)[0])
	if code, _, errs := spawn(t, append(alone, "--start", "auto")...); code != exitRuntime ||
		!strings.Contains(errs, "start it with --start alone") {
		t.Errorf("a cluster of one with an empty directory: exit %d\n%s", code, errs)
	}
	for range 2 {
		startServer(t, append(alone, "--start", "alone")...).end(t)
	}
	startServer(t, append(alone, "--start", "auto")...).end(t)
}
