package experiment

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/output"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/table"
)

// Sweep measures every combination of some settings. Each result goes into its own file, so that an interrupted sweep
// can be resumed.
type Sweep struct {
	Points []Point
	Dir    string // directory for the result files; created if necessary
	Again  bool   // also measure points that already have a result file
	// SameSeed makes the sweep reuse a result only if it has the point's seed.
	SameSeed bool
}

// pointsMax is the maximum number of points in a sweep.
const pointsMax = 10_000

// Axis is a setting and the values it takes.
type Axis struct {
	Name   string
	Values []string
}

// ParseAxis parses "name=v1,v2". If the values contain commas, separate them with semicolons instead.
func ParseAxis(text string) (Axis, error) {
	name, list, ok := strings.Cut(text, "=")
	name = strings.TrimLeft(strings.TrimSpace(name), "-")
	if !ok || name == "" || list == "" {
		return Axis{}, fmt.Errorf("want a setting and its values, as in batch-bytes=64KiB,1MiB (or separated by ';' if they hold commas)")
	}
	separator := ","
	if strings.Contains(list, ";") {
		separator = ";"
	}
	a := Axis{Name: name}
	for _, v := range strings.Split(list, separator) {
		v = strings.TrimSpace(v)
		if slices.Contains(a.Values, v) {
			return Axis{}, fmt.Errorf("%s=%s is listed twice", name, v)
		}
		a.Values = append(a.Values, v)
	}
	return a, nil
}

// Setting is a setting with its value at a point.
type Setting struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// Point is one combination of settings.
type Point struct {
	Settings []Setting
	Repeat   int // repetition number, starting at 1
	Config   bench.Config
	// All lists every setting that affects the result, whether varied or not. It determines whether an existing result
	// file belongs to this point.
	All []string
}

// Combine returns all combinations of the axes, each repeated the given number of times. The last axis varies fastest.
func Combine(axes []Axis, repeats int) ([]Point, error) {
	points := []Point{{}}
	names := map[string]bool{}
	for _, a := range axes {
		if names[a.Name] {
			return nil, fmt.Errorf("%s is varied twice", a.Name)
		}
		names[a.Name] = true
		if len(points)*len(a.Values)*repeats > pointsMax {
			return nil, fmt.Errorf("more than %d combinations", pointsMax)
		}
		var next []Point
		for _, p := range points {
			for _, v := range a.Values {
				next = append(next, Point{Settings: append(slices.Clone(p.Settings), Setting{a.Name, v})})
			}
		}
		points = next
	}
	var out []Point
	for _, p := range points {
		for r := range repeats {
			p.Repeat = r + 1
			out = append(out, p)
		}
	}
	return out, nil
}

// File returns the point's file name. The name contains the varied settings, for readability, and a hash of all
// settings, so that a result recorded with other settings is never reused.
func (p *Point) File() string {
	var b strings.Builder
	for _, s := range p.Settings {
		b.WriteString(s.Name + "=" + plain(s.Value) + "_")
	}
	sum := sha256.Sum256([]byte(strings.Join(p.All, "\n")))
	b.WriteString(hex.EncodeToString(sum[:4]))
	if p.Repeat > 1 {
		fmt.Fprintf(&b, "_%d", p.Repeat)
	}
	return b.String() + ".json"
}

const plainMax = 40

// plain makes a value safe for use in a file name on any platform.
func plain(v string) string {
	v = strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune(".-+", r) {
			return r
		}
		return '-'
	}, v)
	return v[:min(len(v), plainMax)]
}

func (p *Point) String() string {
	var parts []string
	for _, s := range p.Settings {
		parts = append(parts, s.Name+"="+s.Value)
	}
	if p.Repeat > 1 {
		parts = append(parts, fmt.Sprintf("repeat %d", p.Repeat))
	}
	return strings.Join(parts, " ")
}

// First implements Plan. The points were already validated when their settings were parsed.
func (s *Sweep) First(bench.Config) (bench.Config, error) { return s.Points[0].Config, nil }

// Run implements Plan. It measures the points in order. If a point fails, Run records the error and continues.
func (s *Sweep) Run(ctx context.Context, l *Lab) (Record, error) {
	if err := os.MkdirAll(s.Dir, 0o755); err != nil {
		return nil, fmt.Errorf("sweep: %w", err)
	}
	r := &SweepRecord{Head: Head{schemaVersion, KindSweep}, Dir: s.Dir, Rows: []SweepRow{}}
	for i := range s.Points {
		if isClosed(l.Config.Stop) || ctx.Err() != nil {
			r.Partial = true
			break
		}
		row, partial, err := s.point(ctx, l, i)
		if errors.Is(err, bench.ErrInterrupted) {
			r.Partial = true
			break
		}
		r.Rows = append(r.Rows, row)
		if partial {
			r.Partial = true
			break
		}
	}
	if r.Partial && len(r.Rows) == 0 {
		return nil, bench.ErrInterrupted
	}
	return r, nil
}

