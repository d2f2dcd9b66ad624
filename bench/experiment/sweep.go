package experiment

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/output"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/table"
	"github.com/paxbench/paxbench/internal/bench/rounds"
)

// Sweep measures every combination of some settings, in interleaved rounds. The first combination is the baseline. Each
// result goes into its own file, so that an interrupted sweep can be resumed.
type Sweep struct {
	Points []Point
	Dir    string // directory for the result files; created if necessary
	Again  bool   // also measure points that already have a result file
	// SameSeed makes the sweep reuse a result only if it has the point's seed.
	SameSeed bool
	RetryFor time.Duration // total time for repeating runs that the machine disturbed
	// WholeRounds makes a resumed sweep keep each complete round, including its disturbed runs, and measure an
	// incomplete round again from its start. A ratio then never compares runs from two invocations.
	WholeRounds bool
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
	Repeat   int // the round, starting at 1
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

// Run implements Plan. If a point fails, Run records the error and continues.
func (s *Sweep) Run(ctx context.Context, l *Lab) (Record, error) {
	if err := os.MkdirAll(s.Dir, 0o755); err != nil {
		return nil, fmt.Errorf("sweep: %w", err)
	}
	if s.WholeRounds {
		if err := s.discardIncompleteRounds(ctx, l); err != nil {
			return nil, fmt.Errorf("sweep: %w", err)
		}
	}
	// A case is a position among the points of a round. A program may give the rounds different numbers of points.
	byRound, positions := map[int][]int{}, []int{}
	for i, p := range s.Points {
		if byRound[p.Repeat] = append(byRound[p.Repeat], i); len(byRound[p.Repeat]) > len(positions) {
			positions = append(positions, len(positions))
		}
	}
	numbers, rows, done := slices.Sorted(maps.Keys(byRound)), make([]SweepRow, len(s.Points)), 0
	measure := func(t rounds.Turn[int]) error {
		points := byRound[numbers[t.Round]]
		if t.Case >= len(points) {
			return nil
		}
		p, row := &s.Points[points[t.Case]], &rows[points[t.Case]]
		name := fmt.Sprintf("%s: measuring again, because the machine disturbed that run", p)
		if !t.Retry {
			done++
			if name = fmt.Sprintf("%d/%d %s", done, len(s.Points), p); s.reuse(ctx, l, p, name, row) {
				return nil
			}
		}
		l.Log("%s", name)
		return s.measure(ctx, l, p, t.Retry, row)
	}
	err := rounds.Plan[int]{Cases: positions, Rounds: len(numbers), Measure: measure, Stop: l.Config.Stop,
		RetryFor: s.RetryFor}.Run(ctx)
	r := &SweepRecord{Head: Head{schemaVersion, KindSweep}, Dir: s.Dir, Partial: err != nil}
	r.Rows = slices.DeleteFunc(rows, func(row SweepRow) bool { return row.File == "" })
	if r.Partial && len(r.Rows) == 0 {
		return nil, bench.ErrInterrupted
	}
	r.Summaries = summarize(r.Rows)
	return r, nil
}

// discardIncompleteRounds renames the records of each round that lacks a usable record for some point. Records of
// safety violations stay, because a repetition could hide them.
func (s *Sweep) discardIncompleteRounds(ctx context.Context, l *Lab) error {
	incomplete, files := map[int]bool{}, map[int][]string{}
	for i := range s.Points {
		p := &s.Points[i]
		file := filepath.Join(s.Dir, p.File())
		if r := recorded(file); r == nil || s.outdated(ctx, p, r) != "" {
			incomplete[p.Repeat] = true
		} else if !r.Violates() {
			files[p.Repeat] = append(files[p.Repeat], file)
		}
	}
	for _, round := range slices.Sorted(maps.Keys(incomplete)) {
		for _, file := range files[round] {
			if err := keepOld(file, l.Log); err != nil {
				return err
			}
		}
	}
	return nil
}

// reuse fills in row from the point's existing record, and reports whether there is one that is still good.
func (s *Sweep) reuse(ctx context.Context, l *Lab, p *Point, name string, row *SweepRow) bool {
	if s.Again {
		return false
	}
	r := recorded(filepath.Join(s.Dir, p.File()))
	if r == nil {
		return false
	}
	if why := s.outdated(ctx, p, r); why != "" {
		l.Log("%s: measuring again, because %s", name, why)
		return false
	}
	l.Log("%s: already recorded (--again measures it again)", name)
	*row = SweepRow{Settings: p.Settings, Repeat: p.Repeat, File: p.File(), Recorded: true}
	row.set(r)
	return true
}

// measure runs a point, saves its record and fills in row. If a retry is interrupted, the earlier result stays.
func (s *Sweep) measure(ctx context.Context, l *Lab, p *Point, retry bool, row *SweepRow) error {
	c := p.Config
	c.Stop, c.Log, c.Debug, c.Progress, c.Unwritten = l.Config.Stop, l.Config.Log, l.Config.Debug, l.Config.Progress,
		l.Config.Unwritten
	if c.ProfileDir != "" { // give each point its own directory, so that profiles are not overwritten
		c.ProfileDir = filepath.Join(c.ProfileDir, strings.TrimSuffix(p.File(), ".json"))
	}
	programs := c.Programs(ctx) // read first, because a rebuild may replace a file during the run
	r, err := l.measure(ctx, c, retry)
	if errors.Is(err, bench.ErrInterrupted) {
		return err
	}
	*row = SweepRow{Settings: p.Settings, Repeat: p.Repeat, File: p.File()}
	if err != nil {
		l.Log("%s: %v", p, err)
		row.Error = err.Error()
		return nil
	}
	r.Env.Build, r.Programs = cmp.Or(r.Env.Build, customBuild()), programs
	row.set(r)
	file := filepath.Join(s.Dir, row.File)
	var b bytes.Buffer
	if err = r.Encode(&b); err == nil && !retry {
		err = keepOld(file, l.Log)
	}
	if err == nil {
		err = output.Write(file, b.Bytes())
	}
	if err != nil {
		row.Error = err.Error()
	}
	l.Log("%s: %s", p, row.summary())
	if err != nil && !r.Partial {
		return nil // a repetition could not be saved either
	}
	return afterRun(r)
}

// keepOld renames an existing record to the first free name of FILE.old1, FILE.old2 and so on. Reports read only
// *.json files, so they skip it. An interrupted run is not worth keeping, unless it violated safety.
func keepOld(file string, log func(string, ...any)) error {
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
		return nil // there is no record; writing the file reports any other problem
	}
	if r := stored(file); r != nil && r.Partial && !r.Violates() {
		return nil
	}
	for n := 1; ; n++ {
		old := fmt.Sprintf("%s.old%d", file, n)
		if _, err := os.Lstat(old); err == nil {
			continue
		}
		if err := os.Rename(file, old); err != nil {
			return fmt.Errorf("keeping the previous record: %w", err)
		}
		log("the previous record is now %s", old)
		return nil
	}
}

