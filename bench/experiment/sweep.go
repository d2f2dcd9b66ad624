package experiment

import (
	"bytes"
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
	"github.com/paxbench/paxbench/bench/output"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/table"
)

// Sweep measures all combinations of some settings. Each goes into a file of its own, so that a sweep that was stopped can
// go on where it was.
type Sweep struct {
	Points []Point
	Dir    string // of the files; it is made if need be
	Again  bool   // measure also what is recorded
}

// pointsMax bounds a sweep.
const pointsMax = 10_000

// Axis is a setting and the values it takes.
type Axis struct {
	Name   string
	Values []string
}

// ParseAxis reads name=v1,v2. Semicolons separate values that hold commas themselves.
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

// Point is one combination.
type Point struct {
	Settings []Setting
	Repeat   int // from 1
	Config   bench.Config
	// All holds all settings that make a difference, wherever they come from. It tells whether a record is of this point.
	All []string
}

// Combine gives all combinations, the last axis varying fastest, each repeated.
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

// File is the point's file name: its settings, so that people find it, and a hash of all settings, so that a record made
// with others is not mistaken for it.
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

// plain makes a value fit for a file name everywhere.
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

// First implements Plan. All points were checked when their settings were read.
func (s *Sweep) First(bench.Config) (bench.Config, error) { return s.Points[0].Config, nil }

// Run implements Plan: it measures the points in order. One that fails is noted, and the others go on.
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

// point measures one point, or reads its record. The error is bench.ErrInterrupted; others stand in the row.
func (s *Sweep) point(ctx context.Context, l *Lab, i int) (row SweepRow, partial bool, err error) {
	p := &s.Points[i]
	row = SweepRow{Settings: p.Settings, Repeat: p.Repeat, File: p.File()}
	file := filepath.Join(s.Dir, row.File)
	name := fmt.Sprintf("%d/%d %s", i+1, len(s.Points), p)
	if !s.Again {
		if r := recorded(file); r != nil {
			l.Log("%s: already recorded (--again measures it again)", name)
			row.Recorded = true
			row.set(r)
			return row, false, nil
		}
	}
	l.Log("%s", name)
	debug.FreeOSMemory() // of the run before
	c := p.Config
	c.Stop, c.Log, c.Debug, c.Progress, c.Unwritten = l.Config.Stop, l.Config.Log, l.Config.Debug, l.Config.Progress, l.Config.Unwritten
	c.NoProbe = c.NoProbe || i > 0 // the machine is the same
	if c.ProfileDir != "" {        // one for each point: they would replace one another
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
	row.set(r)
	var b bytes.Buffer
	if err = r.Encode(&b); err == nil {
		err = output.Write(file, b.Bytes())
	}
	if err != nil {
		row.Error = err.Error()
	}
	l.Log("%s: %s", name, row.summary())
	return row, r.Partial, nil
}

// recorded reads the complete run in a file; nil: there is none.
func recorded(file string) *result.Result {
	f, err := os.Open(file)
	if err != nil {
		return nil
	}
	defer f.Close()
	all, err := result.DecodeAll(f)
	if err != nil || len(all) > 1 || all[0].Partial {
		return nil
	}
	return all[0]
}

// KindSweep is the kind of a SweepRecord.
const KindSweep = "sweep"

// SweepRecord is the table at the end. The files hold all that was recorded.
type SweepRecord struct {
	Head
	Partial bool       `json:"partial"`
	Dir     string     `json:"dir"`
	Rows    []SweepRow `json:"rows"`
}

// SweepRow is one point. A run that violated safety has zeros for numbers; one that failed has only Error.
type SweepRow struct {
	Settings []Setting      `json:"settings"`
	Repeat   int            `json:"repeat"`
	File     string         `json:"file"`
	Recorded bool           `json:"recorded"` // was there already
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
	return fmt.Sprintf("%s ops/s, p99 %s, %s", result.Count(r.Ops), result.Duration(r.Response.P99), sweepWords[r.outcome()])
}

// Failed is the outcome of a point without a measurement.
const Failed = "failed"

// outcome is the gravest verdict on a row.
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

// sweepWords are the outcomes as the table has them.
var sweepWords = map[string]string{
	Failed: "FAILED", result.Violated: "SAFETY VIOLATED", result.Invalid: "invalid", result.Missed: "SLO missed", result.OK: "ok",
}

// Outcome implements Record: the gravest of all rows decides.
func (r *SweepRecord) Outcome() (verdict string, partial bool) {
	rank := []string{result.OK, result.Missed, result.Invalid, Failed, result.Violated}
	gravest := 0
	for i := range r.Rows {
		gravest = max(gravest, slices.Index(rank, r.Rows[i].outcome()))
	}
	return rank[gravest], r.Partial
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
			cells = append(cells, result.Count(row.Ops), result.Duration(l.P50), result.Duration(l.P99), result.Duration(l.P999),
				result.Duration(int64(c.CPU+0.5)), fmt.Sprintf("%.3g", c.Fsyncs), result.Bytes(c.WALBytes))
		}
		t.Add(append(cells, sweepWords[row.outcome()])...)
	}
	return t
}
