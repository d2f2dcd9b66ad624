package main

import (
	"bytes"
	"fmt"
	"io"

	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/input"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/table"
)

// A record is the content of a result file: either a single run or an experiment. For an experiment that consists of
// one run, run is set too.
type record struct {
	name       string
	run        *result.Result
	experiment experiment.Record // nil for the record of a plain run
}

// readAny reads the record of a run or of any experiment.
func readAny(file string) (*record, error) {
	text, err := input.ReadFile(file)
	if err != nil {
		return nil, usagef("%v", err)
	}
	r, err := experiment.Decode(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	if r != nil {
		return &record{run: experiment.RunOf(r), experiment: r}, nil
	}
	run, err := result.Decode(bytes.NewReader(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return &record{run: run}, nil
}

// writePage writes a report to w. format must be an element of pageFormats.
func writePage(w io.Writer, r interface{ Page() *table.Page }, format string, noColor bool) error {
	switch format {
	case "json":
		return table.JSON(w, r)
	case "markdown":
		return r.Page().Markdown(w)
	}
	return r.Page().Text(w, !noColor && useColor(w))
}
