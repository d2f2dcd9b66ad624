package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/systems"
	"github.com/paxbench/paxbench/internal/testlong"
	"github.com/spf13/pflag"
)

// intent runs a command and stops it just before it starts working. It returns a description of the runs that the
// command would make, and what it wrote to standard error. The description is empty if the command makes no runs or
// rejects its arguments.
func intent(args ...string) (work, messages string) {
	type begun struct{}
	var errs strings.Builder
	a := &app{in: strings.NewReader(""), out: io.Discard, err: &errs, begun: func() { panic(begun{}) }}
	a.planned = func(c *runConfig, plan experiment.Plan) {
		work = address.ReplaceAllString(describePlan(c, plan), "")
	}
	defer func() {
		if r := recover(); r != nil && r != (begun{}) {
			panic(r)
		}
		messages = errs.String()
	}()
	execute(a, args)
	return work, ""
}

// address matches a printed pointer, which differs between two executions of the same command line.
var address = regexp.MustCompile(`0x[0-9a-f]+`)

// describePlan describes the settings that the runs actually receive. A flag that is parsed but never passed on does
// not change the description.
func describePlan(c *runConfig, plan experiment.Plan) string {
	text := fmt.Sprintf("%+v", c.output)
	switch p := plan.(type) {
	case nil, *experiment.Groups:
		return text + fmt.Sprintf("%+v %+v", c.Config, p)
	case *systems.Plan:
		return text + fmt.Sprintf("%+v %+v", c.Config, p)
	case *comparison:
		for _, s := range p.sides {
			args := slices.Concat(s.args, []string{s.profiles})
			if p.slices > 0 && s.sliced != nil {
				args = s.sliced
			}
			text += fmt.Sprint(s.program, s.label, args)
		}
		return text + fmt.Sprint(p.options, p.rounds, p.roundsMax, p.limit, p.detect, p.slices, p.lockstep, p.seed())
	}
	lab := experiment.NewLab(c.Config, func(string, ...any) {})
	lab.Bench = func(_ context.Context, run bench.Config) (*result.Result, error) {
		text += fmt.Sprintf("%+v", run)
		return nil, bench.ErrInterrupted
	}
	_, _ = plan.Run(context.Background(), lab)
	return text + fmt.Sprintf("%+v", plan)
}

// measuring maps each command that runs benchmarks to valid arguments for it.
var measuring = map[string]string{
	"run": "", "load": "--targets 127.0.0.1:1 --cluster-id 7", "compare": "--a=--nodes=1 --b=",
	"sweep": "--vary nodes=1,3", "search": "--slo p99<5ms", "failover": "", "metastability": "--peak 1000",
	"scenario": "split-brain", "groups": "", "systems": "",
}

// otherValues holds valid non-default values for the flags where otherValue cannot derive one from the type. A key is
// either "flag" or "command flag".
var otherValues = map[string]string{
	"learn": "all", "quorum": "p1=3,p2=1", "auxiliary": "3", "fsync": "never", "conflict": "10%", "arrival": "poisson",
	"value-size": "32", "dist": "zipf:0.9", "read-mode": "stale", "api": "call", "fault": "kill:leader@1s+1s",
	"slo": "p95<1s", "targets": "127.0.0.1:2", "cluster-id": "8", "a": "--nodes=5", "b": "--nodes=5", "gate": "p50",
	"vary": "window=1,2", "counts": "2", "binary-a": "./other", "binary-b": "./other", "generators": "2",
	"clients": "10", "fill": "never", "rounds": "9", "rounds-max": "30", "slices": "5", "repeats": "5", "nodes": "5",
	"rate": "123", "from": "123", "to": "12345", "peak": "123", "overload": "3", "lease": "300ms",
	"failover fault": "pause:leader", "scenario mode": "basic", "store": "disk", "system": "etcd",
	"system-option": "a=b", "hosts": "a,b,c", "load-hosts": "d", "systems": "etcd", "parts": "outage",
	"outstanding": "2", "faults": "kill",
}

// otherValue returns a valid value for f that differs from its default.
func otherValue(command string, f *pflag.Flag) string {
	for _, key := range []string{command + " " + f.Name, f.Name} {
		if v, ok := otherValues[key]; ok {
			return v
		}
	}
	if c, ok := f.Value.(*choice); ok {
		return c.choices[slices.IndexFunc(c.choices, func(v string) bool { return v != f.DefValue })]
	}
	kind := f.Value.Type()
	if strings.Contains(kind, "int") {
		return "7"
	}
	for kinds, v := range map[string]string{"bool": "true", "duration": "7s", "size": "2MiB", "float64 share": "0.5"} {
		if strings.Contains(kinds, kind) {
			return v
		}
	}
	return "elsewhere"
}

