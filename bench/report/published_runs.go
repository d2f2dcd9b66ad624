package report

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/table"
	"github.com/paxbench/paxbench/internal/base/plaintext"
)

// This file publishes records of single runs, which old releases made in place of experiments.

// writeRuns writes a table for each set of runs whose names start with the same word, such as nodes-3 and nodes-5.
func (p *Published) writeRuns(b *strings.Builder, where string, plots map[string]string) {
	sets := map[string][]Run{}
	for _, run := range p.runs {
		if word, _, _ := strings.Cut(run.Name, "-"); run.Name != exampleRun || len(p.Experiments) == 0 {
			sets[word] = append(sets[word], run)
		}
	}
	for _, word := range slices.Sorted(maps.Keys(sets)) {
		runs := sets[word]
		slices.SortStableFunc(runs, func(a, b Run) int { return cmp.Compare(len(a.Name), len(b.Name)) }) // 3 before 10
		fmt.Fprintf(b, "## Single runs: %s\n\n%s", table.Escape(word), runsTable(runs))
		chart := &rows{title: word + ": throughput", label: "operations per second", unit: perSecond}
		var links []string
		for _, run := range runs {
			links = append(links, plaintext.Link(run.Name, where+"/"+run.Name+".json"))
			if r := run.Result; !r.Violates() && !readsNothing(r) {
				chart.rows = append(chart.rows, row{label: run.Name, value: r.Throughput.OpsPerSec,
					text: result.Count(r.Throughput.OpsPerSec), faint: r.Validity.Verdict == result.Invalid})
			}
		}
		fmt.Fprintf(b, "Records: %s.\n\n", strings.Join(links, ", "))
		if file := word + "-throughput.svg"; len(chart.rows) > 0 {
			plots[file] = chart.file()
			b.WriteString(image(chart.title, where, file) + "\n")
		}
	}
}

// runsTable returns the figures of the runs, followed by what a reader must know about them.
func runsTable(runs []Run) string {
	if len(runs) == 0 {
		return notRecorded
	}
	var machines []string
	t, notes := compare(runs), ""
	for i, run := range runs {
		r := run.Result.Shown()
		note := func(text string) { notes += "- " + table.Escape(run.Name+": "+withoutPaths(text)) + ".\n" }
		if machines = append(machines, machineOf(r.Env)); readsNothing(r) {
			copy(t.Rows[i][1:], slices.Repeat([]string{"-"}, len(t.Head)-1-len(verdictColumns)))
			note("the store was empty, so every read missed")
		} else if r.StartedEmpty() {
			note("the store was empty at the start")
		}
		for _, why := range r.Validity.Reasons {
			note("INVALID: " + why)
		}
		for _, f := range r.Faults {
			if !r.Voided {
				note(fmt.Sprintf("%s: first new write after %s, 95%% of throughput after %s, at most %s without a write",
					f.Kind, result.Duration(f.Unavailable), result.Duration(f.Recovered), result.Duration(f.LongestGap)))
			}
		}
	}
	return fmt.Sprintf("%s\n%s- Each row is one sample. Measured on %s.\n\n", t.Markdown(), notes, anyOf(machines))
}

// readsNothing reports whether the run only read from an empty store. Its figures say nothing about reading values.
func readsNothing(r *result.Result) bool { return r.StartedEmpty() && r.Config.Reads == 1 }

// DetailPages lists the names of the pages that Benchmarks puts beside the records, so that the caller can remove a
// page whose records are gone.
var DetailPages = []string{"runs.md", "peers.md", "window.md"}

// Benchmarks is like Published.Pages for a directory without experiments.txt. It adds the records' own reports as detail
// pages. groups may be nil.
func Benchmarks(runs []Run, peers Peers, groups *experiment.GroupsRecord, where string) Pages {
	made := (&Published{runs: runs, peers: peers, groups: groups}).Pages(where)
	made.Details = map[string]string{}
	if len(runs) > 0 {
		var b strings.Builder
		_ = Markdown(&b, runs) // a Builder never fails
		made.Details["runs.md"] = b.String()
	}
	add := func(page, file, text string) {
		made.Details[page] += fmt.Sprintf("## %s\n%s\n", plaintext.Link(file, "./"+file), text)
	}
	for _, r := range peers.Runs {
		add("peers.md", r.File, r.Markdown())
	}
	if peers.Failover != nil {
		add("peers.md", peers.FailoverFile, peers.Failover.Markdown())
	}
	for _, c := range peers.Curves {
		add("window.md", c.File, c.Markdown())
	}
	for _, page := range slices.Sorted(maps.Keys(made.Details)) {
		made.Document += "\nFull reports: " + plaintext.Link(page, where+"/"+page) + ".\n"
	}
	return made
}

// Fill is like Published.Fill for a directory without experiments.txt.
func Fill(document string, runs []Run, peers Peers) (string, error) {
	return fill(document, func(name string) (string, error) {
		if name == "run" {
			return reportBlock(find(runs, DefaultRun))
		}
		if name != "figures" && name != "family" {
			return "", nil // the other blocks need a published set
		}
		text := "\n" + runsTable(slices.DeleteFunc(slices.Clone(runs), func(r Run) bool {
			if name == "family" {
				return !strings.HasPrefix(r.Name, "family-")
			}
			return r.Name != DefaultRun && r.Name != "nodes-3"
		}))
		if cells := (&Published{peers: peers}).peersHeadline(); cells != nil && name == "figures" {
			text += cells[0] + ": " + cells[2] + ".\n\n"
		}
		return text, nil
	})
}
