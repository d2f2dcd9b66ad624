package main

import (
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/internal/peerstable"
	"github.com/paxbench/paxbench/bench/peers/node"
	"github.com/paxbench/paxbench/bench/peers/peer"
)

func testRecord() *record {
	r := &record{
		Head:    peerstable.Head{SchemaVersion: peerstable.SchemaVersion, Kind: peerstable.KindRun},
		Config:  runConfig{Rounds: 3, Replicas: 3, Fsync: true, Length: time.Second},
		Engines: []engineRecord{{Name: "paxbench"}, {Name: "etcd-raft"}, {Name: "dragonboat"}},
		Cells:   []cell{call(16, 256), block(16, 16384)},
		Invalid: []invalid{{Round: 1, Engine: "dragonboat", Why: "two\nlines"}},
	}
	for round, rate := range []float64{300, 100, 200} {
		used := usage{Counters: node.Counters{CPUNanos: 1e9, Mallocs: 2e6},
			Disk: diskCounters{WriteBytes: 3e6, Flushes: 4e3}}
		r.Samples = append(r.Samples,
			newSample(round, "paxbench", 0,
				peer.Result{PerSecond: 10 * rate, Commands: 1e6, Latency: peer.Times{P50: 1500}}, used),
			newSample(round, "etcd-raft", 0, peer.Result{PerSecond: 5 * rate, Commands: 1e6}, used))
	}
	return r
}

// TestTable checks that costs are divided by the right count and that the table has its markers. Otherwise a wrong
// figure, or none, would be published.
func TestTable(t *testing.T) {
	out := tables([]*record{testRecord()})
	for _, want := range []string{
		"<!-- peers:begin -->\n", "<!-- peers:end -->\n",
		"| paxbench | 2,000 | 1.50 µs | 0 | 0 | 1 | 2 | 3 | 4 | 1,000 - 3,000 |  |",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in\n%s", want, out)
		}
	}
}