// reviewed lists the flags of the commands that run no benchmarks. The test cannot observe their effect, so they were
// checked by hand. Before you add a flag here, make sure that the command rejects it or warns whenever it has no
// effect. That may need a rule in noEffects.
var reviewed = map[string]string{
	"paxbench": "version",
	"replay": `output format quiet verbose no-color allow-disturbed data-dir keep-data allow-tmpfs no-probe history
		print-command system hosts load-hosts ssh host-dir`,
	"probe":  "data-dir quick format quiet",
	"report": "format output series no-color",
	"trend":  "format output order threshold force no-color",
	"verify": "limit format",
	"serve": `node cluster-id listen peers peer-addrs data-dir accept-torn-tail rejoin rebuild-store bootstrap start join prefer tls
		max-clients max-clients-per-addr
		plain-too procs ready log-format http pprof with-parent with-disk-control mode backoff learn quorum auxiliary sm
		fsync batch-bytes batch-delay window compress snapshot-bytes retain-bytes lease groups store kv-http segment-bytes
		kv-quota kv-auto-compact`,
	"status":    "targets cluster-id tls watch format",
	"members":   "targets cluster-id tls group replica timeout format",
	"transfer":  "to targets cluster-id tls group timeout",
	"subscribe": "node cluster-id tls group from count format",
	"cert":      "dir nodes node clients valid hosts",
	"txn":       "targets cluster-id tls idempotency-key timeout format",
	"lock":      "targets cluster-id tls ttl wait timeout",
	"put":       "targets cluster-id tls absent if-version ttl idempotency-key timeout format",
	"delete":    "targets cluster-id tls if-version prefix idempotency-key timeout format",
	"cas":       "targets cluster-id tls absent idempotency-key timeout format",
	"get":       "targets cluster-id tls timeout format",
	"scan":      "targets cluster-id tls from-key limit timeout format",
	"watch":     "targets cluster-id tls positions from-position limit timeout format",
	"compact":   "targets cluster-id tls timeout format",
	"backup":    "targets cluster-id tls output timeout",
	"restore":   "to node peers cluster-id quorum auxiliary epoch-margin verify",
	"refound":   "from to node cluster-id peers copy yes epoch-margin",
	"inspect":   "records format",
	"repair":    "from dry-run",
	"sim":       "seeds seed fresh nodes workers findings explore explore-only explore-memory explore-ends beyond trace",
	"bash":      "no-descriptions", "zsh": "no-descriptions", "fish": "no-descriptions", "powershell": "no-descriptions",
	"benchmarks": "output readme family record rounds only flags",
}

// TestEveryFlagHasAnEffect walks all commands and flags. Setting a flag of a command that makes runs must change what
// the command would do, or produce a message that names the flag. The flags of other commands must be in reviewed.
func TestEveryFlagHasAnEffect(t *testing.T) {
	testlong.Slow(t)
	t.Chdir(t.TempDir())
	if err := os.WriteFile("other", nil, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, cmd := range allCommands() {
		name := cmd.Name()
		line, measures := measuring[name]
		base := append(commandLine(cmd, strings.Fields(line)...), "--seed=1")
		var usual string
		if measures {
			var messages string
			usual, messages = intent(base...)
			if again, _ := intent(base...); usual == "" || again != usual || messages != "" {
				t.Fatalf("%q is not a repeatable baseline: %s\n%s\n%s", base, messages, usual, again)
			}
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			switch {
			case notSettings[f.Name] || name == "slices": // slices is an internal command that only compare runs
			case !measures:
				if !slices.Contains(strings.Fields(reviewed[name]), f.Name) {
					t.Errorf("%s --%s: check that it is never silently ignored, and add it to reviewed", name, f.Name)
				}
			default:
				arg := "--" + f.Name + "=" + otherValue(name, f)
				work, messages := intent(append(slices.Clone(base), arg)...)
				named := strings.Contains(messages, "--"+f.Name)
				if work == "" && !f.Hidden && !named {
					t.Errorf("%s %s is refused without naming the flag: %s", name, arg, messages)
				} else if work == usual && !named {
					t.Errorf("%s %s is silently ignored", name, arg)
				}
			}
		})
	}
}

// TestIgnoredFlags checks the flags whose effect depends on other flags. The command must print a message if such a
// flag has no effect, and no message otherwise.
func TestIgnoredFlags(t *testing.T) {
	record, err := filepath.Abs("../../bench/result/testdata/old.json")
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	const sides = "compare --a=--nodes=1 --b= "
	for line, want := range map[string]string{
		"run --arrival poisson":                         "--arrival is ignored",
		"run --arrival poisson --rate 10":               "",
		"run --system etcd --fsync never":               "use --system-option",
		"run --system etcd --rate 10":                   "",
		"run --ssh ssh":                                 "--ssh is ignored",
		"sweep --vary system=paxbench,nats --window 4":  "--window is ignored",
		"compare --a=--fsync=never --b=--system=etcd":   "",
		"compare --fsync=never --a= --b=--system=etcd":  "--fsync is ignored",
		"load --system etcd --targets 127.0.0.1:1":      "",
		"groups --system etcd":                          "--system etcd cannot be used",
		"run --sm null --keys 5":                        "--keys is ignored",
		"run --slo recovered<1s":                        "this run has none",
		"run --slo p99.9<1s --slo unavailable<1s":       "",
		"search --slo p95<1s --arrival poisson":         "",
		"sweep --vary rate=0,10 --arrival poisson":      "",
		"sweep --vary read-mode=log,stale":              "--read-mode is ignored",
		"sweep --vary nodes=1,3 --nodes 5":              "--nodes is ignored",
		"scenario duel --slo p99<1s":                    "--slo cannot be used",
		"scenario duel --backoff none":                  "--backoff is ignored",
		sides + "--duration 9s --warmup 2s":             "",
		sides + "--duration 9s --slices 3":              "--duration is ignored",
		sides + "--slo p99<1s --slices 3":               "--slices is ignored",
		sides + "--rounds 9 --detect 5%":                "--detect is ignored",
		"compare --a=--slo=p99<1s --b=":                 "checked on side B",
		"compare --a=--seed=4 --b=":                     "--seed is ignored",
		"compare --duration 9s RECORD RECORD":           "--duration is ignored",
		"compare --slo p99<1s --name-a x RECORD RECORD": "",
		"report --series lag RECORD":                    "--series is ignored",
		"replay --print-command -o x RECORD":            "--output is ignored",
		"cert --node 2 --nodes 5":                       "--nodes is ignored",
		"sim --explore list --seeds 5":                  "--seeds is ignored",
	} {
		args := strings.Fields(line)
		for i := range args {
			args[i] = strings.Replace(args[i], "RECORD", record, 1)
		}
		if _, got := intent(args...); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}
