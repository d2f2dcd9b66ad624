package compare

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/userfile"
)

// HostError reports that the recorded sets come from different kinds of machines, or differently shaped networks.
type HostError struct{ Differences []string }

func (e *HostError) Error() string {
	return fmt.Sprintf("the sets come from different machines or networks, whose timings cannot be compared: %s. "+
		"Measure both on the same, or use --force to compare them anyway",
		strings.Join(e.Differences, "; "))
}

// Read reads the recorded runs in a file, or in all *.json files directly inside a directory. The runs must come from
// the same kind of machine unless force is true.
func Read(path string, force ...bool) ([]*result.Result, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	files := []string{path}
	if info.IsDir() {
		if files, err = userfile.Files(path, ".json"); err != nil {
			return nil, err
		}
		if len(files) == 0 {
			return nil, fmt.Errorf("%s: the directory has no *.json file", path)
		}
	}
	var runs []*result.Result
	for _, file := range files {
		text, err := userfile.ReadTextFile(file)
		if err != nil {
			return nil, err
		}
		some, err := result.DecodeAll(bytes.NewReader(text))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		runs = append(runs, some...)
	}
	if err := oneConfig(path, runs); err != nil {
		return runs, err
	}
	if d := unlike(runs[0], runs); len(d) > 0 && !slices.Contains(force, true) {
		return runs, fmt.Errorf("%s: its runs come from different machines (%s); --force compares them anyway", path,
			strings.Join(d, ", "))
	}
	return runs, nil
}

// oneConfig returns an error unless all runs have the same settings.
func oneConfig(path string, runs []*result.Result) error {
	for _, r := range runs[1:] {
		if d := settingsDiffer(runs[0], r); len(d) > 0 {
			return fmt.Errorf("%s: its runs have different settings (%s); keep the repetitions of one configuration in a folder of their own",
				path, strings.Join(d, ", "))
		}
	}
	return nil
}

// Recorded compares two sets of previously recorded runs. The runs were not interleaved, so any change in the machine
// between them shows up as a difference. The report warns about this.
func Recorded(a, b []*result.Result, force bool, o Options) (*Report, error) {
	var notes []string
	if len(a) > 0 && len(b) > 0 {
		if d := unlike(a[0], slices.Concat(a, b)); len(d) > 0 {
			if !force {
				return nil, &HostError{d}
			}
			notes = append(notes, "different machines or networks, compared with --force: "+strings.Join(d, "; "))
		}
		if d := settingsDiffer(a[0], b[0]); len(d) > 0 {
			notes = append(notes, "settings differ: "+strings.Join(d, ", "))
		}
		if a[0].StartedEmpty() != b[0].StartedEmpty() && a[0].Config.SM == b[0].Config.SM && !a[0].Voided &&
			!b[0].Voided {
			notes = append(notes, "only one side started on an empty store, which can look like a change in the "+
				"program; record the other side with --fill never")
		}
		if n := hosts(slices.Concat(a, b)); n > 1 {
			notes = append(notes, fmt.Sprintf("recorded on %d hosts: differences between machines of the same type would look like a change in the program", n))
		}
	}
	notes = append(notes, "recorded at different times: a change in the machine since then would look like a change in the program")
	s := Sets{A: admit(a, "A", &notes), B: admit(b, "B", &notes)}
	r := Evaluate(s, o)
	r.Notes = append(notes, r.Notes...)
	complete := func(runs []*result.Result) []*result.Result {
		return slices.DeleteFunc(slices.Clone(runs), func(r *result.Result) bool { return r.Partial })
	}
	r.conclude(s, attempts{complete(a), complete(b)}, o)
	r.weighDisturbance(s, 0)
	return r, nil
}

// unlike finds the first run whose machine or shaped network differs from r's and returns the differences. It returns nil if all match.
func unlike(r *result.Result, runs []*result.Result) []string {
	for _, other := range runs {
		networks := differ([][]string{{"network", r.Config.Network(), other.Config.Network()}})
		if d := append(hostsDiffer(&r.Env, &other.Env), networks...); len(d) > 0 {
			return d
		}
	}
	return nil
}

// hosts returns the number of distinct host names.
func hosts(runs []*result.Result) int {
	names := map[string]bool{}
	for _, r := range runs {
		names[r.Env.Host] = true
	}
	return len(names)
}

// admit returns the runs that enter the timings, and notes the others. It keeps a safety violation for Evaluate.
func admit(runs []*result.Result, side string, notes *[]string) (kept []*result.Result) {
	why := ""
	for _, r := range runs {
		if j := r.Judge(rate); j.Usable() || r.Violates() {
			kept = append(kept, r)
		} else {
			why = j.Why.Text
		}
	}
	if n := len(runs) - len(kept); n > 0 {
		*notes = append(*notes, fmt.Sprintf("invalid runs of %s left out of the timings: %d; last reason: %s", side, n, why))
	}
	return kept
}

// machineKind describes what hostsDiffer compares. Other tools keep a history under this text.
func machineKind(e *env.Info) string {
	k := map[string]string{}
	for _, f := range e.Kind() {
		k[f[0]] = f[1]
	}
	text := fmt.Sprintf("system %s %s, processor %s %s, cores %s/%s, disk %s on %s, ", k["goos"], k["kernel"], k["cpu"],
		k["goarch"], k["cores"], k["gomaxprocs"], k["disk"], k["device"])
	if e.CPU == "" {
		text += "host " + k["host"] + ", "
	}
	if k["cpu-quota"] != "" {
		text += "quota " + k["cpu-quota"] + ", "
	}
	return text + fmt.Sprintf("memory %.0f GiB", float64(e.MemoryBytes)/(1<<30))
}

// hostsDiffer lists the differences between two machines, in their kind and their memory.
func hostsDiffer(a, b *env.Info) []string {
	var fields [][]string
	other := b.Kind()
	for i, f := range a.Kind() {
		fields = append(fields, []string{f[0], f[1], other[i][1]})
	}
	if more, less := max(a.MemoryBytes, b.MemoryBytes),
		min(a.MemoryBytes, b.MemoryBytes); float64(more) > memorySlack*float64(less) {
		fields = append(fields, []string{"memory", result.Bytes(float64(a.MemoryBytes)),
			result.Bytes(float64(b.MemoryBytes))})
	}
	return differ(fields)
}

// memorySlack is the factor by which reported memory may differ between machines of the same type, because each kernel
// reserves a different amount.
const memorySlack = 1.05

func differ(fields [][]string) (out []string) {
	for _, f := range fields {
		if f[1] != f[2] {
			out = append(out, fmt.Sprintf("%s %q and %q", f[0], f[1], f[2]))
		}
	}
	return out
}

func settingsDiffer(a, b *result.Result) []string { return differ(differingSettings(a, b)) }

// differingSettings returns the JSON name and both values of each setting that differs. The default of Procs follows the
// machine, so two defaults count as the same setting.
func differingSettings(a, b *result.Result) [][]string {
	x, y := settings(a), settings(b)
	if x.Procs == a.Env.GOMAXPROCS && y.Procs == b.Env.GOMAXPROCS {
		y.Procs = x.Procs
	}
	return result.Differing(x, y)
}

// settings returns the settings of a run. Older records lack Procs; their nodes used the same GOMAXPROCS as the
// benchmark process, so that value is filled in.
func settings(r *result.Result) *result.Config {
	c := r.Config
	if c.Procs == 0 && c.Cluster == bench.Process {
		c.Procs = r.Env.GOMAXPROCS
	}
	return &c
}
