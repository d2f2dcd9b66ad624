package main

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// What can go wrong, with real processes and files: a cluster has grown from one node, whose log loses its end. The node starts without a vote that it
// has cast, or is told how to. What it is told must work, and lose nothing.
func TestGrownClusterTornLog(t *testing.T) {
	t.Parallel()
	c := founders(t, 3, 1)
	c.start(1, "--bootstrap")
	c.join("[1 2]", 2, 1)
	c.join("[1 2 3]", 3, 1)
	l := c.load()
	l.goesOn(t)
	c.kill(3)
	l.goesOn(t) // with the votes of 1 and 2
	c.kill(1)
	c.kill(2)
	damageEnd(t, c.dirs[1])
	for _, args := range [][]string{c.args(1), {"wal", "verify", c.dirs[1]}, c.args(1, "--rejoin", "--peers", c.format(1, 2, 3))} {
		_, out, errs := spawn(t, args...)
		if said := out + errs; strings.Contains(said, "--accept-torn-tail") || strings.Contains(said, "once with --rejoin") || !strings.Contains(said, "replace") && !strings.Contains(said, "'paxbench members remove 1'") {
			t.Errorf("%v:\n%s", args, said)
		}
	}
	if code, out, errs := spawn(t, "wal", "repair", c.dirs[1], "--from", c.dirs[2], "--from", c.dirs[3]); code != exitOK || !strings.Contains(out, "ends: clean") {
		t.Fatalf("wal repair: exit %d\n%s%s", code, out, errs)
	}
	c.start(1)
	c.start(3, "--join")
	l.goesOn(t)
	l.goesOn(t) // a load that audit takes for one
	c.audit(l, 1, 3)
	for _, id := range []wire.NodeID{1, 3} {
		c.servers[id].end(t)
	}
}
