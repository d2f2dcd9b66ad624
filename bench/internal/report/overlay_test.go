package report

import (
	"regexp"
	"strings"
	"testing"

	comparison "github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/bench/result"
)

// TestOverlay checks that the histograms show shares, so that a side with more operations looks no different, and that
// unanswered operations get a bar of their own.
func TestOverlay(t *testing.T) {
	t.Parallel()
	r := &comparison.Report{RecordsA: []*result.Result{closed()}, RecordsB: []*result.Result{closed(), closed()}}
	shapes := func() []string {
		return regexp.MustCompile(`class="noise" d="[^"]+`).FindAllString(string(experimentPlots(r)[0].SVG), -1)
	}
	if s := shapes(); len(s) != 2 || s[0] != s[1] {
		t.Errorf("equal distributions are drawn as %q", s)
	}
	r.RecordsB[1].Throughput.Unknown = 2 * uint64(closed().Latency.Response.Count)
	if s := shapes(); len(s) != 3 || s[0] == s[1] {
		t.Errorf("with unanswered operations of B: %q", s)
	}
	if name := overlayPlots(r)[0].Legend[1].Name; !strings.Contains(name, "p99 no answer, 50") {
		t.Errorf("B's legend is %q", name)
	}
	r.RecordsA[0].Histograms = nil
	if overlayPlots(r) != nil || overlayPlots(&comparison.Report{}) != nil {
		t.Error("a record without histograms has a plot")
	}
}
