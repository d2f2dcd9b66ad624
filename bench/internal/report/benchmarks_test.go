package report

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/experiment"
)

// TestPeers checks that only the newest record of each kind is shown, and that ReadRuns does not mistake these records
// for paxbench runs.
func TestPeers(t *testing.T) {
	const engines = `"engines":[{"name":"paxbench"},{"name":"pipe"}]`
	record := func(day string, rate int) *fstest.MapFile {
		return &fstest.MapFile{Data: fmt.Appendf(nil,
			`{"schema_version":1,"kind":"peers","started":"2026-01-%sT00:00:00Z",%s,"cells":[{"api":"call","size":16,"outstanding":1,"block":1}],`+
				`"samples":[{"engine":"paxbench","commands_per_s":%d},{"engine":"pipe","commands_per_s":1000}]}`, day,
			engines, rate)}
	}
	synced := record("03", 400)
	synced.Data = bytes.Replace(synced.Data, []byte(`"cells"`), []byte(`"config":{"fsync":true},"cells"`), 1)
	single := record("01", 500)
	single.Data = bytes.Replace(single.Data, []byte(`"cells"`), []byte(`"config":{"one_process":true},"cells"`), 1)
	dir := fstest.MapFS{
		"peers.json": record("05", 250), "peers-old.json": record("04", 777), "peers-one-process.json": single,
		"peers-synced.json": synced,
		"curve.json": {Data: []byte(`{"schema_version":1,"kind":"curve","started":"2026-01-02T00:00:00Z","config":{"default_fixed":32},"windows":[0,1,32],"cells":[{"api":"call","size":16,"outstanding":1,"block":1}],` +
			`"samples":[{"window":0,"commands_per_s":900,"latency_ns":{"p50":5000,"p99":7000}},{"window":1,"commands_per_s":1000,"latency_ns":{"p50":5000,"p99":7000}},{"window":32,"commands_per_s":600,"latency_ns":{"p50":5000,"p99":7000}}]}`)},
		"curve-slow.json": {Data: []byte(`{"schema_version":1,"kind":"curve","started":"2026-01-02T00:00:00Z","config":{"default_fixed":32,"delay_ns":2000000},"windows":[0,32],"cells":[{"api":"rate","size":16,"block":1,"commands_per_s":3000}],` +
			`"samples":[{"window":0,"commands_per_s":3000,"latency_ns":{"p50":5000,"p99":7000}},{"window":32,"commands_per_s":3000,"latency_ns":{"p50":6000,"p99":7000}}]}`)},
		"peers-failover.json": {Data: []byte(`{"schema_version":1,"kind":"peers-failover","started":"2026-01-09T00:00:00Z",` + engines + `,"trials":[{"engine":"paxbench","unavailable_ns":123000000}]}`)},
	}
	runs, err := ReadRuns(dir)
	if err != nil || len(runs) != 0 {
		t.Fatalf("%d runs, %v", len(runs), err)
	}
	peers, err := ReadPeers(dir)
	if err != nil {
		t.Fatal(err)
	}
	var files []string
	for _, r := range peers.Runs {
		files = append(files, r.File)
	}
	for _, c := range peers.Curves {
		files = append(files, c.File)
	}
	// The main comparison (one process per replica, with fsync) comes first, and BENCHMARKS.md shows it.
	const want = "peers-synced.json peers.json peers-one-process.json curve.json curve-slow.json"
	if got := strings.Join(files, " "); got != want || peers.FailoverFile != "peers-failover.json" {
		t.Errorf("read %s and %s, want %s", got, peers.FailoverFile, want)
	}
	if document := (&Published{peers: peers}).Pages("results").Document; !strings.Contains(document, "peers-synced.json") {
		t.Errorf("the main comparison is not in\n%s", document)
	}
	dir["peers-bad.json"] = &fstest.MapFile{Data: []byte(`{"schema_version":9}`)}
	if _, err := ReadPeers(dir); err == nil || !strings.Contains(err.Error(), "peers-bad.json") {
		t.Errorf("a record that cannot be read: %v", err)
	}
}

// TestGroupsSection checks that a record of 'paxbench groups' appears in the document and is not mistaken for a run.
func TestGroupsSection(t *testing.T) {
	r := &experiment.GroupsRecord{
		Head: experiment.Head{SchemaVersion: 1, Kind: experiment.KindGroups}, Others: 0.5,
		Rows: []experiment.GroupsRow{{Groups: 16, Rest: bench.Rest{Memory: 64 << 20, Cores: 0.25}, Ops: 123456,
			Pairs: 6, Ratio: experiment.Ratio{Center: 0.8, Lo: 0.7, Hi: 0.9}}},
	}
	text, err := json.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	dir := fstest.MapFS{groupsFile: {Data: text}}
	if runs, err := ReadRuns(dir); err != nil || len(runs) > 0 {
		t.Errorf("%d runs, %v", len(runs), err)
	}
	read, err := ReadGroups(dir)
	if err != nil {
		t.Fatal(err)
	}
	made := (&Published{groups: read}).Pages("results")
	for _, want := range []string{"| 16 | 64.0 MiB | 0.80 (0.70 to 0.90) |", "other processes used 50%",
		"(results/groups.json)"} {
		if !strings.Contains(made.Document, want) {
			t.Errorf("no %q in\n%s", want, made.Document)
		}
	}
	if read, err := ReadGroups(fstest.MapFS{}); read != nil || err != nil {
		t.Errorf("%v, %v without a record", read, err)
	}
}
