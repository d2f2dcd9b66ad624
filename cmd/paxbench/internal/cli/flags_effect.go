package cli

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/bench"
	"github.com/spf13/pflag"
)

// No flag is silently ignored. If a command can never honor a flag, it fails. If a flag has no effect only because of
// other flags, the command just warns, since scripts often pass the same flags to different runs.
// TestEveryFlagHasAnEffect checks this for every command.

// flagValues wraps a command's flags, so that the conditions of the noEffect rules can read them.
type flagValues struct{ *pflag.FlagSet }

// text returns the value of a flag, or "" if the command has no such flag.
func (v flagValues) text(name string) string {
	if f := v.Lookup(name); f != nil {
		return f.Value.String()
	}
	return ""
}

func (v flagValues) foreign() bool { return v.text("system") != "" && v.text("system") != bench.Own }

func (v flagValues) number(name string) float64 {
	n, _ := strconv.ParseFloat(v.text(name), 64)
	return n
}

// A noEffect rule names flags that have no effect under a condition.
type noEffect struct {
	commands string // space-separated commands that the rule applies to; empty means every command
	flags    string
	when     func(flagValues) bool
	why      string
}

func flagIs(name, value string) func(flagValues) bool {
	return func(v flagValues) bool { return v.text(name) == value }
}

func flagIsNot(name, value string) func(flagValues) bool {
	return func(v flagValues) bool { return v.text(name) != value }
}

func lacksPart(part string) func(flagValues) bool {
	return func(v flagValues) bool { return !strings.Contains(v.text("parts"), part) }
}

func always(flagValues) bool { return true }

var networkFault = regexp.MustCompile(`(^|,)(partition|clients|asym|slow-link)\b`)

var noEffects = []noEffect{
	{"run load compare sweep groups", "arrival", flagIs("rate", "0"), "a closed loop has no schedule; give --rate"},
	{"", "read-mode", flagIs("reads", "0"), "the load has no reads; give --reads"},
	{"", "keys dist history-keys fill", flagIs("sm", "null"), "--sm null has no keys"},
	{"", "keys dist history-keys fill", func(v flagValues) bool { return v.text("node-binary") != "" },
		"the program of --node-binary chooses its own keys"},
	{"run serve compare sweep search failover metastability groups", "backoff", flagIsNot("mode", "basic"),
		"it applies to --mode basic"},
	{"run", "retry-for", flagIs("repeat", "1"), "a single run is never repeated; give --repeat"},
	{"load", "cluster-id", func(v flagValues) bool { return v.foreign() },
		"only paxbench's own engine has one"},
	{"", "ssh host-dir", func(v flagValues) bool { return v.text("hosts")+v.text("load-hosts") == "" },
		"everything runs on this machine; give --hosts or --load-hosts"},
	{"run compare sweep search failover", "isolate", func(v flagValues) bool {
		return v.foreign() || v.text("hosts") != ""
	}, "runs with --system or --hosts never use proxies"},
	{"run compare sweep search failover metastability groups", "isolate", func(v flagValues) bool {
		return !networkFault.MatchString(v.text("fault"))
	}, "it applies to network faults; give --fault"},
	{"systems", "outstanding slice warmup", lacksPart("latency"), "--parts leaves out latency"},
	{"systems", "faults rate down parallel", lacksPart("outage"), "--parts leaves out outage"},
	{"systems", "fsync", func(v flagValues) bool {
		return !slices.Contains(strings.Split(strings.ReplaceAll(v.text("systems"), " ", ""), ","), bench.Own)
	}, "it tunes paxbench's own engine; use --system-option"},
	{"", "verbose", flagIs("quiet", "true"), "--quiet turns progress off"},

	{"compare", "force", func(v flagValues) bool { return v.NArg() == 0 }, "it applies to recorded files"},
	{"compare", "slice", flagIs("slices", "0"), "with --slices 0, a pair is two full runs"},
	{"compare", "detect limit", func(v flagValues) bool {
		return v.Changed("rounds") && !v.Changed("rounds-max") || v.number("rounds-max") <= v.number("rounds")
	}, "no pairs are added unless --rounds-max is given and is above --rounds"},
	{"compare", "rounds-max", func(v flagValues) bool { return v.number("rounds-max") < v.number("rounds") },
		"--rounds asks for more pairs"},
	{"groups", "profile history-keys", always, "groups records no profiles and no history"},
	{"scenario", "backoff", func(v flagValues) bool { return v.Arg(0) == "duel" }, "duel tries every kind of backoff"},
	{"scenario", "backoff", func(v flagValues) bool { return v.Changed("mode") && v.text("mode") == "multi" },
		"it applies to --mode basic"},
	{"scenario", "arrival", func(v flagValues) bool { return v.Arg(0) != "holes" && v.text("rate") == "0" },
		"a closed loop has no schedule; give --rate"},
	{"replay", "output format data-dir keep-data allow-tmpfs no-probe history allow-disturbed",
		flagIs("print-command", "true"), "--print-command runs nothing"},
	{"benchmarks", "rounds only flags", flagIs("record", ""), "it requires --record"},
	{"benchmarks", "output readme family", flagIsNot("record", ""), "--record generates no pages"},
	{"report", "series", flagIsNot("format", "hgrm"), "it applies to --format hgrm"},
	{"trend", "threshold", func(v flagValues) bool { return strings.HasSuffix(v.text("format"), "-is-better") },
		"github-action-benchmark applies its own threshold"},
	{"cert", "nodes clients", flagIsNot("node", "0"), "--node creates only that node's certificate"},
	{"sim", "explore-memory explore-ends", flagIs("explore", ""), "it requires --explore"},
	{"sim", "seeds seed nodes workers findings", flagIsNot("explore", ""), "--explore replaces the random schedules"},
	{"sim", "workers findings", func(v flagValues) bool { return v.Changed("seed") && !v.Changed("seeds") },
		"--seed without --seeds runs one schedule"},
}

