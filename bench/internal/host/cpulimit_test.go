package host

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestCPULimit checks that each process of a node starts in that node's cgroup, that throttling is counted for the
// right node, that only a lifted limit counts as lost, and that the cgroups are removed.
func TestCPULimit(t *testing.T) {
	ctx := t.Context()
	s, err := Open(ctx, Plan{Nodes: 2, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(false)
	if err := s.LimitCPU(ctx, 0.02); err != nil {
		t.Skip(err)
	}
	dir := s.local.limits[2].group.Dir
	for _, node := range []int{0, 1, 2, 2} {
		p, err := s.local.Start(ctx, Command{Path: "cat", Args: []string{"cat", "/proc/self/cgroup"}, Node: node})
		if err != nil {
			t.Fatal(err)
		}
		groups, _ := io.ReadAll(p.Out())
		p.Out().Close()
		<-p.Exited()
		if strings.Contains(string(groups), filepath.Base(dir)) != (node == 2) {
			t.Errorf("node %d ran in\n%s", node, groups)
		}
	}
	busy, err := s.local.Start(ctx, Command{Path: "sh", Args: []string{"sh", "-c", "while :; do :; done"}, Node: 2})
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Out().Close()
	if err := s.CheckCPULimit(ctx); err != nil { // a fault may restart a node just before the load ends
		t.Errorf("right after a start: %v", err)
	}
	for throttled := false; !throttled; time.Sleep(10 * time.Millisecond) {
		for _, n := range s.Throttling(ctx) {
			throttled = n.Node == 2 && n.Cores == 0.02 && n.ThrottledPeriods > 0
		}
	}
	_ = busy.Signal(syscall.SIGKILL)
	<-busy.Exited()
	if all := s.Throttling(ctx); len(all) != 1 {
		t.Errorf("the counts of a dead node are lost: %v", all)
	}
	if err := s.CheckCPULimit(ctx); err != nil {
		t.Error(err)
	}
	if os.WriteFile(filepath.Join(dir, "cpu.max"), []byte("max"), 0) != nil {
		if err := os.WriteFile(filepath.Join(dir, "cpu.cfs_quota_us"), []byte("-1"), 0); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.CheckCPULimit(ctx); err == nil || !strings.Contains(err.Error(), "node 2") {
		t.Errorf("after the limit of node 2 was lifted: %v", err)
	}
	s.Close(false)
	if _, err := os.Stat(dir); err == nil {
		t.Errorf("%s was left behind", dir)
	}
}
