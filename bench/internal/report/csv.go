package report

import (
	"cmp"
	"encoding/csv"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// This file writes the runs of experiments as CSV.

// CSV writes a line for each run: its settings, round and verdicts, and every one of result.Metrics under its key. A
// figure that was not measured is empty, and a time that did not end is "inf".
func CSV(w io.Writer, rows []experiment.SweepRow) error {
	var settings []string
	for _, row := range rows {
		for _, s := range row.Settings {
			if !slices.Contains(settings, s.Name) {
				settings = append(settings, s.Name)
			}
		}
	}
	metrics := result.Metrics()
	head := inert(slices.Concat(settings, []string{"round", "safety", "validity", "error"}))
	for _, m := range metrics {
		head = append(head, m.Key)
	}
	lines := [][]string{head}
	for _, row := range rows {
		line := make([]string, len(settings))
		for _, s := range row.Settings {
			line[slices.Index(settings, s.Name)] = s.Value
		}
		if row.Partial {
			row.Error = cmp.Or(row.Error, "interrupted")
		}
		line = inert(append(line, strconv.Itoa(row.Repeat), row.Safety, row.Validity, row.Error))
		figures := row.Figures()
		for _, m := range metrics {
			switch v, ok := figures[m.Key]; {
			case !ok:
				line = append(line, "")
			case experiment.Unfinished(v):
				line = append(line, "inf")
			default:
				line = append(line, strconv.FormatFloat(v, 'f', -1, 64))
			}
		}
		lines = append(lines, line)
	}
	if err := csv.NewWriter(w).WriteAll(lines); err != nil {
		return fmt.Errorf("report: csv: %w", err)
	}
	return nil
}

// inert changes texts so that a spreadsheet takes none for a formula, and a terminal none for a command.
func inert(texts []string) []string {
	for i, text := range texts {
		texts[i] = render.EscapeLine(text)
		if strings.IndexAny(strings.TrimSpace(texts[i]), "=+-@") == 0 {
			texts[i] = "'" + texts[i]
		}
	}
	return texts
}
