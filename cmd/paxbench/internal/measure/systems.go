package measure

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/input"
	"github.com/paxbench/paxbench/bench/output"
	"github.com/paxbench/paxbench/bench/report"
	"github.com/paxbench/paxbench/cmd/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/bench/systems"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

var systemsParts = []string{"latency", "outage"}

// systemsShared lists the flags of run that systems accepts too. It chooses the rest of the load itself.
const systemsShared = "nodes hosts load-hosts ssh host-dir keys value-size seed fsync data-dir keep-data allow-tmpfs"

// localFlags lists the flags that a record of systems leaves out, because they only matter on the user's machine.
var localFlags = strings.Fields("ssh host-dir data-dir keep-data output plots format quiet verbose no-color config")

func newSystems(a *app) *cobra.Command {
	p := &systems.Plan{}
	cmd := &cobra.Command{
		Use:   "systems",
		Short: "Compare this engine with etcd, NATS and ZooKeeper: latency, throughput and outages",
		Long: `systems measures several consensus systems under the same load and the same faults, in interleaved rounds.
It first checks that every system is installed, and that it has the privileges for the faults.

  latency  throughput, p50 and p99 of a closed loop, at each number of outstanding calls
  outage   the time without an acknowledged write after the leader is killed, paused or partitioned, or its disk
           stalls, and the time to recover from a power loss on all nodes

Every run ends with an audit of its writes. The report gives medians with intervals, each system's settings, and every
run that failed, is invalid or violated safety. Ctrl-C reports what has been measured.

The defaults take about half an hour, mostly waiting for outages. --parallel shortens that, but the clusters then
compete for the machine.

Exit codes: 0 ok, 1 a run failed, 5 safety violated, 6 a run is invalid for another reason than a busy machine.`,
		Example: `  paxbench systems -o systems.json --plots plots
  paxbench systems --systems paxbench,etcd --parts latency --outstanding 1,64
  paxbench systems --hosts a,b,c --faults kill,partition --rounds 6
  paxbench systems --faults power-loss --parts outage --fsync never`,
	}
	c := newExperiment(cmd, "systems")
	c.many, c.Load.Keys = true, 1000
	fs := c.fs
	var parts []string
	listFlag(fs, &p.Systems, "systems", "names", knownSystems, func(name string) (string, error) {
		system, err := parseSystem(name)
		return cmp.Or(system, systems.Own), err
	}, "systems to compare; each is a name or the path of an adapter program")
	optionsFlag(fs, &c.Config, "setting of one system, as SYSTEM:name=value (repeatable)")
	listFlag(fs, &parts, "parts", "names", systemsParts, oneOf(systemsParts), "what to measure")
	fs.IntVar(&p.Rounds, "rounds", 5, "number of rounds; 6 give 95% intervals")
	listFlag(fs, &p.Outstanding, "outstanding", "numbers", []string{"1", "8", "64", "256", "1024"}, parseOutstanding,
		"numbers of calls in flight at which to measure the latency")
	fs.DurationVar(&p.Slice, "slice", time.Second, "how long to measure at each number of calls in flight")
	fs.DurationVar(&p.Warmup, "warmup", foreignWarmup, "how long to load each cluster before measuring its latency")
	listFlag(fs, &p.Faults, "faults", "names", systems.Faults, oneOf(systems.Faults), "faults whose outage to measure")
	fs.Float64Var(&p.Rate, "rate", 200, "operations per second while outages are measured (open loop)")
	fs.DurationVar(&p.Down, "down", 20*time.Second, "how long a system has to recover before the fault is repaired")
	fs.IntVar(&p.Parallel, "parallel", 1, "number of outages to measure at once, each on its own cluster")
	fs.StringVar(&c.output.plots, "plots", "", "write an SVG picture of each part to this directory")
	run := pflag.NewFlagSet("", pflag.ContinueOnError)
	settingFlags(run, &c.Config)
	for name := range strings.FieldsSeq(systemsShared) {
		fs.AddFlag(run.Lookup(name))
	}
	fs.Lookup("keys").Usage = "number of distinct keys"
	fs.Lookup("fsync").Usage = "when paxbench's own engine syncs its log: always, interval=10ms or never"
	pageFlags(fs, &c.output, "write the record to this file, as JSON")
	fs.Lookup("format").Value = &cli.Choice{Value: &c.output.format, Choices: append(slices.Clone(pageFormats), "html")}
	a.ConfigFlags(cmd, func() (err error) {
		deriveSettings(fs, &c.Config)
		c.seed()
		if !slices.Contains(parts, "latency") {
			p.Outstanding = nil
		}
		if !slices.Contains(parts, "outage") {
			p.Faults = nil
		}
		switch p.Options, err = optionsBySystem(c.SystemOptions, p.Systems); {
		case err != nil:
			return err
		case p.Rate == 0:
			return cli.Usagef("systems: --rate must be above 0, because a closed loop stops sending during an outage")
		case len(c.LoadHosts) > 1 && len(p.Outstanding) > 0:
			return cli.Usagef("--load-hosts: the latency part has a single client; give one host, or --parts outage")
		case len(p.Faults) > 0 && c.Nodes < 3:
			return cli.Usagef("--nodes %d: a failover needs at least 3 nodes; give more, or --parts latency", c.Nodes)
		}
		p.Flags = cli.Quoted(changedArgs(fs, func(name string) bool { return !slices.Contains(localFlags, name) }))
		if plots := c.output.plots; plots != "" {
			if err := output.CheckDir(plots); err != nil {
				return cli.Usagef("--plots %s: %v", plots, err)
			}
		}
		return a.runPlan(c, p)
	})
	return cmd
}

