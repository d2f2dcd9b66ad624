package compare

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/result"
)

// Trend shows how the timings developed over many commits.
type Trend struct {
	SchemaVersion int      `json:"schema_version"`
	Kind          string   `json:"kind"`
	Threshold     float64  `json:"threshold"`
	Commits       []string `json:"commits"` // oldest first
	Series        []Series `json:"series"`
	Failures      []string `json:"failures,omitempty"` // runs that violated safety or failed the load
	Notes         []string `json:"notes,omitempty"`
}

// Series holds the timings of one configuration on one kind of machine.
type Series struct {
	Name   string  `json:"name"`
	Tracks []Track `json:"metrics"`
}

// Track holds one timing at each commit that measured it. Durations are in nanoseconds.
type Track struct {
	Name   string       `json:"name"`
	Better string       `json:"better"` // "lower" or "higher"
	Points []TrendPoint `json:"points"`
	// Noise is the relative width of the band above a level: two standard deviations of the differences that commits
	// show without a move. Noise and Levels are empty if fewer than RunsMin commits measured the timing.
	Noise  float64 `json:"noise,omitempty"`
	Levels []Level `json:"levels,omitempty"`
}

// TrendPoint summarizes the runs of one commit.
type TrendPoint struct {
	Commit int `json:"commit"` // an index into Trend.Commits
	Summary
}

// Level is a range of commits in which a timing did not move. Each Level after the first is a move.
type Level struct {
	First int     `json:"first"` // First and Last are indexes into Trend.Commits
	Last  int     `json:"last"`
	Value float64 `json:"value"`
	Lo    float64 `json:"lo"` // Lo and Hi are the noise band
	Hi    float64 `json:"hi"`
	// Change is relative to the previous level, and Verdict is Worse or Better. The first level has neither.
	Change  float64 `json:"change,omitempty"`
	Verdict string  `json:"verdict,omitempty"`
}

// TrendRun is a run together with the name that stands for its commit if the record has none.
type TrendRun struct {
	Name string
	*result.Result
}

// commit names the source that the run measured: the user's own program if it used one, and paxbench otherwise. The
// generator's commit says nothing about a running cluster or another system, so each such record stands for itself.
func (r TrendRun) commit() string {
	otherSystem := r.Config.System != "" && r.Program == nil
	if r.Config.Cluster == bench.Remote || otherSystem {
		return r.Name
	}
	commit, version, modified := r.Env.Commit, r.Env.Version, r.Env.Modified
	if r.Program != nil || r.Config.Extra["program"] != "" { // old records have only the program's name
		p := cmp.Or(r.Program, &result.Program{})
		commit, version, modified = p.Commit, "", p.Modified
	}
	name := cmp.Or(fmt.Sprintf("%.7s", commit), version)
	if name == "" {
		return r.Name
	}
	if modified {
		name += "+" // uncommitted changes
	}
	return name
}

