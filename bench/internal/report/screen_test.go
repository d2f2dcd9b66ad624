package report

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
)

// TestVerdictsStayOnScreen checks that a crowded report fits, and gives up an explanation rather than a verdict.
func TestVerdictsStayOnScreen(t *testing.T) {
	record, err := os.ReadFile("../../../bench/internal/report/testdata/faulty.json")
	if err != nil {
		t.Fatal(err)
	}
	r, err := result.Decode(bytes.NewReader(record))
	if err != nil {
		t.Fatal(err)
	}
	r.Validity.Add(reason.MachineBusy.New("the machine was busy"))
	r.Bottleneck.Text = strings.Repeat("a long explanation ", 100)
	for _, columns := range []int{80, 120} {
		var b strings.Builder
		if err := Screen(r, columns, "the rest").Text(&b); err != nil {
			t.Fatal(err)
		}
		text := b.String()
		for _, want := range []string{" loop, ", "HISTOGRAM", "RATE", "LATENCY", "OUTAGE", "SLO", "SAFETY", "was busy"} {
			if !strings.Contains(text, want) {
				t.Errorf("%q is missing:\n%s", want, text)
			}
		}
		rows := 0
		for line := range strings.Lines(text) {
			rows += 1 + (utf8.RuneCountInString(line)-2)/columns
		}
		if rows > height || !strings.HasSuffix(text, "the rest\n") {
			t.Errorf("%d rows of %d columns:\n%s", rows, columns, text)
		}
	}
}
