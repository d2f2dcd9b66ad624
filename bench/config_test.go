package bench

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
)

// TestRecordedSettingsAreCompared checks that every extra setting appears in the Go benchmark output. Otherwise runs
// with different settings would be averaged together.
func TestRecordedSettingsAreCompared(t *testing.T) {
	t.Parallel()
	c := DefaultConfig()
	c.Nodes, c.Engine.Quorums, c.Engine.Auxiliary, c.Engine.Lease, c.Engine.Learn = 5, "p1=4,p2=2", "4,5",
		time.Second, "all"
	c.Load.Conflict, _ = load.ParseConflict("10%")
	remote := Config{Cluster: Remote, Targets: []string{"127.0.0.1:1"}}
	for _, c := range []*Config{&c, &remote} {
		r := &result.Result{}
		c.recorded(&r.Config)
		var b bytes.Buffer
		if err := r.GoBench(&b); err != nil {
			t.Fatal(err)
		}
		for name, value := range r.Config.Extra {
			if line := strings.ReplaceAll(name, "_", "-") + ": " + value + "\n"; !strings.Contains(b.String(), line) {
				t.Errorf("no line %q in\n%s", line, b.String())
			}
		}
	}
}
