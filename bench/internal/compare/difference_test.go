package compare

import (
	"errors"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/render"
)

// TestBar checks that a bar puts the change, its interval and the threshold where they belong on the axis.
func TestBar(t *testing.T) {
	t.Parallel()
	for want, d := range map[string]Difference{
		"············┊··┃░░┊░░░░━━●━━···": {Change: 0.10, From: 0.08, To: 0.12, Limit: 0.03},
		"··········━━┿━●╋━━┊············": {Change: -0.01, From: -0.05, To: 0.02, Limit: 0.03},
		"◄━━━━━━━━━━━┿━━●━━┿━━━━━━━━━━━►": {From: -0.5, To: 0.5, Limit: 0.03},
	} {
		if got := d.Bar(0.15); got != want {
			t.Errorf("%s:\ngot  %s\nwant %s", d, got, want)
		}
	}
}

// TestScale checks that the scale of the bars has no exponent, even if a count has grown several hundredfold.
func TestScale(t *testing.T) {
	t.Parallel()
	for want, ratio := range map[string]float64{"+50000%": 450, "+1.5%": 1.001} {
		var p render.Page
		var text strings.Builder
		(&Report{Metrics: []Metric{{Name: "allocs", Ratio: &ratio, Tolerance: 0.01}}}).bars(&p)
		if err := p.Text(&text); err != nil || !strings.Contains(text.String(), want) {
			t.Errorf("want %q: %v\n%s", want, err, &text)
		}
	}
}

// TestVerdictFirst checks that the terminal and Markdown show the verdict, then the bars, and the notes last.
func TestVerdictFirst(t *testing.T) {
	t.Parallel()
	r := Evaluate(drifting(5, 10, 0.1), DefaultOptions())
	r.Notes = []string{"a remark"}
	var text, markdown strings.Builder
	if err := errors.Join(r.Details().Text(&text), r.Details().Markdown(&markdown)); err != nil {
		t.Fatal(err)
	}
	g := r.Differences()[0]
	bar := g.All[0].Bar(g.Reach)
	for out, bar := range map[string]string{text.String(): bar, markdown.String(): "`" + bar + "`"} {
		rest := out
		for _, part := range []string{"REGRESSION", bar, "detects", "a remark"} {
			var found bool
			if _, rest, found = strings.Cut(rest, part); !found {
				t.Fatalf("%q is missing or too early in\n%s", part, out)
			}
		}
	}
}
