package peerstable

import (
	"strings"
	"testing"
	"time"
)

func testRecord() *Record {
	r := &Record{
		Head:    Head{SchemaVersion: SchemaVersion, Kind: KindRun},
		Config:  Config{Rounds: 3, Replicas: 3, Fsync: true, Length: time.Second},
		Engines: []Engine{{Name: "paxbench"}, {Name: "etcd-raft"}, {Name: "dragonboat"}},
		Cells: []Cell{{API: "call", Size: 16, Outstanding: 256, Block: 1},
			{API: "block", Size: 16, Outstanding: 16384, Block: 512}},
		Invalid: []Invalid{{1, "dragonboat", "one\ntwo"}},
	}
	for round, rate := range []float64{300, 100, 200} {
		s := Sample{Round: round, Engine: "paxbench", PerSecond: 10 * rate, Latency: Times{P50: 1500}, CPUSeconds: 1,
			Allocs: 2, DiskBytes: 3, Flushes: 4}
		r.Samples = append(r.Samples, s, Sample{Round: round, Engine: "etcd-raft", PerSecond: 5 * rate})
	}
	return r
}

// TestTable checks that the tables show medians and per-round ratios. It would catch a mix-up of engines or cells, and
// a ratio from a round that only one engine ran.
func TestTable(t *testing.T) {
	r := testRecord()
	r.Samples = append(r.Samples, Sample{Round: 7, Engine: "etcd-raft", Cell: 1, PerSecond: 1e9})
	out := r.Markdown()
	for _, want := range []string{
		"**call 16B x 256**", "**block 16B x 16384 (512 x 32)**",
		"| paxbench | 2,000 | 1.50 µs | 0 | 0 | 1 | 2 | 3 | 4 | 1,000 - 3,000 |  |",
		"| 500 - 1,500 | 2.00 |", "| call 16B x 256 | 2.00 | etcd-raft |",
		"| dragonboat | - |",
		"INVALID, not counted: dragonboat in round 2: one\n",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in\n%s", want, out)
		}
	}
}

// TestWeakerReadsAreLabelled checks that hashicorp/raft's reads are labelled but not hidden, that the summary also has
// the fastest engine without that label, and that its writes are not labelled.
func TestWeakerReadsAreLabelled(t *testing.T) {
	r := &Record{
		Engines: []Engine{{Name: "paxbench"}, {Name: "dragonboat"}, {Name: "hashicorp-raft"}, {Name: "etcd-raft"}},
		Cells:   []Cell{{API: "call", Size: 16, Outstanding: 1, Block: 1}, {API: "read", Size: 16, Outstanding: 1, Block: 1}},
	}
	for at := range r.Cells {
		if strings.Contains(r.Markdown(), "Weaker reads") {
			t.Errorf("a note without a read:\n%s", r.Markdown())
		}
		for i, rate := range []float64{100, 25, 200, 50} {
			r.Samples = append(r.Samples, Sample{Engine: r.Engines[i].Name, Cell: at, PerSecond: rate})
		}
	}
	out := r.Markdown()
	for text, want := range map[string]int{
		"| call 16B x 1 |": 1, "| call 16B x 1 | 0.50 | hashicorp-raft |": 1, "| read 16B x 1 |": 2,
		"| read 16B x 1 | 0.50 | hashicorp-raft (weaker reads) |": 1, "| read 16B x 1 | 2.00 | etcd-raft |": 1,
		"| hashicorp-raft (weaker reads) | 200 |": 1, "| hashicorp-raft | 200 |": 1, "Weaker reads: ": 1,
	} {
		if got := strings.Count(out, text); got != want {
			t.Errorf("%q appears %d times, want %d, in\n%s", text, got, want, out)
		}
	}
}

// TestFailoverTable checks that trials are grouped by engine and by set of timeouts.
func TestFailoverTable(t *testing.T) {
	r := &Failover{Engines: []Engine{{Name: "paxbench"}, {Name: "etcd-raft"}},
		Invalid: []Invalid{{0, "etcd-raft", "no leader"}}}
	for i := range int64(3) {
		r.Trials = append(r.Trials,
			Trial{Engine: "paxbench", Unavailable: (i + 1) * 1e8},
			Trial{Engine: "etcd-raft", Unavailable: (i + 1) * 4e8},
			Trial{Engine: "paxbench", Fast: true, Unavailable: (i + 1) * 1e6})
	}
	out := r.Markdown()
	for _, want := range []string{
		"| paxbench | 3 | 100 ms | 200 ms | 300 ms | 300 ms |", "| etcd-raft | 3 | 400 ms | 800 ms | 1.20 s | 1.20 s |",
		"| paxbench | 3 | 1.00 ms | 2.00 ms |", "equal timeouts: election 150ms to 300ms, heartbeat 15ms",
		"INVALID, not counted: etcd-raft in round 1: no leader",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in\n%s", want, out)
		}
	}
}

// TestDecodeRefuses checks that Decode rejects a record of the wrong kind or version, and samples that refer to missing
// cells.
func TestDecodeRefuses(t *testing.T) {
	for text, want := range map[string]string{
		`{`: "x.json", `{"schema_version":1,"kind":"peers-failover"}`: "peers-failover",
		`{"schema_version":2,"kind":"peers"}`:                        "version 2",
		`{"schema_version":1,"kind":"peers","samples":[{"cell":3}]}`: "sample 0 refers to cell 3",
	} {
		if _, err := Decode([]byte(text), "x.json"); err == nil || !strings.Contains(err.Error(), want) ||
			!strings.Contains(err.Error(), "x.json") {
			t.Errorf("%s: %v", text, err)
		}
	}
	if _, err := DecodeFailover([]byte(`{"schema_version":1,"kind":"peers"}`), "x.json"); err == nil {
		t.Error("DecodeFailover accepted the record of a run")
	}
}

// TestCurve checks that the ratios pair samples from the same round, and that the adaptive window is compared with the
// best fixed window.
func TestCurve(t *testing.T) {
	c := &Curve{Config: CurveConfig{Fixed: 8}, Windows: []int{0, 2, 8},
		Cells: []Cell{{API: "call", Size: 16, Outstanding: 4, Block: 1}}}
	for round, machine := range []float64{1, 10, 2, 5, 1} { // the machine's speed varies between rounds
		for window, rate := range map[int]float64{0: 90, 2: 100, 8: 50} {
			c.Samples = append(c.Samples, CurveSample{Round: round, Window: window, PerSecond: machine * rate})
		}
	}
	if out := c.Markdown(); !strings.Contains(out, "| 2 | 0.90 (0.90 to 0.90) | 1.80 (1.80 to 1.80) |") {
		t.Error(out)
	}
}
