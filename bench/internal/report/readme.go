package report

import (
	"fmt"
	"strings"

	"github.com/paxbench/paxbench/bench/result"
)

// parts names the blocks that `make report` generates inside hand-written documents. Each block sits between two marker
// lines.
var parts = []string{"run", "figures", "family", "headlines", "gains", "grid", "method"}

// marks returns the marker lines that enclose the named block.
func marks(name string) (begin, end string) {
	return "<!-- " + name + ":begin (made by make report) -->\n", "<!-- " + name + ":end -->\n"
}

// fill replaces each marked block in document with the text that block returns for its name.
func fill(document string, block func(name string) (string, error)) (string, error) {
	found := false
	for _, name := range parts {
		begin, end := marks(name)
		head, rest, ok := strings.Cut(document, begin)
		if !ok {
			continue
		}
		_, tail, ended := strings.Cut(rest, end)
		if !ended {
			return "", fmt.Errorf("report: the document lacks the line %q", strings.TrimSpace(end))
		}
		text, err := block(name)
		if err != nil {
			return "", err
		}
		document, found = head+begin+text+end+tail, true
	}
	if !found {
		begin, _ := marks("NAME")
		return "", fmt.Errorf("report: the document has no line %q, with one of the names %s", strings.TrimSpace(begin),
			strings.Join(parts, ", "))
	}
	return document, nil
}

// reportBlock returns the text report of a run as a code block, or "" if r is nil.
func reportBlock(r *result.Result) (string, error) {
	if r == nil {
		return "", nil
	}
	var b strings.Builder
	if err := r.Page().Text(&b, false); err != nil {
		return "", err
	}
	fence := "```"
	for strings.Contains(b.String(), fence) { // text from the record must not close the code block
		fence += fence
	}
	return "\n" + fence + "\n" + b.String() + fence + "\n\n", nil
}

// ours is the name of this engine in the records of bench/peers.
const ours = "paxbench"

// find returns the named run after applying Result.Shown, or nil if there is no such run.
func find(runs []Run, name string) *result.Result {
	for _, run := range runs {
		if run.Name == name {
			return run.Result.Shown()
		}
	}
	return nil
}
