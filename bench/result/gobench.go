package result

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/internal/render"
)

// GoBench writes the run in the Go benchmark format (golang.org/design/14313-benchmark-format), which benchstat reads.
// The output consists of configuration lines and one result line with all metrics. When outputs are concatenated, runs
// with the same name are samples of the same benchmark.
//
// A configuration line stays in effect until another line replaces it, so every run writes every key. A key without a
// value clears the value set by an earlier run in the same file.
//
// The settings and the kind of machine are written as configuration, because benchstat starts a new table for each
// configuration. It thus compares only runs that are alike, or that differ in the setting named by `benchstat -col`.
// The seed, the build, the host and the verdicts are written as comments, so that they do not split tables.
//
// A run that violated safety produces a comment instead of a result line. The metric "invalid" is 1 for an invalid
// run, and otherwise 0.
func (r *Result) GoBench(w io.Writer) error {
	r = r.Shown()
	var b strings.Builder
	config, unlisted := r.benchConfig()
	for _, kv := range slices.Concat(config, unlisted) {
		b.WriteString(strings.TrimRight(kv[0]+": "+oneLine(kv[1]), " ") + "\n")
	}
	fmt.Fprintf(&b, "# seed %d\n", r.Seed)
	for _, kv := range [][2]string{{"version", r.Env.Version}, {"commit", r.Env.Commit}, {"go", r.Env.Go},
		{"host", r.Env.Host}, {"safety", r.Safety.Verdict}} {
		if kv[1] != "" && kv[1] != "-" {
			fmt.Fprintf(&b, "# %s %s\n", kv[0], oneLine(kv[1]))
		}
	}
	for i := range r.Safety.Unread {
		fmt.Fprintf(&b, "# not read back: %s\n", oneLine(r.Safety.Unread[i].String()))
	}
	if r.Voided {
		fmt.Fprintf(&b, "# safety violated: %s; no numbers\n", oneLine(r.SafetyWords()))
	} else {
		for _, reason := range r.Validity.Reasons {
			fmt.Fprintf(&b, "# invalid: %s\n", oneLine(reason))
		}
		b.WriteString("Unit ops/s better=higher\n")
		for _, m := range metrics {
			if _, ok := m.Of(r); ok && m.Higher && m.goUnit != "" {
				b.WriteString("Unit " + m.goUnit + " better=higher\n")
			}
		}
		fmt.Fprintf(&b, "Benchmark%s %d", r.benchName(), max(r.Throughput.Ops, 1))
		for _, m := range r.benchValues() {
			fmt.Fprintf(&b, " %s %s", strconv.FormatFloat(m.value, 'g', -1, 64), m.unit)
		}
		b.WriteByte('\n')
	}
	for _, kv := range unlisted {
		b.WriteString(kv[0] + ":\n") // or the value would also apply to the following results
	}
	if _, err := io.WriteString(w, render.EscapeLines(b.String())); err != nil {
		return fmt.Errorf("result: write report: %w", err)
	}
	return nil
}

func oneLine(s string) string { return strings.Join(strings.Fields(s), " ") }

// comparedSettings lists the settings written as configuration lines. benchstat puts runs that differ in one of them
// into separate tables.
var comparedSettings = []string{
	"cluster", "nodes", "mode", "fsync", "sm", "batch-bytes", "batch-delay-ns", "window", "compress", "clients",
	"inflight", "rate", "arrival", "value-size",
	"value-ratio", "keys", "dist", "reads", "read-mode", "api", "procs", "generators", "snapshot-bytes", "retain-bytes",
	"faults", "groups", "duration", "warmup", "settle", "ops", "history-keys",
	// The following settings come from Config.Extra.
	"segment-bytes", "quorum", "auxiliary", "conflict", "lease", "backoff", "learn", "one-node", "targets", "encrypt",
	"fill", "store", "program", "system", "system-option", "hosts", "load-hosts", "isolate",
}

