//go:build !portable

package systems

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench"
)

// TestEscapedSyncs checks that a system gets no figures if --sync-time does not reach its durable writes.
func TestEscapedSyncs(t *testing.T) {
	if testing.Short() {
		t.Skip("it runs a cluster, and needs seccomp, which an emulator lacks")
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for option, want := range map[string]string{"durable": "only 0 delayed syncs", "sync-log": `log" open with O_SYNC`} {
		t.Run(option, func(t *testing.T) {
			t.Parallel()
			c := bench.DefaultConfig()
			c.System, c.SystemOptions = self, map[string]string{option: t.TempDir() + "/log"}
			c.DataDir, c.AllowMemory = t.TempDir(), true
			c.NoProbe = true
			c.SyncTime = time.Millisecond
			c.Load.Warmup, c.Load.Duration, c.Load.Ops = 0, 0, 20
			if r, err := bench.Run(t.Context(), c); r != nil || err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		})
	}
}
