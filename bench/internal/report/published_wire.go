package report

import (
	"fmt"
	"io/fs"
	"strings"

	"github.com/paxbench/paxbench/internal/render"
)

// This file publishes the allocations of the wire format.

// wireFile holds the output of the package wire's BenchmarkWire, after a line that names the commit.
const wireFile = "wire.txt"

// wireRecord summarizes wireFile.
type wireRecord struct {
	commit string
	paths  int
	allocs float64 // the most allocations per call of any path
}

// readWire returns nil if the file does not exist.
func readWire(dir fs.FS) (*wireRecord, error) {
	incomplete := fmt.Errorf("report: %s lacks counts of allocations; run make results-wire", wireFile)
	paths, err := readGoBenchmarks(dir, wireFile, incomplete)
	if paths == nil {
		return nil, err
	}
	w := &wireRecord{commit: paths[0].GetConfig("commit"), paths: len(paths)}
	for _, path := range paths {
		allocs, ok := path.Value("allocs/op")
		if !ok {
			return nil, incomplete
		}
		w.allocs = max(w.allocs, allocs)
	}
	return w, nil
}

func (p *Published) writeWire(b *strings.Builder, where string) {
	if p.wire == nil {
		return
	}
	fmt.Fprintf(b, "## Does the wire format allocate?\n\n`make bench PACKAGES=./wire BENCH=Wire` encodes, checks, "+
		"compresses and decodes frames and batches. The highest count among its %d benchmarks is **%g allocations** per "+
		"call. Go rounds each average down, so that leaves out the filling of the buffer pools. The count covers only "+
		"the package `wire`; `paxbench run -v` prints it for whole nodes.\n\n"+
		"`make results-wire` recorded %s on commit %s.\n\n",
		p.wire.paths, p.wire.allocs, render.Link(wireFile, where+"/"+wireFile), render.EscapeMarkdown(p.wire.commit))
}
