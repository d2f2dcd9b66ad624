package commands

import (
	"context"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/internal/experiment/systems"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/spf13/pflag"
)

// intent runs a command and stops it just before it starts working. It returns a description of the runs that the
// command would make, and what it wrote to standard error. The description is empty if the command makes no runs or
// rejects its arguments.
func intent(args ...string) (work, messages string) {
	type begun struct{}
	var errs strings.Builder
	a := &app{App: &cli.App{In: strings.NewReader(""), Out: io.Discard, Err: &errs, Begun: func() { panic(begun{}) }}}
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
	case *experiment.Comparison:
		for _, s := range p.Sides {
			args := slices.Concat(s.Args, []string{s.Settings.ProfileDir})
			if p.Slices > 0 && s.Sliced != nil {
				args = s.Sliced
			}
			text += fmt.Sprint(s.Program, s.Label, args)
		}
		return text + fmt.Sprint(p.Options, p.Rounds, p.RoundsMax, p.Limit, p.Detect, p.Slices, p.Lockstep, p.Seed)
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
	"batch-interval": "2ms", "cpu-limit": "0.5", "clean-up": "false",

	"learn": "all", "quorum": "p1=3,p2=1", "auxiliary": "3", "fsync": "never", "conflict": "10%", "arrival": "poisson",
	"value-size": "32", "dist": "zipf:0.9", "read-mode": "stale", "api": "call", "fault": "kill:leader@1s+1s",
	"slo": "p95<1s", "targets": "127.0.0.1:2", "cluster-id": "8", "a": "--nodes=5", "b": "--nodes=5", "gate": "p50",
	"vary": "window=1,2", "counts": "2", "binary-a": "./other", "binary-b": "./other", "generators": "2",
	"clients": "10", "fill": "never", "rounds": "9", "rounds-max": "30", "slices": "5", "cluster": "inproc", "nodes": "5",
	"rate": "123", "from": "123", "to": "12345", "peak": "123", "overload": "3", "lease": "300ms",
	"failover fault": "pause:leader", "scenario mode": "basic", "store": "disk", "system": "etcd",
	"system-option": "a=b", "hosts": "a,b,c", "load-hosts": "d", "systems": "etcd", "parts": "outage",
	"link-bandwidth": "10Mbit", "workload": "ycsb-a", "regions": "1-2=1ms/1-3=2ms/2-3=3ms", "clients-at": "2", "leader": "2",
	"systems inflight": "2", "faults": "kill", "variants": "reads", "systems store": "memory",
}

// otherValue returns a valid value for f that differs from its default.
func otherValue(command string, f *pflag.Flag) string {
	for _, key := range []string{command + " " + f.Name, f.Name} {
		if v, ok := otherValues[key]; ok {
			return v
		}
	}
	if c := cli.Of(f); c.Choices != nil {
		return c.Choices[slices.IndexFunc(c.Choices, func(v string) bool { return v != f.DefValue })]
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

// TestEveryFlagHasAnEffect walks the commands that make runs. Setting any of their flags must change what
// the command would do, or produce a message that names the flag.
func TestEveryFlagHasAnEffect(t *testing.T) {
	testutil.Slow(t)
	t.Chdir(t.TempDir())
	if err := os.WriteFile("other", nil, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, cmd := range (&app{App: &cli.App{}}).commands() {
		name := cmd.Name()
		line, measures := measuring[name]
		if !measures {
			continue
		}
		if name != "run" && !testutil.LongEnabled() { // the other commands share most of its flags
			continue
		}
		base := strings.Fields(name + " " + line + " --seed=1")
		usual, messages := intent(base...)
		if again, _ := intent(base...); usual == "" || again != usual || messages != "" {
			t.Fatalf("%q is not a repeatable baseline: %s\n%s\n%s", base, messages, usual, again)
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if cli.Of(f).FlagOnly {
				return
			}
			arg := "--" + f.Name + "=" + otherValue(name, f)
			work, messages := intent(append(slices.Clone(base), arg)...)
			named := strings.Contains(messages, "--"+f.Name)
			if work == "" && !f.Hidden && !named {
				t.Errorf("%s %s is refused without naming the flag: %s", name, arg, messages)
			} else if work == usual && !named {
				t.Errorf("%s %s is silently ignored", name, arg)
			}
		})
	}
}

func execute(a *app, args []string) int {
	return a.Execute(a.NewRoot(cli.Group{Commands: a.commands()}), args)
}
