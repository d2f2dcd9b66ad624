package report

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/paxbench/paxbench/bench/result"
)

// NoHistogramError is returned when a record has no histogram for the requested series.
type NoHistogramError struct{ Series string }

func (e *NoHistogramError) Error() string {
	return fmt.Sprintf("report: the record has no distribution of %s: it was written by an older version, safety was violated, or there were no such operations; "+
		"record it again with 'paxbench run --output FILE', or use --format text", e.Series)
}

// hgrmTicks is the number of points printed each time the distance to 100% halves. HdrHistogram's own tools use the
// same value.
const hgrmTicks = 5

// Hgrm writes one distribution in the percentile format of the HdrHistogram plotter, in milliseconds. series must be
// one of result.Series. Comments at the end of the file describe the run.
func Hgrm(w io.Writer, r *result.Result, series string) error {
	h, err := r.Distribution(series)
	if err != nil {
		return err
	}
	if h == nil {
		return &NoHistogramError{series}
	}
	var b strings.Builder
	if _, err := h.PercentilesPrint(&b, hgrmTicks, float64(time.Millisecond)); err != nil {
		return fmt.Errorf("report: hgrm: %w", err)
	}
	comments(&b, r)
	fmt.Fprintf(&b, "#[%s times in milliseconds]\n", series)
	return write(w, b.String())
}

// comments writes comment lines that describe the run and warn of any problem with its numbers.
func comments(b *strings.Builder, r *result.Result) {
	line := func(s string) { fmt.Fprintf(b, "#[%s]\n", strings.Join(strings.Fields(s), " ")) }
	line("paxbench: " + r.Title())
	for _, f := range r.Facts() {
		line(f[0] + ": " + f[1])
	}
	for i := range r.Safety.Unread {
		line("not read back: " + r.Safety.Unread[i].String())
	}
	if n := r.Unanswered("response"); n > 0 {
		line(fmt.Sprintf("not included: %d operations without an answer, which rank after all of these", n))
	}
	for _, reason := range r.Validity.Reasons {
		line("INVALID, do not use these numbers: " + reason)
	}
}

// Hlog writes an HdrHistogram log (format 1.3, V2 histograms) with absolute timestamps.
//
// Each untagged line holds the response times of the operations acknowledged in one period of the run. Together these
// lines cover every acknowledgement in Result.Intervals. A line tagged with a name from result.Series holds the full
// distribution of that series, for the operations that were due in the measurement window.
func Hlog(w io.Writer, r *result.Result) error {
	r = r.Shown()
	if r.Histograms == nil {
		return &NoHistogramError{"response"}
	}
	var b strings.Builder
	log := hdrhistogram.NewHistogramLogWriter(&b)
	// The library writes the start time in whole seconds, which is too coarse to serve as a base. Each line therefore
	// carries an absolute timestamp instead of an offset.
	start := r.Started.UnixMilli()
	if err := errors.Join(log.OutputComment("[Logged with paxbench]"), log.OutputLogFormatVersion(),
		log.OutputStartTime(start)); err != nil {
		return fmt.Errorf("report: hlog: %w", err)
	}
	comments(&b, r)
	if err := log.OutputLegend(); err != nil {
		return fmt.Errorf("report: hlog: %w", err)
	}
	for _, name := range result.Series {
		h, err := r.Distribution(name)
		if err == nil && h != nil {
			h.SetTag(name)
			err = logHistogram(log, h, start, start+r.Throughput.Window/1e6)
		}
		if err != nil {
			return err
		}
	}
	for _, s := range r.Histograms.Stretches {
		h, err := s.Response.Decode()
		if err == nil && h == nil {
			// A period without acknowledgements still gets a line.
			h, err = hdrhistogram.New(1, int64(time.Hour), 3), nil
		}
		if err == nil {
			err = logHistogram(log, h, start+s.Start/1e6, start+(s.Start+s.Length)/1e6)
		}
		if err != nil {
			return err
		}
	}
	return write(w, b.String())
}

func logHistogram(log *hdrhistogram.HistogramLogWriter, h *hdrhistogram.Histogram, from, to int64) error {
	h.SetStartTimeMs(from)
	h.SetEndTimeMs(to)
	if err := log.OutputIntervalHistogram(h); err != nil {
		return fmt.Errorf("report: hlog: %w", err)
	}
	return nil
}
