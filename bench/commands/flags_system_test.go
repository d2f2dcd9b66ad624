package commands

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// plannedRuns returns the settings of the runs that a command line would compare.
func plannedRuns(t *testing.T, line string) (runs []bench.Config) {
	type planned struct{}
	var errs strings.Builder
	a := &app{App: &cli.App{Out: io.Discard, Err: &errs}}
	a.planned = func(c *runConfig, plan experiment.Plan) {
		switch p := plan.(type) {
		case *experiment.Comparison:
			for _, s := range p.Sides {
				_, settings, _ := parseSettings(s.Args, false) // as the child process will
				runs = append(runs, *settings)
			}
		case *experiment.Sweep:
			for _, point := range p.Points {
				runs = append(runs, point.Config)
			}
		default:
			runs = append(runs, c.Config)
		}
		panic(planned{})
	}
	defer func() {
		if r := recover(); r != (planned{}) {
			t.Fatalf("%s: %v %s", line, r, &errs)
		}
	}()
	execute(a, strings.Fields(line))
	return nil
}

// TestSystemsGetTheSameLoad checks the defaults for other systems. Our engine must get them too when it is compared
// with one, or the comparison would be between two loads.
func TestSystemsGetTheSameLoad(t *testing.T) {
	t.Chdir(t.TempDir())
	for line, inflight := range map[string]int{
		"run --system etcd":                          64,
		"run --system etcd --clients 8":              64,
		"run --system etcd --inflight 2":             8,
		"load --system nats --targets 127.0.0.1:1":   64,
		"failover --system nats":                     1024,
		"search --system nats --slo p99<1s":          1024,
		"compare --a= --b=--system=etcd":             64,
		"compare --rate 50 --a= --b=--system=etcd":   1024,
		"sweep --vary system=paxbench,nats":          64,
		"compare --system etcd --a= --b=--clients=2": 64,
	} {
		for _, c := range plannedRuns(t, line) {
			if l := c.Load; l.Clients*l.Inflight != inflight || l.API != load.APICall || l.Keys != 1000 {
				t.Errorf("%s: %q gets %d x %d in flight, API %s, %d keys", line, c.System, l.Clients, l.Inflight, l.API, l.Keys)
			}
		}
	}
	for line, nodes := range map[string]int{"run --hosts a,b,c,d,e": 5, "run --hosts a --nodes 3": 3} {
		if c := plannedRuns(t, line)[0]; c.Nodes != nodes {
			t.Errorf("%s: %d nodes", line, c.Nodes)
		}
	}
}

// TestReplayTrustsNoNames checks that a record cannot make replay run a program or contact a host.
func TestReplayTrustsNoNames(t *testing.T) {
	for name := range strings.FieldsSeq("system hosts load-hosts ssh host-dir node-binary") {
		r := &result.Result{Seed: 3, Config: bench.DefaultConfig().Recorded()}
		r.Config.Extra[strings.ReplaceAll(name, "-", "_")] = "./theirs"
		if args, left, err := replayArgs(r, runSettings()); err == nil && left == nil ||
			strings.Contains(cli.Quoted(args), "theirs") {
			t.Errorf("--%s: %q, %v", name, args, err)
		}
	}
	c := bench.DefaultConfig()
	c.System, c.Hosts, c.SystemOptions = "./theirs", []string{"theirs"}, map[string]string{"a": "1,2", "b": "3"}
	r, given := &result.Result{Seed: 3, Config: c.Recorded()}, runSettings()
	if _, _, err := replayArgs(r, given); err == nil || !strings.Contains(err.Error(), "give --system again") {
		t.Errorf("got %v", err)
	}
	if err := given.Parse([]string{"--system=etcd", "--hosts=mine"}); err != nil {
		t.Fatal(err)
	}
	args, _, err := replayArgs(r, given)
	if err != nil || strings.Contains(cli.Quoted(args), "theirs") || strings.Contains(cli.Quoted(args), "--window") {
		t.Fatalf("%q, %v", args, err)
	}
	for _, want := range []string{"--system=etcd", "--hosts=mine", "--system-option=a=1,2", "--system-option=b=3"} {
		if !slices.Contains(args, want) {
			t.Errorf("%s is missing from %q", want, args)
		}
	}
}