// benchConfig returns the configuration lines for the machine and the settings. The format requires lower-case keys.
// unlisted holds the recorded settings that comparedSettings does not name.
func (r *Result) benchConfig() (all, unlisted [][2]string) {
	all = append(r.Env.Kind(), [2]string{"pkg", "github.com/paxbench/paxbench"})
	set := map[string]string{"generators": "1", "batch-delay-ns": strconv.FormatInt(r.Config.BatchDelay, 10)}
	for _, f := range Fields(&r.Config) {
		key, extra := strings.CutPrefix(f.Name, "extra.")
		name := strings.ReplaceAll(strings.ToLower(oneLine(key)), "_", "-")
		if set[name] = strings.Join(f.Values, " "); extra && !slices.Contains(comparedSettings, name) {
			unlisted = append(unlisted, [2]string{name, set[name]})
		}
	}
	for _, name := range comparedSettings {
		all = append(all, [2]string{name, set[name]})
	}
	return all, unlisted
}

// benchName returns the benchmark's name. It includes the main settings, so that runs that differ in them are not
// averaged.
func (r *Result) benchName() string {
	c := &r.Config
	name := cmp.Or(r.Name, "run")
	loop := "closed"
	if c.Rate > 0 {
		loop = strconv.FormatFloat(c.Rate, 'f', -1, 64)
	}
	parts := []string{
		strings.ToUpper(name[:1]) + name[1:], "nodes=" + strconv.Itoa(c.Nodes), "mode=" + c.Mode, "fsync=" + c.Fsync,
		"sm=" + c.SM,
		"value=" + c.ValueSize, "clients=" + strconv.Itoa(c.Clients), "inflight=" + strconv.Itoa(c.Inflight),
		"rate=" + loop,
	}
	if c.foreign() {
		parts = slices.Replace(parts, 2, 5, "system="+strings.ReplaceAll(c.System, "/", "_"))
	}
	if c.Groups > 1 {
		parts = append(parts, "groups="+strconv.Itoa(c.Groups))
	}
	return strings.Join(strings.Fields(strings.Join(parts, "/")), "_")
}

type benchValue struct {
	value float64
	unit  string
}

// benchValues returns the metrics of the result line. The units follow x/perf's benchunit, which scales ns to seconds
// and assumes that smaller is better unless a Unit line says otherwise.
func (r *Result) benchValues() []benchValue {
	p := &r.Throughput
	var out []benchValue
	add := func(v float64, unit string) { out = append(out, benchValue{v, unit}) }
	if p.OpsPerSec > 0 {
		add(1e9/p.OpsPerSec, "ns/op")
	}
	add(p.OpsPerSec, "ops/s")
	for _, name := range Series {
		l := r.Ranked(name)
		if l.Count == 0 {
			continue
		}
		for _, q := range []struct {
			name string
			v    int64
		}{{"p50", l.P50}, {"p90", l.P90}, {"p99", l.P99}, {"p999", l.P999}, {"max", l.Max}} {
			if q.v == NoAnswer { // benchstat needs a number that ranks last, and that it can average
				q.v = max(p.Window, r.Latency.Response.Max)
			}
			add(float64(q.v), name+"-"+q.name+"-ns")
		}
	}
	for _, m := range metrics {
		if v, ok := m.Of(r); ok && m.goUnit != "" {
			add(v, m.goUnit)
		}
	}
	for i := range r.Faults {
		f := &r.Faults[i]
		if outage := r.OutageLength(f); outage != Never {
			add(float64(outage), fmt.Sprintf("fault%d-outage-ns", i+1))
			add(float64(outage), fmt.Sprintf("fault%d-unavailable-ns", i+1))
		}
	}
	if p.LongestGap > 0 {
		add(float64(p.LongestGap), "longest-gap-ns")
	}
	add(float64(p.Failed), "failed")
	add(float64(p.Unknown), "unknown")
	if n := p.Unsent + p.Expired; n > 0 {
		add(float64(n), "unsent")
	}
	add(map[string]float64{Invalid: 1}[r.Validity.Verdict], "invalid")
	return out
}