// customBuild identifies a run that this executable made with a custom Lab.Bench, which may describe another program.
func customBuild() string { return "via " + env.Build() }

// outdated says why the recorded run r cannot stand for p. It returns "" if it can. This build's safety violations are
// kept, because a repetition could hide them. So are its failed loads, unless other programs were using the machine.
func (s *Sweep) outdated(ctx context.Context, p *Point, r *result.Result) string {
	_, commit, _ := env.Version()
	own := r.Env.Build != "" && r.Env.Build == env.Build() && r.Env.Commit == commit
	switch {
	case !own && r.Env.Build != customBuild():
		return "another build measured it"
	case !slices.Equal(r.Programs, p.Config.Programs(ctx)):
		return "the node program, the adapter or the server has changed"
	case r.Violates():
		return ""
	case !s.WholeRounds && (r.Validity.Busy || repeatable(r)):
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
	// Summaries has one entry for each combination. The first is the baseline. It is nil in old records; see Summarize.
	Summaries []Summary `json:"summaries,omitempty"`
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
	Codes    []reason.Code  `json:"codes,omitempty"` // see result.Validity
	Safety   string         `json:"safety,omitempty"`
	SLOsMet  *bool          `json:"slos_met,omitempty"`
	Ops      float64        `json:"ops_per_s"`
	Response result.Latency `json:"response_ns"`
	Cost     result.Cost    `json:"cost_per_op"`
	System   *result.System `json:"system,omitempty"`
	Partial  bool           `json:"partial,omitempty"` // the run was interrupted, so the summaries leave it out
	// More holds the figures that only some runs have, under the keys of Summary.Figures.
	More map[string]float64 `json:"more,omitempty"`
}

// Summarize returns one Summary for each combination, in order. The first is the baseline.
func (r *SweepRecord) Summarize() []Summary {
	if r.Summaries != nil {
		return r.Summaries
	}
	return summarize(r.Rows)
}

// Why returns the validity of the row's run, with the reasons why it is invalid.
func (r *SweepRow) Why() *result.Validity {
	return &result.Validity{Verdict: r.Validity, Reasons: r.Reasons, Codes: r.Codes}
}

func (r *SweepRow) set(run *result.Result) {
	r.Validity, r.Reasons, r.Safety = run.Validity.Verdict, run.Validity.Reasons, run.Safety.Verdict
	r.Codes, r.System = run.Validity.Codes, run.System
	if run.Violates() {
		r.Safety = result.Violated
		return
	}
	r.Ops, r.Response, r.Cost = run.Throughput.OpsPerSec, run.Latency.Response, run.Cost
	r.Partial, r.More = run.Partial, moreFigures(run)
	if len(run.SLOs) > 0 {
		met := run.Met()
		r.SLOsMet = &met
	}
}

func (r *SweepRow) summary() string {
	if r.outcome() == result.Violated {
		return "SAFETY VIOLATED"
	}
	return fmt.Sprintf("%s ops/s, p99 %s, %s", result.Count(r.Ops), result.Duration(r.Response.P99), r.words())
}

// words returns the row's outcome as a report shows it.
func (r *SweepRow) words() string {
	if r.outcome() == result.Invalid && r.Why().Disturbed() {
		return "disturbed"
	}
	return sweepWords[r.outcome()]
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
	verdict = result.OK
	for i := range r.Rows {
		verdict = worse(verdict, r.Rows[i].outcome())
	}
	for i := range r.Summaries { // a published record has no rows
		verdict = worse(verdict, r.Summaries[i].Outcome)
	}
	return verdict, r.Partial
}

// Page implements Record.
func (r *SweepRecord) Page() *table.Page {
	p := &table.Page{Name: "paxbench sweep", Title: fmt.Sprintf("%d runs, recorded in %s", len(r.Rows), r.Dir)}
	summariesOnly := len(r.Rows) == 0 && len(r.Summaries) > 0
	if summariesOnly {
		p.Title = fmt.Sprintf("%d combinations", len(r.Summaries))
	}
	if r.Partial {
		p.Title += ", interrupted"
	}
	if summariesOnly || slices.ContainsFunc(r.Rows, func(row SweepRow) bool { return row.Repeat > 1 }) {
		addSummaries(p, r.Summarize())
		r.addSystems(p)
		return p
	}
	p.Add("", "", r.table())
	addClasses(p, r.Summarize())
	r.addSystems(p)
	for i := range r.Rows {
		row := &r.Rows[i]
		point := Point{Settings: row.Settings, Repeat: row.Repeat}
		if row.Error != "" {
			p.Say("NOTE", "%s: failed: %s", point.String(), row.Error)
		}
		if row.Validity == result.Invalid {
			p.Say("NOTE", "%s: invalid: %s", point.String(), strings.Join(row.Reasons, "; "))
			if v := row.Why(); v.Disturbed() {
				p.Say("", "%s; the same command repeats this run", v.Affected())
			}
		}
	}
	if len(r.Rows) > 1 {
		p.Say("NOTE", "each combination ran once, so a difference may be noise; --rounds 6 gives 95%% intervals")
	}
	return p
}

// addSummaries adds the tables of a sweep that has several rounds to p.
func addSummaries(p *table.Page, all []Summary) {
	p.Setup = append(p.Setup, table.Line{Name: "baseline", Text: all[0].Name()})
	add := func(name, words string, of []Summary, cell func(*Summary, string) string, keys ...string) {
		t := table.Table{Head: []string{"settings"}, Left: map[int]bool{}}
		for i := range of {
			t.Add(of[i].Name())
		}
		for _, f := range figureNames {
			measured := slices.ContainsFunc(of, func(s Summary) bool { return cell(&s, f.key) != "-" })
			if !measured || !slices.Contains(keys, f.key) {
				continue
			}
			t.Left[len(t.Head)], t.Head = true, append(t.Head, f.label)
			for i := range of {
				t.Rows[i] = append(t.Rows[i], cell(&of[i], f.key))
			}
		}
		if len(p.Parts) == 0 {
			t.Left[len(t.Head)], t.Head = true, append(t.Head, "")
			for i := range of {
				t.Rows[i] = append(t.Rows[i], of[i].verdict())
			}
		}
		if len(t.Head) > 1 {
			p.Add(name, words, t)
		}
	}
	add("MEDIANS", "", all, (*Summary).Cell, FigureOps, FigureP50, FigureP99, FigureP999)
	add("RATIOS", "to "+all[0].Name()+" in the same round; a difference is within noise if its interval includes 1",
		all[1:], (*Summary).RatioCell, FigureOps, FigureP50, FigureP99, FigureOutage, FigureUnavailable)
	addClasses(p, all)
	add("NETWORK", "", all, (*Summary).Cell, linkFigures...)
	add("FAULTS", "", all, (*Summary).Cell, FigureOutage, FigureUnavailable, FigureRecovered, FigureGap)
	add("PER OPERATION", "", all, (*Summary).Cell, FigureCPU, FigureFsyncs, FigureLogBytes, FigureHitRate)
	explain(p, all)
}

// addSystems adds each distinct description of a system, unless the sweep measured only our engine.
func (r *SweepRecord) addSystems(p *table.Page) {
	if !slices.ContainsFunc(r.Rows, func(row SweepRow) bool { return isForeign(row.System) }) {
		return
	}
	seen := map[string]bool{}
	for _, row := range r.Rows {
		if row.System == nil || seen[fmt.Sprint(*row.System)] {
			continue
		}
		seen[fmt.Sprint(*row.System)] = true
		part := row.System.Part()
		part.Words += ", as in " + (&Point{Settings: row.Settings}).String()
		p.Parts = append(p.Parts, part)
	}
}

// isForeign reports whether s describes a system other than our engine. s may be nil.
func isForeign(s *result.System) bool { return s != nil && s.Name != bench.Own }

func (r *SweepRecord) table() table.Table {
	var t table.Table
	if len(r.Rows) == 0 {
		return t
	}
	for _, s := range r.Rows[0].Settings {
		t.Head = append(t.Head, s.Name)
	}
	t.Head = append(t.Head, "ops/s", "p50", "p99", "p99.9", "CPU/op", "fsyncs/op", "log/op")
	var more []string
	for _, f := range figureNames {
		measured := slices.ContainsFunc(r.Rows, func(row SweepRow) bool { _, ok := row.More[f.key]; return ok })
		if measured && slices.Contains(linkFigures, f.key) {
			more, t.Head = append(more, f.key), append(t.Head, f.label)
		}
	}
	t.Head = append(t.Head, "")
	t.Left = map[int]bool{len(t.Head) - 1: true}
	for i := range r.Rows {
		row := &r.Rows[i]
		var cells []string
		for _, s := range row.Settings {
			cells = append(cells, s.Value)
		}
		if l, c := &row.Response, &row.Cost; l.Count == 0 {
			cells = append(cells, slices.Repeat([]string{"-"}, 7)...)
		} else {
			cells = append(cells, result.Count(row.Ops), result.Duration(l.P50), result.Duration(l.P99),
				result.Duration(l.P999),
				result.Duration(int64(c.CPU+0.5)), fmt.Sprintf("%.3g", c.Fsyncs), result.Bytes(c.WALBytes))
			costs := cells[len(cells)-3:]
			if !c.HasCounts() {
				costs[1], costs[2] = "-", "-"
			}
			if c.CPU == 0 {
				costs[0] = "-"
			}
		}
		for _, key := range more {
			if v, ok := row.More[key]; ok {
				cells = append(cells, NewFigure([]float64{v}).Format(key))
			} else {
				cells = append(cells, "-")
			}
		}
		t.Add(append(cells, sweepWords[row.outcome()])...)
	}
	return t
}
