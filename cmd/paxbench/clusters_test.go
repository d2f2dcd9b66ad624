package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestCommandsAgreeOnCluster covers a member that has lost its data and bootstrapped on its own, so that it leads at the
// member's address. No command may choose it, and none may act once only one of the other two nodes is left.
func TestCommandsAgreeOnCluster(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := founders(t, 3, 3)
	c.start(1, "--bootstrap")
	c.start(2, "--bootstrap")
	c.peers[3] = c.format(3)
	c.start(3, "--bootstrap")
	run := func(args string) (int, string) {
		args += " --cluster-id 7 --targets " + c.addrs[3] + "," + c.addrs[1]
		code, out, errs := spawn(t, strings.Fields(args)...)
		return code, out + errs
	}
	waitUntil(t, "status names the lone node", func() bool {
		code, out := run("status")
		return code == exitAttention && strings.Contains(out, "node 3 at "+c.addrs[3]+" belongs to another cluster")
	})
	const (
		several = "different clusters with the same ID"
		load    = "load --clients 1 --warmup 0 --duration 0 --ops 100"
	)
	for args, want := range map[string]string{
		"members":         "does not answer: it belongs to another cluster",
		"transfer --to 1": "node 1 leads",
		load:              "read back from 2 of 3 replicas",
		"backup -o " + filepath.Join(t.TempDir(), "backup"): several, // both clusters have a quorum
	} {
		if _, out := run(args); !strings.Contains(out, want) {
			t.Errorf("%s: want %q in\n%s", args, want, out)
		}
	}
	c.kill(2)
	for _, args := range []string{"members remove 2", "transfer --to 3", load} {
		if code, out := run(args); code != exitRuntime || !strings.Contains(out, several) {
			t.Errorf("%s with one node of each cluster: exit %d\n%s", args, code, out)
		}
	}
}
