package experiment

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/userfile"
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
	for v := range strings.SplitSeq(list, separator) {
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
	rows, err := series{points: s.Points, retryFor: s.RetryFor, store: s}.run(ctx, l)
	r := &SweepRecord{Head: Head{schemaVersion, KindSweep}, Dir: s.Dir, Partial: err != nil, Rows: rows}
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

// configOf returns the settings with which a point runs.
func (s *Sweep) configOf(p *Point, l *Lab) bench.Config {
	c := p.Config
	c.Stop, c.Log, c.Debug, c.Progress, c.Unwritten = l.Config.Stop, l.Config.Log, l.Config.Debug, l.Config.Progress,
		l.Config.Unwritten
	if c.ProfileDir != "" { // give each point its own directory, so that profiles are not overwritten
		c.ProfileDir = filepath.Join(c.ProfileDir, strings.TrimSuffix(p.File(), ".json"))
	}
	return c
}

// save writes the run of a row to its file. A retry replaces the disturbed run; any other earlier record is kept.
func (s *Sweep) save(l *Lab, row *SweepRow, programs []string, retry bool) error {
	r := row.Run
	r.Env.Build = cmp.Or(r.Env.Build, customBuild())
	r.Programs = programs
	var b bytes.Buffer
	if err := r.Encode(&b); err != nil {
		return err
	}
	file := filepath.Join(s.Dir, row.File)
	if !retry {
		if err := keepOld(file, l.Log); err != nil {
			return err
		}
	}
	return userfile.Write(file, b.Bytes())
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
// kept, because a repetition could hide them. So are its failed loads, unless the machine may have caused them.
func (s *Sweep) outdated(ctx context.Context, p *Point, r *result.Result) string {
	_, commit, _ := env.Version()
	own := r.Env.Build != "" && r.Env.Build == env.Build() && r.Env.Commit == commit
	switch j := r.Judge(); {
	case !own && r.Env.Build != customBuild():
		return "another build measured it"
	case !slices.Equal(r.Programs, p.Config.Programs(ctx)):
		return "the node program, the adapter or the server has changed"
	case r.Violates():
		return ""
	case !s.WholeRounds && (j.Busy || j.Retry):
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

// SweepRecord lists the runs of a sweep. Each also has its own file in Dir.
type SweepRecord struct {
	Head
	Partial bool       `json:"partial"`
	Dir     string     `json:"dir"`
	Rows    []SweepRow `json:"rows"`
	// Summaries has one entry for each combination. The first is the baseline. It is nil in old records; see Summarize.
	Summaries []Summary `json:"summaries,omitempty"`
}

// Summarize returns one Summary for each combination, in order. The first is the baseline.
func (r *SweepRecord) Summarize() []Summary {
	if r.Summaries != nil {
		return r.Summaries
	}
	return summarize(r.Rows)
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