// warnIgnored warns about each flag that the user set but that has no effect. If the command makes several runs, it
// warns only if the flag has no effect on any of them.
func (a *App) warnIgnored() {
	if a.Cmd == nil || (flagValues{a.Cmd.Flags()}).text("print-config") == "true" {
		return
	}
	a.warnEngineOnly()
	for _, rule := range noEffects {
		if rule.commands != "" && !slices.Contains(strings.Fields(rule.commands), a.Cmd.Name()) {
			continue
		}
		for name := range strings.FieldsSeq(rule.flags) {
			sets := []*pflag.FlagSet{a.Cmd.Flags()}
			if len(a.RunFlags) > 0 && a.RunFlags[0].Lookup(name) != nil {
				sets = a.RunFlags
			}
			given := slices.ContainsFunc(sets, func(fs *pflag.FlagSet) bool { return fs.Changed(name) })
			used := slices.ContainsFunc(sets, func(fs *pflag.FlagSet) bool {
				return fs.Changed(name) && !rule.when(flagValues{fs})
			})
			if given && !used {
				a.Ignore(name, rule.why)
			}
		}
	}
}

// Ignore tells the user, once, that a flag has no effect.
func (a *App) Ignore(flag, why string) {
	if a.ignored[flag] {
		return
	}
	if a.ignored == nil {
		a.ignored = map[string]bool{}
	}
	a.ignored[flag] = true
	a.Warnf("--%s is ignored: %s", flag, why)
}

// EngineOnly lists the flags that tune our engine, and therefore have no effect on another system.
const EngineOnly = `mode backoff learn quorum auxiliary store fsync batch-bytes batch-delay window compress snapshot-bytes
	retain-bytes lease segment-bytes procs`

// warnEngineOnly warns about each such flag that was given for a run of another system. It does so even if other runs
// of the command use the flag, because the runs would then differ in a way that the user may not expect.
func (a *App) warnEngineOnly() {
	sets := a.RunFlags
	if len(sets) == 0 {
		sets = []*pflag.FlagSet{a.Cmd.Flags()}
	}
	for _, fs := range sets {
		system := flagValues{fs}.text("system")
		if !(flagValues{fs}).foreign() {
			continue
		}
		if (flagValues{fs}).text("api") == "block" {
			a.Ignore("api", system+" has only single calls")
		}
		for name := range strings.FieldsSeq(EngineOnly) {
			if fs.Changed(name) {
				a.Ignore(name, "it tunes paxbench's own engine, not "+system+"; use --system-option for that")
			}
		}
	}
}
