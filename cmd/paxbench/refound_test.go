package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestRefound checks that refound, which recovers a surviving node as a new cluster, refuses to run while other old
// members answer or without the operator's confirmation. The new cluster must contain the survivor's writes.
func TestRefound(t *testing.T) {
	c := bootstrapThree(t, 3)
	l := c.load()
	c.audit(l, 1, 2, 3)
	c.servers[1].end(t)
	to := filepath.Join(t.TempDir(), "new")
	args := []string{"refound", "--from", c.dirs[1], "--to", to, "--peers", c.peers[1]}
	refused := func(why string, more ...string) {
		t.Helper()
		code, _, errs := spawn(t, append(args, more...)...)
		if files, _ := os.ReadDir(to); code == exitOK || len(files) > 0 || !strings.Contains(errs, why) {
			t.Fatalf("exit %d, %d files, want %q:\n%s", code, len(files), why, errs)
		}
	}
	refused("nodes [2 3] answer", "--yes")
	refused("add --copy --cluster-id NEW", "--yes")
	c.kill(2)
	c.kill(3)
	refused("the answer was not yes")
	if code, out, errs := spawn(t, append(args, "--yes")...); code != exitOK ||
		!strings.Contains(out, "MAY BE MISSING") {
		t.Fatalf("exit %d\n%s%s", code, out, errs)
	}
	c.dirs[1], c.peers[1] = to, c.format(1)
	c.start(1)
	c.audit(l, 1)
}

// TestRefoundKeepsStore kills a node before its store has committed. The printed command must still say --store disk, or
// the new node would keep in memory a state that may not fit there.
func TestRefoundKeepsStore(t *testing.T) {
	t.Parallel()
	c := founders(t, 1, 1)
	c.start(1, "--bootstrap", "--store", "disk")
	if code, _, errs := spawn(t, "kv", "put", "a", "b", "--targets", c.addrs[1], "--cluster-id", "7"); code != exitOK {
		t.Fatalf("exit %d: %s", code, errs)
	}
	c.kill(1)
	refound := []string{"refound", "--copy", "--yes", "--from", c.dirs[1], "--to", filepath.Join(t.TempDir(), "new")}
	if code, _, errs := spawn(t, refound...); code != exitUsage || !strings.Contains(errs, "--cluster-id other than 7") {
		t.Errorf("a copy with the original's ID: exit %d\n%s", code, errs)
	}
	code, out, errs := spawn(t, append(refound, "--cluster-id", "8")...)
	if code != exitOK || !strings.Contains(out, " --store disk") {
		t.Errorf("exit %d\n%s%s", code, out, errs)
	}
}