// listFlag adds a flag whose value is a comma-separated list without duplicates.
func listFlag[T comparable](fs *pflag.FlagSet, to *[]T, name, kind string, defaults []string,
	parse func(string) (T, error), usage string) {
	v := &cli.Parsed[[]T]{Kind: kind, Value: to, Parse: func(text string) (all []T, err error) {
		for word := range strings.SplitSeq(text, ",") {
			one, err := parse(strings.TrimSpace(word))
			switch {
			case err != nil:
				return nil, err
			case slices.Contains(all, one):
				return nil, fmt.Errorf("%v is listed twice", one)
			case len(all) == systems.ListMax:
				return nil, fmt.Errorf("the list can have at most %d entries", systems.ListMax)
			}
			all = append(all, one)
		}
		return all, nil
	}}
	_ = v.Set(strings.Join(defaults, ",")) // cannot fail: the defaults are our own
	fs.Var(v, name, usage)
}

func oneOf(choices []string) func(string) (string, error) {
	return func(text string) (chosen string, err error) {
		err = (&cli.Choice{Value: &chosen, Choices: choices}).Set(text)
		return chosen, err
	}
}

func parseOutstanding(text string) (int, error) {
	n, err := strconv.Atoi(input.Decimal(text))
	if err != nil || n < 1 || n > 1<<16 {
		return 0, fmt.Errorf("%q: each number must be 1 to 65536, as in 1,64", text)
	}
	return n, nil
}

// optionsBySystem sorts options whose names have the form SYSTEM:name by their system.
func optionsBySystem(options map[string]string, chosen []string) (map[string]map[string]string, error) {
	all := map[string]map[string]string{}
	for name, value := range options {
		colon := strings.LastIndexByte(name, ':') // the path of an adapter may contain one too
		system, option := name[:max(colon, 0)], name[colon+1:]
		if option == "" || !slices.Contains(chosen, system) {
			return nil, cli.Usagef("--system-option %s=%s: write it as SYSTEM:name=value, with one of %s", name, value,
				strings.Join(chosen, ", "))
		}
		if all[system] == nil {
			all[system] = map[string]string{}
		}
		all[system][option] = value
	}
	return all, nil
}

func writePlots(dir string, r experiment.Record) error {
	err := os.MkdirAll(dir, 0o755)
	for name, svg := range report.SystemsPlots(r) {
		err = errors.Join(err, output.Write(filepath.Join(dir, name), []byte(svg)))
	}
	return err
}
