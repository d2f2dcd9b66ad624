package report

import (
	"fmt"
	"io/fs"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/internal/render"
)

// This file publishes what routine work costs another client.

// choresFile holds the output of the package bench's BenchmarkChores, after a line that names the commit.
const choresFile = "chores.txt"

// choresRecord summarizes choresFile.
type choresRecord struct {
	commit, cpu string
	rounds      int
	table       render.Table
}

// readChores returns nil if the file does not exist.
func readChores(dir fs.FS) (*choresRecord, error) {
	incomplete := fmt.Errorf("report: %s lacks figures; run make results-chores", choresFile)
	results, err := readGoBenchmarks(dir, choresFile, incomplete)
	if results == nil {
		return nil, err
	}
	cpu := strings.TrimSpace(results[0].GetConfig("cpu"))
	c := &choresRecord{commit: results[0].GetConfig("commit"), cpu: cpu, rounds: len(results) / 2}
	cell := func(store, unit string) string {
		var nanos []float64
		for _, r := range results {
			if seconds, ok := r.Value(unit); ok && strings.Contains(r.Name.String(), "store="+store+"/rtt=0s") {
				nanos = append(nanos, seconds*1e9)
			}
		}
		if len(nanos) == 0 || len(nanos) != c.rounds {
			err = incomplete
			return ""
		}
		return experiment.NewFigure(nanos).Format(experiment.FigureP99)
	}
	c.table.Head = []string{"Work", "on disk: takes", "other client's p99", "in memory: takes", "other client's p99"}
	c.table.Add("none", "-", cell("disk", "rest-p99-sec"), "-", cell("memory", "rest-p99-sec"))
	c.table.Add("first listing, of 60 keys", cell("disk", "list-sec"), "-", cell("memory", "list-sec"), "-")
	for _, row := range []struct{ label, name string }{
		{"delete 250,000 keys by prefix", "delete"},
		{"compact them", "compact"},
		{"100,000 keys expire", "expire"},
	} {
		takes, p99 := row.name+"-sec", row.name+"-p99-sec"
		c.table.Add(row.label, cell("disk", takes), cell("disk", p99), cell("memory", takes), cell("memory", p99))
	}
	return c, err
}

func (p *Published) writeChores(b *strings.Builder, where string) {
	c := p.chores
	if c == nil {
		return
	}
	fmt.Fprintf(b, "## What does routine work cost?\n\nThree nodes hold a million keys of 200 bytes. Another client "+
		"writes 500 times a second while the store does its [cleanup](docs/internals/cleanup.md).\n\n"+
		"`go test ./bench -run '^$' -bench Chores//rtt=0s -benchtime 1x -count %d` recorded %s on commit %s (%s).\n\n",
		c.rounds, render.Link(choresFile, where+"/"+choresFile), render.EscapeMarkdown(c.commit), render.EscapeMarkdown(c.cpu))
	b.WriteString(c.table.Markdown() + "\n")
}