// TestSecrets checks that a secret in an option or an address reaches no record, argument or error, and that a replay
// asks for it again.
func TestSecrets(t *testing.T) {
	const secret = "made-up"
	fs, c, err := parseSettings([]string{"--system=etcd", "--system-option=api-token=" + secret}, false)
	if err != nil || c.SystemOptions["api-token"] != secret {
		t.Fatal(err)
	}
	r := &result.Result{Seed: 3, Config: c.Recorded()}
	args, _, _ := replayArgs(r, fs)
	_, again, err := parseSettings(args, false)
	if err == nil {
		err = again.Validate()
	}
	if !strings.Contains(fmt.Sprint(err), "api-token-file=FILE") {
		t.Errorf("replay: %v", err)
	}
	shown := fmt.Sprint(r.Config, settingArgs(fs), err)
	if _, _, err = parseSettings([]string{"--system-option=password:" + secret}, false); err == nil {
		t.Error("an option without a value was accepted")
	}
	shown += fmt.Sprint(cli.ExplainFlagError(err))
	for _, addr := range []string{secret + "@h:1", "nats://ann:" + secret + "@h:1", "ann:" + secret + ",x=@h:1",
		"nats://h:1?token=" + secret} {
		c.Cluster, c.Targets = bench.Remote, []string{addr}
		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		cli.Add(flags, cli.ClusterSettings(new([]string), new(uint64), new(string)))
		for _, err := range []error{c.Validate(), cli.ExplainFlagError(flags.Set("targets", addr))} {
			if shown += fmt.Sprint(err); !strings.Contains(fmt.Sprint(err), "cannot hold a login") {
				t.Errorf("%s: %v", addr, err)
			}
		}
	}
	_, err = optionsBySystem(map[string]string{"typo:password": secret}, []string{"etcd"})
	_, refusal := intent("compare", "--a=--system-option token="+secret+" '", "--b=")
	if !strings.Contains(refusal, "token=") {
		t.Errorf("compare refused with %q", refusal)
	}
	both := &compareConfig{experimentConfig: newExperiment(&cobra.Command{}, ""), flags: [2]string{"--system-option token=" + secret}}
	side, _ := both.side(0)
	if shown += fmt.Sprint(err, refusal, side.Label); strings.Contains(shown, secret) {
		t.Error(shown)
	}
}

// TestListsAreOverridden checks that a list in --a or --vary replaces the shared one, although a repeated flag adds to it.
func TestListsAreOverridden(t *testing.T) {
	t.Chdir(t.TempDir())
	for line, want := range map[string]string{
		"run --hosts a --hosts b,c":                      "[a b c]",
		"compare --hosts a --hosts b --a= --b=--hosts=c": "[a b][c]",
		"sweep --hosts a --vary hosts=b;c,d":             "[b][c d]",
	} {
		got := ""
		for _, c := range plannedRuns(t, line) {
			got += fmt.Sprint(c.Hosts)
		}
		if got != want {
			t.Errorf("%s: the runs have the hosts %s, want %s", line, got, want)
		}
	}
}

// TestEverySettingIsReplayed sets each setting of a run in turn, records it and replays the record. A setting that is
// missing from the record, or has the wrong key in the table, would make replay measure something else without a word.
func TestEverySettingIsReplayed(t *testing.T) {
	needs := map[string]string{"arrival": "--rate=9", "read-mode": "--reads=0.5", "value-ratio": "--value-size=64",
		"backoff": "--mode=basic", "system-option": "--system=etcd"}
	runSettings().VisitAll(func(f *pflag.Flag) {
		if s := cli.Of(f); s.Local || s.UserOnly {
			return
		}
		args := append(strings.Fields(needs[f.Name]), "--"+f.Name+"="+otherValue("run", f))
		given, c, _ := parseSettings(args, false)
		if given == nil {
			t.Fatalf("%q is refused", args)
		}
		if f.Name == "groups" {
			c.Load.Groups = c.Engine.Groups // as the run does
		}
		replayed, left, err := replayArgs(&result.Result{Config: c.Recorded()}, given)
		if want := "--" + f.Name + "=" + given.Lookup(f.Name).Value.String(); err != nil || left != nil ||
			!slices.Contains(replayed, want) {
			t.Errorf("%s is replayed as %q; left out: %q; %v", want, replayed, left, err)
		}
	})
}

// TestEverySettingReachesTheNodes checks that the arguments with which a run starts its nodes have each engine setting.
func TestEverySettingReachesTheNodes(t *testing.T) {
	for _, s := range nodeconfig.Table(new(nodeconfig.Settings)) {
		_, c, _ := parseSettings([]string{"--" + s.Name + "=" + otherValue("run", runSettings().Lookup(s.Name))}, false)
		got, serve := nodeconfig.DefaultSettings(), pflag.NewFlagSet("serve", pflag.ContinueOnError)
		serve.ParseErrorsAllowlist.UnknownFlags = true
		cli.Add(serve, nodeconfig.Table(&got))
		if err := serve.Parse(nodeconfig.NodeConfig{Settings: c.Engine}.Args()); err != nil || got != c.Engine {
			t.Errorf("--%s: the node gets %+v, want %+v: %v", s.Name, got, c.Engine, err)
		}
	}
}