// TrendOf follows the timings over the commits, in the order in which they first appear in runs. A move must exceed
// both the noise and threshold. Runs with different settings form separate series. So do runs on different kinds of
// machine, unless force is true. It also follows the named metrics; see result.ParseMetric.
func TrendOf(metrics []string, runs []TrendRun, threshold float64, force bool) *Trend {
	t := &Trend{SchemaVersion: SchemaVersion, Kind: "trend", Threshold: threshold, Commits: []string{},
		Series: []Series{}}
	var firsts []*result.Result           // the first run of each series
	var usable []map[int][]*result.Result // the runs of each series, by commit
	var left, disturbed []string
	for _, r := range runs {
		commit := slices.Index(t.Commits, r.commit())
		if commit < 0 {
			commit, t.Commits = len(t.Commits), append(t.Commits, r.commit())
		}
		switch j := r.Judge(rate); {
		case r.Violates():
			t.Failures = append(t.Failures, fmt.Sprintf("%s violated safety in %s", r.commit(), r.Name))
			continue
		case j.Cause == result.BySystem && !j.Disturbed:
			t.Failures = append(t.Failures, fmt.Sprintf("%s failed the load in %s: %s", r.commit(), r.Name, j.Why.Text))
			continue
		case !j.Usable():
			left = append(left, r.Name)
			continue
		case r.Judge().Disturbed:
			disturbed = append(disturbed, r.Name)
		}
		i := slices.IndexFunc(firsts, func(first *result.Result) bool {
			return settingsDiffer(first, r.Result) == nil && (force || hostsDiffer(&first.Env, &r.Env) == nil)
		})
		if i < 0 {
			i, firsts, usable = len(firsts), append(firsts, r.Result), append(usable, map[int][]*result.Result{})
		}
		usable[i][commit] = append(usable[i][commit], r.Result)
	}
	for i, first := range firsts {
		s := Series{Name: seriesName(first, force)}
		for _, m := range figures(metrics...) {
			if track := t.track(m, usable[i]); track.Points != nil {
				s.Tracks = append(s.Tracks, track)
				all := slices.Concat(slices.Collect(maps.Values(usable[i]))...)
				t.Notes = append(t.Notes, unansweredNote(m, all, "the")...)
			}
		}
		if s.Tracks != nil {
			t.Series = append(t.Series, s)
		}
	}
	for _, name := range metrics {
		name = metricNamed(name).Name
		tracked := func(s Series) bool {
			return slices.ContainsFunc(s.Tracks, func(track Track) bool { return track.Name == name })
		}
		if !slices.ContainsFunc(t.Series, tracked) {
			t.Notes = append(t.Notes, "no usable run measured "+name)
		}
	}
	if left != nil {
		t.Notes = append(t.Notes, fmt.Sprintf("invalid or interrupted runs left out: %d; the last is %s", len(left),
			left[len(left)-1]))
	}
	if disturbed != nil {
		t.Notes = append(t.Notes, fmt.Sprintf("runs that the machine disturbed: %d; the last is %s. They count unless their "+
			"commit has a quiet run, and can look like a move", len(disturbed), disturbed[len(disturbed)-1]))
	}
	if len(firsts) > 1 && !force && unlike(firsts[0], firsts) != nil {
		t.Notes = append(t.Notes, "different kinds of machine have separate series; --force joins them")
	}
	return t
}

// seriesName names the series of r by everything that separates series: the cluster and load, the other settings that
// differ from their defaults, and unless force is true the kind of machine. It depends on r alone, because other tools
// keep a history under this name.
func seriesName(r *result.Result, force bool) string {
	own, usual := settings(r), bench.DefaultConfig().Recorded()
	usual.Procs = 0 // the default depends on the machine that reads the record
	if force && own.Procs == r.Env.GOMAXPROCS {
		own.Procs = 0
	}
	bare := &result.Result{Config: r.Config}
	parts := []string{bare.Title(), bare.Facts()[0][1]}
	for _, row := range result.Differing(own, &usual) {
		ours := own.System != "" && slices.Contains([]string{"-", "", "0"}, row[1]) // a setting of our engine
		if !ours && !slices.Contains(describedSettings, row[0]) {
			parts = append(parts, strings.TrimPrefix(row[0], "extra.")+" "+row[1])
		}
	}
	if !force {
		parts = append(parts, machineKind(&r.Env))
	}
	return strings.Join(parts, "; ")
}

// describedSettings lists the settings that a run's title and load always name.
var describedSettings = []string{"cluster", "system", "nodes", "mode", "fsync", "sm", "clients", "inflight", "api",
	"generators", "arrival"}

func (t *Trend) track(of result.Metric, runs map[int][]*result.Result) Track {
	track := Track{Name: of.Name, Better: direction(of)}
	disturbed := func(r *result.Result) bool { return r.Judge(of).Disturbed }
	var centers []float64
	for commit := range t.Commits {
		v := measured(of, slices.DeleteFunc(slices.Clone(runs[commit]), disturbed))
		if v == nil {
			v = measured(of, runs[commit])
		}
		if v != nil {
			p := TrendPoint{commit, summary(v)}
			track.Points, centers = append(track.Points, p), append(centers, p.Center)
		}
	}
	if len(centers) < RunsMin {
		return track
	}
	centers = logs(centers, zeroAs(centers))
	noise := noiseOf(centers)
	track.Noise = math.Expm1(2 * noise)
	for i, s := range stretches(centers, noise, t.Threshold) {
		l := Level{First: track.Points[s.first].Commit, Last: track.Points[s.last].Commit, Value: math.Exp(s.level),
			Lo: math.Exp(s.level - 2*noise), Hi: math.Exp(s.level + 2*noise)}
		if i > 0 {
			l.Change = l.Value/track.Levels[i-1].Value - 1
			l.Verdict = verdictOf(l.Change > 0, l.Change < 0, false, of.Higher)
		}
		track.Levels = append(track.Levels, l)
	}
	return track
}
