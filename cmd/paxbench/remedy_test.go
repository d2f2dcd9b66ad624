package main

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// TestGrownClusterTornLog corrupts the last log record of node 1 in a cluster that was bootstrapped with only that node
// and has grown since. The node must not start without the vote that it lost, and no message may suggest a flag that
// would let it. Repairing the log from the other nodes must work and lose no write.
func TestGrownClusterTornLog(t *testing.T) {
	t.Parallel()
	c := founders(t, 3, 1)
	c.start(1, "--bootstrap")
	c.join("[1 2]", 2, 1)
	c.join("[1 2 3]", 3, 1)
	l := c.load()
	l.goesOn(t)
	c.kill(3)
	l.goesOn(t) // these writes need the votes of nodes 1 and 2
	c.kill(1)
	c.kill(2)
	damageEnd(t, c.dirs[1])
	for _, args := range [][]string{c.args(1), {"wal", "verify", c.dirs[1]},
		c.args(1, "--rejoin", "--peers", c.format(1, 2, 3))} {
		_, out, errs := spawn(t, args...)
		if said := out + errs; strings.Contains(said, "--accept-torn-tail") ||
			strings.Contains(said, "once with --rejoin") || !strings.Contains(said, "replace") &&
			!strings.Contains(said, "'paxbench members remove 1'") {
			t.Errorf("%v:\n%s", args, said)
		}
	}
	if code, out, errs := spawn(t, "wal", "repair", c.dirs[1], "--from", c.dirs[2], "--from",
		c.dirs[3]); code != exitOK || !strings.Contains(out, "ends: clean") {
		t.Fatalf("wal repair: exit %d\n%s%s", code, out, errs)
	}
	c.start(1)
	c.start(3, "--join")
	l.goesOn(t)
	l.goesOn(t) // enough writes for audit
	c.audit(l, 1, 3)
	for _, id := range []wire.NodeID{1, 3} {
		c.servers[id].end(t)
	}
}
