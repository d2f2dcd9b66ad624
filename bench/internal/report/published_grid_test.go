package report

import (
	"encoding/json"
	"encoding/xml"
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/paxbench/paxbench/bench/internal/experiment"
)

// TestGridIsPublished checks that each cell of the picture keeps its own phases through the compact record, and that no
// page links to the picture or its section before they exist.
func TestGridIsPublished(t *testing.T) {
	plan := "[grid] --rate 500\n"
	for _, nodes := range []int{3, 5} {
		plan += fmt.Sprintf("grid | %d nodes, no fault | --nodes %[1]d --fault none\n", nodes)
		plan += fmt.Sprintf("grid | %d nodes, leader killed | --nodes %[1]d --fault kill\n", nodes)
	}
	dir := fstest.MapFS{planFile: {Data: []byte(plan)}}
	p, err := ReadPublished(dir)
	if err != nil {
		t.Fatal(err)
	}
	if text := p.gridBlock(); strings.Contains(text, "](") {
		t.Errorf("there is a link without a record:\n%s", text)
	}

	file := func(v any) *fstest.MapFile {
		text, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return &fstest.MapFile{Data: text}
	}
	e := p.Experiments[0]
	sweep := sampleGrid([]int{3, 5}, "", "kill")
	sweep.Summaries = nil
	runs := fstest.MapFS{}
	for i := range sweep.Rows {
		row := &sweep.Rows[i]
		row.Settings = []experiment.Setting{e.Rows[row.Run.Config.Nodes-3+len(row.Run.Faults)]}
		row.File = fmt.Sprint(i)
		runs[row.File] = file(row.Run)
	}
	record, err := Compact(sweep, runs, e.Flags)
	if err != nil {
		t.Fatal(err)
	}
	dir[e.File()] = file(record)
	if p, err = ReadPublished(dir); err != nil {
		t.Fatal(err)
	}
	made := p.Pages("results")
	wantInOrder(t, made.Plots["grid-1.svg"], "3 nodes, no fault", ">all<", "3 nodes, leader killed",
		"outage 150 ms", "p50 3.00 ms", ">during<", "p50 300 ms", "p50 6.00 ms")
	wantInOrder(t, made.Plots["grid-2.svg"], "5 nodes, no fault", "5 nodes, leader killed", "p50 500 ms")
	if err := xml.Unmarshal([]byte(made.Plots["grid-1.svg"]), new(struct{})); err != nil {
		t.Error(err)
	}
	wantInOrder(t, made.Document, "## "+gridTitle, "plots/grid-1.svg", "| 5 nodes, leader killed |", "| 250 ms")
	wantInOrder(t, p.gridBlock(), "sweep --rate 500 -o grid --vary nodes=3,5", "--vary fault=none,kill\n", "plots/grid-1.svg",
		"plots/grid-2.svg", "#what-does-a-failed-leader-cost)")
}
