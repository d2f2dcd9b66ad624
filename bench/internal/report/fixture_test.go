package report

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/paxbench/paxbench/bench/result"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// recorded reads a run from testdata.
func recorded(name string) *result.Result {
	text, err := os.ReadFile(filepath.Join("testdata", name+".json"))
	if err != nil {
		panic(err)
	}
	r, err := result.Decode(bytes.NewReader(text))
	if err != nil {
		panic(err)
	}
	return r
}

// closed returns a valid closed-loop run.
func closed() *result.Result { return recorded("closed") }

// faulty returns an invalid open-loop run with objectives, an outage and several faults, one of which was never
// repaired.
func faulty() *result.Result { return recorded("faulty") }

func objectivesOf(texts ...string) (slos []result.SLO) {
	for _, text := range texts {
		s, err := result.ParseSLO(text)
		if err != nil {
			panic(err)
		}
		slos = append(slos, s)
	}
	return slos
}

// violated returns a run that lost a write.
func violated() *result.Result {
	r := faulty()
	r.Safety = result.Safety{
		Verdict: result.Violated, Acked: 39_210, Lost: 1, Duplicated: 2, Linearizable: result.Unchecked, Replicas: 3,
		Details: []string{"replica 1: key 7: 3 writes were acknowledged, 2 are there"},
	}
	return r
}

// slow returns a valid run that missed one of its objectives.
func slow() *result.Result {
	r := closed()
	r.Config.Nodes, r.Config.Window = 5, 1
	r.Check(objectivesOf("p99<1ms", "failed<=0"))
	return r
}

func golden(t *testing.T, name string, got []byte) {
	t.Helper()
	file := filepath.Join("testdata", name)
	if *update {
		if err := os.WriteFile(file, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s differs (go test ./bench/internal/report -update rewrites it); got:\n%.2000s", name, got)
	}
}
