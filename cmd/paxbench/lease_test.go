package main

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestReadsByLease checks that a leader does not serve stale reads after its lease has expired. Half of the operations
// are lease reads of a few keys. Meanwhile the leader is paused for longer than an election takes, partitioned from its
// peers but not from its clients, or killed. The history must be linearizable. Some reads must have used the lease, or
// the run would prove nothing.
func TestReadsByLease(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	for _, fault := range []string{"", "pause:leader@500ms+1s", "partition:leader@500ms+1s",
		"kill:leader@500ms+700ms"} {
		t.Run("fault="+fault, func(t *testing.T) {
			t.Parallel()
			more := []string{"--reads", "0.5", "--read-mode", "lease", "--keys", "20", "--history-keys", "20",
				"--duration", "3s"}
			if fault != "" {
				more = append(more, "--fault", fault)
			}
			code, out, errs := spawn(t, small(t, more...)...)
			r := decode(t, code, out, errs)
			wantLinearizable(t, r)
			if h := r.Safety.History; h == nil || h.Ops < 100 || h.Stale != 0 {
				t.Errorf("%+v %+v", r.Safety, h)
			}
			if r.Config.ReadMode != "lease" || r.Config.Extra["lease"] != "200ms" {
				t.Errorf("recorded as %s, %v", r.Config.ReadMode, r.Config.Extra)
			}
			served := ""
			for _, n := range r.Validity.Notes {
				if strings.Contains(n, "answered by lease") {
					served = n
				}
			}
			if served == "" || strings.HasPrefix(served, "0 reads") {
				t.Errorf("%q: %v", served, r.Validity.Notes)
			}
			t.Log(served, r.Faults)
		})
	}
}