func isClosed(stop <-chan struct{}) bool {
	select {
	case <-stop:
		return true
	default:
		return false
	}
}

// point measures point i, or loads its existing result. The only error that it returns is bench.ErrInterrupted; other
// errors are stored in the row.
func (s *Sweep) point(ctx context.Context, l *Lab, i int) (row SweepRow, partial bool, err error) {
	p := &s.Points[i]
	row = SweepRow{Settings: p.Settings, Repeat: p.Repeat, File: p.File()}
	file := filepath.Join(s.Dir, row.File)
	name := fmt.Sprintf("%d/%d %s", i+1, len(s.Points), p)
	if !s.Again {
		if r := recorded(file); r != nil {
			why := s.outdated(p, r)
			if why == "" {
				l.Log("%s: already recorded (--again measures it again)", name)
				row.Recorded = true
				row.set(r)
				return row, false, nil
			}
			l.Log("%s: measuring again, because %s", name, why)
		}
	}
	l.Log("%s", name)
	debug.FreeOSMemory() // release the previous run's memory
	c := p.Config
	c.Stop, c.Log, c.Debug, c.Progress, c.Unwritten = l.Config.Stop, l.Config.Log, l.Config.Debug, l.Config.Progress,
		l.Config.Unwritten
	c.NoProbe = c.NoProbe || i > 0 // probe the machine only once
	if c.ProfileDir != "" {        // give each point its own directory, so that profiles are not overwritten
		c.ProfileDir = filepath.Join(c.ProfileDir, strings.TrimSuffix(row.File, ".json"))
	}
	r, err := l.run(ctx, c)
	if errors.Is(err, bench.ErrInterrupted) {
		return row, true, err
	}
	if err != nil {
		l.Log("%s: %v", name, err)
		row.Error = err.Error()
		return row, false, nil
	}
	r.Check(c.SLOs)
	r.Env.Build = cmp.Or(r.Env.Build, customBuild())
	row.set(r)
	var b bytes.Buffer
	if err = r.Encode(&b); err == nil {
		err = moveAside(file, l.Log)
	}
	if err == nil {
		err = output.Write(file, b.Bytes())
	}
	if err != nil {
		row.Error = err.Error()
	}
	l.Log("%s: %s", name, row.summary())
	return row, r.Partial, nil
}

// moveAside renames an existing record to the first free name of FILE.old1, FILE.old2 and so on. Reports read only
// *.json files, so they skip it. An interrupted run is not worth keeping, unless it violated safety.
func moveAside(file string, log func(string, ...any)) error {
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
		return nil // there is no record; writing the file reports any other problem
	}
	if r := stored(file); r != nil && r.Partial && !r.Violates() {
		return nil
	}
	for n := 1; ; n++ {
		aside := fmt.Sprintf("%s.old%d", file, n)
		if _, err := os.Lstat(aside); err == nil {
			continue
		}
		if err := os.Rename(file, aside); err != nil {
			return fmt.Errorf("keeping the previous record: %w", err)
		}
		log("the previous record is now %s", aside)
		return nil
	}
}

// customBuild identifies a run that this executable made with a custom Lab.Bench, which may describe another program.
func customBuild() string { return "via " + env.Build() }

// outdated says why the recorded run r cannot stand for p. It returns "" if it can. This build's safety violations are
// kept, because a repetition could hide them.
func (s *Sweep) outdated(p *Point, r *result.Result) string {
	_, commit, _ := env.Version()
	own := r.Env.Build != "" && r.Env.Build == env.Build() && r.Env.Commit == commit
	switch {
	case !own && r.Env.Build != customBuild():
		return "another build measured it"
	case r.Violates():
		return ""
	case r.Validity.Busy || r.Validity.Reason(result.ByMachine) != "":
		return "the machine disturbed that run"
	case s.SameSeed && r.Seed != p.Config.Load.Seed:
		return "it has another seed"
	}
	return ""
}

// recorded returns the run stored in file, or nil unless the file holds exactly one complete run.
func recorded(file string) *result.Result {
	if r := stored(file); r != nil && !r.Partial {
		return r
	}
	return nil
}

// stored returns the run in file, or nil unless the file holds exactly one run.
func stored(file string) *result.Result {
	f, err := os.Open(file)
	if err != nil {
		return nil
	}
	defer f.Close()
	all, err := result.DecodeAll(f)
	if err != nil || len(all) > 1 {
		return nil
	}
	return all[0]
}

// KindSweep is the kind of a SweepRecord.
const KindSweep = "sweep"

// SweepRecord is the summary table of a sweep. The full results are in the per-point files.
type SweepRecord struct {
	Head
	Partial bool       `json:"partial"`
	Dir     string     `json:"dir"`
	Rows    []SweepRow `json:"rows"`
}

