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

// record is what a file holds: a run, or an experiment, which may be about one run.
type record struct {
	name       string
	run        *result.Result
	experiment experiment.Record // nil: of a run
}

// readAny reads a record of any kind.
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

// writePage writes a report in one of the pageFormats.
func writePage(w io.Writer, r interface{ Page() *table.Page }, format string, noColor bool) error {
	switch format {
	case "json":
		return table.JSON(w, r)
	case "markdown":
		return r.Page().Markdown(w)
	}
	return r.Page().Text(w, !noColor && useColor(w))
}
