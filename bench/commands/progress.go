package commands

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/cli"
)

// Intervals between progress updates.
const (
	liveEvery  = 250 * time.Millisecond // on a terminal, where each update overwrites the previous one
	plainEvery = time.Second            // in a file or pipe, where each update is a new line
)

// progress writes progress messages to standard error. It is safe for concurrent use.
type progress struct {
	mu      sync.Mutex
	w       io.Writer
	quiet   bool
	verbose bool
	live    bool // w is a terminal, so the status line can be overwritten
	shown   bool // a status line is currently displayed
	total   time.Duration

	// These fields accumulate the intervals since the last update.
	since       time.Duration
	ops, failed uint64
	responses   *hdrhistogram.Histogram
	next        int64 // end of the last interval; an interval that starts earlier belongs to a new run
	unknown     uint64
	every       time.Duration
}

func (a *app) newProgress(o *outputConfig, c *bench.Config) *progress {
	p := &progress{w: a.Err, quiet: o.quiet, verbose: o.verbose, total: c.Load.Duration, every: plainEvery,
		responses: load.NewHistogram()}
	if cli.IsTerminal(a.Err) && a.Getenv("TERM") != "dumb" {
		p.live, p.every = true, liveEvery
	}
	return p
}

// follow makes the status line show the duration of lab's current run, because an experiment's runs can differ.
func (p *progress) follow(lab *experiment.Lab) {
	run := lab.Bench
	lab.Bench = func(ctx context.Context, c bench.Config) (*result.Result, error) {
		p.mu.Lock()
		p.total = c.Load.Duration
		p.mu.Unlock()
		return run(ctx, c)
	}
}

func (p *progress) log(format string, args ...any) {
	if p.quiet {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clear()
	fmt.Fprintf(cli.TextWriter{W: p.w}, format+"\n", args...)
}

func (p *progress) debug(format string, args ...any) {
	if p.verbose {
		p.log(format, args...)
	}
}

// clear erases the status line. The caller must hold mu.
func (p *progress) clear() {
	if p.shown {
		fmt.Fprint(p.w, "\r\x1b[K")
		p.shown = false
	}
}

// end erases the status line when the run is over.
func (p *progress) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clear()
}

// interval adds one measurement interval and updates the display if an update is due. It is the callback for
// bench.Config.Progress.
func (p *progress) interval(i load.Interval) {
	if p.quiet {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	end := time.Duration(i.Start + i.Length)
	if i.Start < 0 && i.Start+i.Length >= 0 {
		end = 0
	}
	if i.Start < p.next {
		p.reset()
	}
	p.next = i.Start + i.Length
	p.since += time.Duration(i.Length)
	p.ops += i.Ops
	p.failed += i.Failed
	p.unknown += i.Unknown
	if h := i.Responses(); h != nil {
		p.responses.Merge(h)
	}
	if p.since < p.every && !(i.Start < 0 && end >= 0) {
		return
	}
	line := p.line(i.Start < 0, end)
	p.reset()
	if !p.live {
		fmt.Fprintln(p.w, line)
		return
	}
	fmt.Fprint(p.w, "\r"+line+"\x1b[K")
	p.shown = true
}

// reset forgets the accumulated intervals. The caller must hold mu.
func (p *progress) reset() {
	p.since, p.ops, p.failed, p.unknown = 0, 0, 0, 0
	p.responses.Reset()
}

// line formats the statistics of all operations that completed since the last update.
func (p *progress) line(warming bool, end time.Duration) string {
	var b strings.Builder
	switch {
	case warming:
		b.WriteString("warm-up   ")
	case p.total > 0:
		fmt.Fprintf(&b, "%5.1f/%gs ", end.Seconds(), p.total.Seconds())
	default:
		fmt.Fprintf(&b, "%5.1fs    ", end.Seconds())
	}
	fmt.Fprintf(&b, "%12s ops/s", result.Count(float64(p.ops)/p.since.Seconds()))
	if p.ops > 0 {
		fmt.Fprintf(&b, "   p50 %s  p99 %s", result.Duration(p.responses.ValueAtQuantile(50)),
			result.Duration(p.responses.ValueAtQuantile(99)))
	}
	if p.failed > 0 {
		fmt.Fprintf(&b, "   %s failed", result.Count(float64(p.failed)))
	}
	if p.unknown > 0 {
		fmt.Fprintf(&b, "   %s unknown", result.Count(float64(p.unknown)))
	}
	return b.String()
}
