package report

import (
	"bytes"
	"errors"
	"regexp"
	"strconv"
	"testing"

	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/internal/render"
)

// TestGoldenExperiments pins the medians, intervals and verdicts of each kind of experiment. They share their
// statistics, so a change for one kind could silently move the figures of another.
func TestGoldenExperiments(t *testing.T) {
	var b bytes.Buffer
	for _, r := range []experiment.Record{sampleComparison(0.9), sampleFailover(t), sampleSweep(t, "nodes=1,3,5"),
		sampleSystems()} {
		verdict, _ := r.Outcome()
		b.WriteString("verdict: " + verdict + "\n")
		if err := r.Page().Text(&b); err != nil {
			t.Fatal(err)
		}
	}
	err := errors.Join(sampleComparison(0.9).Details().Text(&b), render.WriteJSON(&b, sampleComparison(0.9).Metrics),
		render.WriteJSON(&b, sampleTrend().Series[0].Tracks[0].Levels))
	if err != nil {
		t.Fatal(err)
	}
	golden(t, "experiments.txt", roundFloats(b.Bytes()))
}

// roundFloats rounds the long numbers in text to 12 digits. Their last bits depend on the architecture, because arm64
// fuses a multiplication with an addition.
func roundFloats(text []byte) []byte {
	return regexp.MustCompile(`\d+\.\d{10,}`).ReplaceAllFunc(text, func(number []byte) []byte {
		v, _ := strconv.ParseFloat(string(number), 64)
		return strconv.AppendFloat(nil, v, 'g', 12, 64)
	})
}
