package operate

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/base/machine"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
)

// TestServeWarnsAboutTmpfs checks that a node warns at startup if its data directory is in memory. Otherwise the
// operator would only find out after a power loss. With --fsync never the node promises no durability, so it must not
// warn.
func TestServeWarnsAboutTmpfs(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("/dev/shm", "paxbench-test-*")
	if err != nil {
		t.Skip("no /dev/shm here: ", err)
	}
	defer os.RemoveAll(dir)
	if disk, err := machine.DiskOf(dir); err != nil || !disk.Memory() {
		t.Skipf("/dev/shm is not in memory here: %+v, %v", disk, err)
	}
	for policy, want := range map[string]bool{"always": true, "interval=10ms": true, "never": false} {
		var log bytes.Buffer
		c := &serveConfig{NodeConfig: nodeconfig.NodeConfig{Node: 1, Dir: dir, Settings: nodeconfig.DefaultSettings()}}
		c.Settings.Fsync = policy
		warnOfMachine(c, newLogger(&log, "text"))
		if warned := strings.Contains(log.String(), "do not survive a power loss"); warned != want {
			t.Errorf("fsync %s: %q", policy, log.String())
		}
		if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
			t.Errorf("left behind in the data directory: %v, %v", left, err)
		}
	}
}