// SweepRow summarizes one point. The measurements are zero if the run violated safety or failed. A failure also sets
// Error.
type SweepRow struct {
	Settings []Setting      `json:"settings"`
	Repeat   int            `json:"repeat"`
	File     string         `json:"file"`
	Recorded bool           `json:"recorded"` // the result was loaded from an existing file
	Error    string         `json:"error,omitempty"`
	Validity string         `json:"validity,omitempty"`
	Reasons  []string       `json:"reasons,omitempty"`
	Safety   string         `json:"safety,omitempty"`
	SLOsMet  *bool          `json:"slos_met,omitempty"`
	Ops      float64        `json:"ops_per_s"`
	Response result.Latency `json:"response_ns"`
	Cost     result.Cost    `json:"cost_per_op"`
}

func (r *SweepRow) set(run *result.Result) {
	r.Validity, r.Reasons, r.Safety = run.Validity.Verdict, run.Validity.Reasons, run.Safety.Verdict
	if run.Violates() {
		r.Safety = result.Violated
		return
	}
	r.Ops, r.Response, r.Cost = run.Throughput.OpsPerSec, run.Latency.Response, run.Cost
	if len(run.SLOs) > 0 {
		met := run.Met()
		r.SLOsMet = &met
	}
}

func (r *SweepRow) summary() string {
	if r.outcome() == result.Violated {
		return "SAFETY VIOLATED"
	}
	return fmt.Sprintf("%s ops/s, p99 %s, %s", result.Count(r.Ops), result.Duration(r.Response.P99),
		sweepWords[r.outcome()])
}

// Failed is the outcome of a point without a measurement.
const Failed = "failed"

// outcome returns the most severe verdict that applies to the row.
func (r *SweepRow) outcome() string {
	switch {
	case r.Safety == result.Violated:
		return result.Violated
	case r.Error != "":
		return Failed
	case r.Validity == result.Invalid:
		return result.Invalid
	case r.SLOsMet != nil && !*r.SLOsMet:
		return result.Missed
	}
	return result.OK
}

// sweepWords maps each outcome to its label in the table.
var sweepWords = map[string]string{
	Failed: "FAILED", result.Violated: "SAFETY VIOLATED", result.Invalid: "invalid", result.Missed: "SLO missed",
	result.OK: "ok",
}

// Outcome implements Record. It returns the most severe verdict of any row.
func (r *SweepRecord) Outcome() (verdict string, partial bool) {
	rank := []string{result.OK, result.Missed, result.Invalid, Failed, result.Violated}
	worst := 0
	for i := range r.Rows {
		worst = max(worst, slices.Index(rank, r.Rows[i].outcome()))
	}
	return rank[worst], r.Partial
}

// Page implements Record.
func (r *SweepRecord) Page() *table.Page {
	p := &table.Page{Name: "paxbench sweep", Title: fmt.Sprintf("%d runs, recorded in %s", len(r.Rows), r.Dir)}
	if r.Partial {
		p.Title += ", interrupted"
	}
	p.Add("", "", r.table())
	for i := range r.Rows {
		row := &r.Rows[i]
		point := Point{Settings: row.Settings, Repeat: row.Repeat}
		if row.Error != "" {
			p.Say("NOTE", "%s: failed: %s", point.String(), row.Error)
		}
		if row.Validity == result.Invalid {
			p.Say("NOTE", "%s: invalid: %s", point.String(), strings.Join(row.Reasons, "; "))
			if v := (result.Validity{Reasons: row.Reasons}); v.Disturbed() {
				p.Say("", "%s; the same command repeats this run", v.Affected())
			}
		}
	}
	return p
}

func (r *SweepRecord) table() table.Table {
	var t table.Table
	if len(r.Rows) == 0 {
		return t
	}
	repeats := slices.ContainsFunc(r.Rows, func(row SweepRow) bool { return row.Repeat > 1 })
	for _, s := range r.Rows[0].Settings {
		t.Head = append(t.Head, s.Name)
	}
	if repeats {
		t.Head = append(t.Head, "repeat")
	}
	t.Head = append(t.Head, "ops/s", "p50", "p99", "p99.9", "CPU/op", "fsyncs/op", "log/op", "")
	t.Left = map[int]bool{len(t.Head) - 1: true}
	for i := range r.Rows {
		row := &r.Rows[i]
		var cells []string
		for _, s := range row.Settings {
			cells = append(cells, s.Value)
		}
		if repeats {
			cells = append(cells, fmt.Sprint(row.Repeat))
		}
		if l, c := &row.Response, &row.Cost; l.Count == 0 {
			cells = append(cells, slices.Repeat([]string{"-"}, 7)...)
		} else {
			cells = append(cells, result.Count(row.Ops), result.Duration(l.P50), result.Duration(l.P99),
				result.Duration(l.P999),
				result.Duration(int64(c.CPU+0.5)), fmt.Sprintf("%.3g", c.Fsyncs), result.Bytes(c.WALBytes))
		}
		t.Add(append(cells, sweepWords[row.outcome()])...)
	}
	return t
}
