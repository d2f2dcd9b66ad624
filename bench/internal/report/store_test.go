package report

import (
	"bytes"
	"testing"

	"github.com/paxbench/paxbench/bench/result"
)

// TestOldRecordsAreNotMisread guards against showing the wrong figures that old records hold: reads of an empty
// store, and a recovery that precedes the first write.
func TestOldRecordsAreNotMisread(t *testing.T) {
	var runs []Run
	old := func(name string, edit func(*result.Result)) {
		r := &result.Result{
			Config:   result.Config{Cluster: "process", SM: "kv", Keys: 1e7, Dist: "uniform", ReadMode: "quorum"},
			Validity: result.Validity{Verdict: result.Valid},
			Safety:   result.Safety{Verdict: result.OK, Linearizable: result.OK},
		}
		edit(r)
		var b bytes.Buffer
		if err := r.Encode(&b); err != nil {
			t.Fatal(err)
		}
		r, err := result.Decode(&b)
		if err != nil {
			t.Fatal(err)
		}
		runs = append(runs, Run{name, r})
	}
	old("reads-only", func(r *result.Result) { r.Config.Reads, r.Throughput.OpsPerSec = 1, 6763051 })
	old("keys-10m", func(r *result.Result) { r.Latency.Response.Count, r.Safety.Acked = 1e7, 1e7 })
	old("fault-stall", func(r *result.Result) {
		r.Faults = []result.Fault{{Kind: "stall-fsync", At: 4e9, Unavailable: 3e6, GapAt: 4.59e9, LongestGap: 120e6, Recovered: 621e6}}
	})
	for _, run := range runs[:2] {
		if !run.Result.Shown().StartedEmpty() {
			t.Errorf("%s: the empty store goes unnoticed", run.Name)
		}
	}
	if got := runs[2].Result.Shown().Faults[0].Recovered; got != 710e6 {
		t.Errorf("recovered after %v, which is before the gap has ended", got)
	}
}
