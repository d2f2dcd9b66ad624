package render

import (
	"strings"
	"testing"
)

// TestWidth checks that a narrow page has no long line, and loses no word or cell.
func TestWidth(t *testing.T) {
	long, cells := strings.Repeat("word ", 30), strings.Fields("name"+strings.Repeat(" cell", 20))
	p := &Page{Width: 40, Setup: []Line{{"load", long}}, Lines: []Line{{"SAFETY", "ok: " + long}},
		Parts: []Part{{Text: []string{long}, Table: Table{Head: cells, Rows: [][]string{cells}}}}}
	var b strings.Builder
	if err := p.Text(&b); err != nil || strings.Count(b.String(), "word") != 90 || strings.Count(b.String(), "cell") != 40 {
		t.Errorf("%v\n%s", err, &b)
	}
	for line := range strings.SplitSeq(b.String(), "\n") {
		if len(line) > p.Width {
			t.Errorf("too long: %q", line)
		}
	}
}
