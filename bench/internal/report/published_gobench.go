package report

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"

	"github.com/paxbench/paxbench/internal/userfile"
	"golang.org/x/perf/benchfmt"
)

// readGoBenchmarks reads the output of "go test -bench". It returns no results if the file does not exist, and the error
// incomplete if it is malformed or has none.
func readGoBenchmarks(dir fs.FS, name string, incomplete error) (results []*benchfmt.Result, err error) {
	text, err := userfile.ReadFS(dir, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("report: %w", err)
	}
	lines := benchfmt.NewReader(bytes.NewReader(text), name)
	for lines.Scan() {
		r, ok := lines.Result().(*benchfmt.Result)
		if !ok {
			return nil, incomplete
		}
		results = append(results, r.Clone())
	}
	if lines.Err() != nil || len(results) == 0 {
		return nil, incomplete
	}
	return results, nil
}
