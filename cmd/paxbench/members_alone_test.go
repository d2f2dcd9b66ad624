package main

import (
	"strings"
	"testing"
)

// TestAloneWarning checks that an operator who grows a --start alone cluster is told to change that flag, without
// having to read the node's log.
func TestAloneWarning(t *testing.T) {
	t.Parallel()
	const warning = "node 1 runs with --start alone"
	c := founders(t, 2, 1)
	c.peers[2] = c.format(1, 2)
	c.start(1, "--start", "alone")
	c.waitLeader()
	if _, out, _ := c.admin("status"); strings.Contains(out, warning) {
		t.Errorf("status warns before the cluster has grown:\n%s", out)
	}
	c.start(2, "--join", "--bootstrap")
	if code, _, errs := c.members("add", "2="+c.addrs[2]); code != exitOK || !strings.Contains(errs, warning) {
		t.Errorf("members add exits with %d and does not warn:\n%s", code, errs)
	}
	if _, out, _ := c.admin("status"); !strings.Contains(out, warning) {
		t.Errorf("status does not warn:\n%s", out)
	}
}
