package result

import (
	"cmp"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/internal/plaintext"
)

// GoBench writes the Go benchmark format (golang.org/design/14313-benchmark-format): settings as configuration lines,
// then one result line with all units. benchstat and golang.org/x/perf read it. Concatenated runs are samples of the
// same benchmark where their names are equal.
//
// A configuration line is in force until another one replaces it, so every run states all keys. One without a value clears what
// the run before it in the same file had there.
//
// Settings and machine are configuration, by which benchstat parts its tables: only like runs are compared, or those that differ in the
// setting that `benchstat -col` names. What differs from run to run by itself, or is what is compared (seed, commit), is a comment.
//
// A run that violated safety gives a comment and no result line; an invalid one carries "validity: invalid", so that
// it can be filtered.
func (r *Result) GoBench(w io.Writer) error {
	r = r.Shown()
	var b strings.Builder
	for _, kv := range r.benchConfig() {
		b.WriteString(strings.TrimRight(kv[0]+": "+oneLine(kv[1]), " ") + "\n")
	}
	fmt.Fprintf(&b, "# seed %d\n", r.Seed)
	if r.Env.Version != "" {
		fmt.Fprintf(&b, "# version %s\n", oneLine(r.Env.Version))
	}
	if r.Env.Commit != "" {
		fmt.Fprintf(&b, "# commit %s\n", oneLine(r.Env.Commit))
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
		fmt.Fprintf(&b, "Benchmark%s %d", r.benchName(), max(r.Throughput.Ops, 1))
		for _, m := range r.benchValues() {
			fmt.Fprintf(&b, " %s %s", strconv.FormatFloat(m.value, 'g', -1, 64), m.unit)
		}
		b.WriteByte('\n')
	}
	if _, err := io.WriteString(w, plaintext.Lines(b.String())); err != nil {
		return fmt.Errorf("result: write report: %w", err)
	}
	return nil
}

func oneLine(s string) string { return strings.Join(strings.Fields(s), " ") }

// comparedSettings are the settings by which benchstat parts its tables.
var comparedSettings = []string{
	"cluster", "nodes", "mode", "fsync", "sm", "batch-bytes", "batch-delay-ns", "window", "compress", "clients", "inflight", "rate", "arrival", "value-size",
	"value-ratio", "keys", "dist", "reads", "read-mode", "api", "procs", "generators", "snapshot-bytes", "retain-bytes", "faults", "groups",
	// These are in Config.Extra.
	"segment-bytes", "quorum", "auxiliary", "conflict", "lease", "backoff", "learn", "one-node", "targets",
}

// benchConfig is the machine and the settings: keys in lower case, as the format demands.
func (r *Result) benchConfig() [][2]string {
	e := &r.Env
	all := [][2]string{
		{"goos", e.OS}, {"goarch", e.Arch}, {"pkg", "github.com/paxbench/paxbench"}, {"cpu", e.CPU}, {"host", e.Host}, {"kernel", e.Kernel},
		{"go", e.Go}, {"disk", e.Disk.Type}, {"cores", strconv.Itoa(e.Cores)}, {"cpu-quota", ""},
	}
	if e.CPUQuota > 0 {
		all[len(all)-1][1] = strconv.FormatFloat(e.CPUQuota, 'g', -1, 64)
	}
	set := map[string]string{"generators": "1", "batch-delay-ns": strconv.FormatInt(r.Config.BatchDelay, 10)}
	for _, f := range Fields(&r.Config) {
		set[strings.ReplaceAll(strings.TrimPrefix(f.Name, "extra."), "_", "-")] = strings.Join(f.Values, " ")
	}
	for _, name := range comparedSettings {
		all = append(all, [2]string{name, set[name]})
	}
	return append(all, [][2]string{{"validity", r.Validity.Verdict}, {"safety", r.Safety.Verdict}}...)
}

// benchName is the benchmark's name: what distinguishes runs that must not be averaged.
func (r *Result) benchName() string {
	c := &r.Config
	name := cmp.Or(r.Name, "run")
	loop := "closed"
	if c.Rate > 0 {
		loop = strconv.FormatFloat(c.Rate, 'f', -1, 64)
	}
	parts := []string{
		strings.ToUpper(name[:1]) + name[1:], "nodes=" + strconv.Itoa(c.Nodes), "mode=" + c.Mode, "fsync=" + c.Fsync, "sm=" + c.SM,
		"value=" + c.ValueSize, "clients=" + strconv.Itoa(c.Clients), "inflight=" + strconv.Itoa(c.Inflight), "rate=" + loop,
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

// benchValues are the metrics. Units are those that x/perf's benchunit knows: ns is scaled to seconds, and smaller is
// better but where a Unit line says otherwise.
func (r *Result) benchValues() []benchValue {
	p := &r.Throughput
	var out []benchValue
	add := func(v float64, unit string) { out = append(out, benchValue{v, unit}) }
	if p.OpsPerSec > 0 {
		add(1e9/p.OpsPerSec, "ns/op")
	}
	add(p.OpsPerSec, "ops/s")
	for _, l := range []struct {
		name string
		Latency
	}{{"response", r.Latency.Response}, {"service", r.Latency.Service}, {"lag", r.Latency.Lag}} {
		if l.Count == 0 {
			continue
		}
		for _, q := range []struct {
			name string
			v    int64
		}{{"p50", l.P50}, {"p90", l.P90}, {"p99", l.P99}, {"p999", l.P999}, {"max", l.Max}} {
			add(float64(q.v), l.name+"-"+q.name+"-ns")
		}
	}
	if c := &r.Cost; *c != (Cost{}) {
		add(c.CPU, "cpu-ns/op")
		add(c.WALBytes, "wal-B/op")
		add(c.NetBytes, "net-B/op")
		add(c.Fsyncs, "fsyncs/op")
		add(c.Messages, "messages/op")
		add(c.Allocs, "allocs/op")
	}
	for i := range r.Faults {
		f := &r.Faults[i]
		if f.Unavailable != Never {
			add(float64(f.Unavailable), fmt.Sprintf("fault%d-unavailable-ns", i+1))
		}
	}
	if p.LongestGap > 0 {
		add(float64(p.LongestGap), "longest-gap-ns")
	}
	add(float64(p.Failed), "failed")
	add(float64(p.Unknown), "unknown")
	return out
}
