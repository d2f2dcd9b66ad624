package commands

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func newReplay(a *app) *cobra.Command {
	c, printOnly := &runConfig{}, false
	cmd := &cobra.Command{
		Use:   "replay RECORD",
		Short: "Repeat a recorded run, with the same workload and faults",
		Long: `replay repeats a run recorded by 'paxbench run --output RECORD' with the same settings and seed, and
compares the two runs.

The following are identical: the settings, each client's commands and their order, the schedule of an open loop, the
times of the faults, and any randomly chosen fault targets. Everything that depends on timing differs: which node
leads, how commands are grouped into blocks, how many commands a closed loop sends, and all measured figures.

replay never runs a program or contacts a host because a record names it. If the run used --system, --hosts or
--load-hosts, give them again.

The exit codes are the same as for run.`,
		Example: `  paxbench run --rate 5000 --fault kill:leader@5s+2s -o run.json
  paxbench replay run.json`,
		Args: cli.OneArg("one file that 'paxbench run --output FILE' has written"),
		RunE: func(_ *cobra.Command, args []string) error { return a.replay(args[0], c, printOnly) },
	}
	cli.Common(cmd, "output format print-command data-dir")
	c.DataDir = bench.DefaultDataDir
	fs := cmd.Flags()
	cli.Add(fs, setting.Table{{Name: "print-command", Value: &printOnly, Section: "Replay",
		Usage: "print the equivalent run command, and exit"}},
		runTable(&c.Config).Only("workload system hosts load-hosts ssh host-dir data-dir keep-data allow-tmpfs no-probe"),
		historyTable(&c.Config), disturbedTable(&c.output),
		outputTable(&c.output, "the full record of the new run", formats))
	for name := range strings.FieldsSeq("output format data-dir keep-data allow-tmpfs no-probe history " +
		"allow-disturbed") {
		cli.Lookup(fs, name).Ignored = setting.If("print-command", "true", "--print-command runs nothing")
	}
	return cmd
}

func (a *app) replay(file string, c *runConfig, printOnly bool) error {
	if err := a.checkOutputs(&c.output, &c.Config); err != nil {
		return err
	}
	rec, err := readAny(file)
	if err != nil {
		return err
	}
	if rec.run == nil || rec.experiment != nil {
		return cli.Usagef("%s is the report of many runs; replay needs the record of one, as 'paxbench run --output "+
			"FILE' writes it", file)
	}
	args, left, err := replayArgs(rec.run, a.Cmd.Flags())
	if err != nil {
		return cli.Usagef("%s: %v", file, err)
	}
	if rec.run.SeedRounded() {
		a.Warnf("warning: a tool such as jq seems to have rounded the seed %d in %s, so the load will differ from the "+
			"recorded one; replay the original file", rec.run.Seed, file)
	}
	if printOnly {
		a.Begin()
		_, err := fmt.Fprintln(a.Stdout(), "paxbench run "+cli.Quoted(args))
		return err
	}
	_, recorded, err := parseSettings(args, false)
	if err != nil {
		return cli.Usagef("%s: this build rejects the recorded settings: %v", file, err)
	}
	own := c.Config
	c.Config = *recorded
	c.Name, c.DataDir, c.KeepData, c.AllowMemory, c.NoProbe, c.History = "replay", own.DataDir, own.KeepData,
		own.AllowMemory, own.NoProbe, own.History
	again, stopped, err := a.runOnce(c)
	if err != nil {
		return err
	}
	return a.conclude(compare.Replayed(rec.run, again, left), &c.output, stopped)
}

// replayArgs returns the flags of the run command that repeat a recorded run. left lists the recorded settings for
// which this build has no flag. given holds the flags of the replay command.
func replayArgs(r *result.Result, given *pflag.FlagSet) (args, left []string, err error) {
	if r.Config.Cluster == bench.Remote {
		return nil, nil, fmt.Errorf("the recorded run used an existing cluster; start a similar one and use: paxbench "+
			"load --targets ... --cluster-id ... --seed %d", r.Seed)
	}
	if program := r.Config.Extra["program"]; program != "" {
		return nil, nil, fmt.Errorf("the recorded run used the program %q, which replay does not start; use: paxbench "+
			"run --node-binary ... --seed %d, or --serve-binary for a build of paxbench", program, r.Seed)
	}
	flags, _, _ := parseSettings([]string{"--seed=" + strconv.FormatUint(r.Seed, 10)}, false)
	byKey := map[string]*cli.Value{}
	flags.VisitAll(func(f *pflag.Flag) {
		v := cli.Of(f)
		byKey[strings.TrimPrefix(v.Record, "extra.")] = v
		if v.UserOnly && given.Changed(f.Name) {
			err = errors.Join(err, flags.Set(f.Name, given.Lookup(f.Name).Value.String()))
		}
	})
	delete(byKey, "")
	for _, f := range result.Fields(&r.Config) {
		key := strings.TrimPrefix(f.Name, "extra.")
		switch v := byKey[key]; {
		case v == nil:
			left = append(left, key+"="+f.String())
		case v.UserOnly:
			if f.String() != "" && f.String() != v.String() && !given.Changed(v.Name) {
				err = errors.Join(err, fmt.Errorf("the recorded run used --%s %s; replay takes no program or host "+
					"from a record, so give --%[1]s again", v.Name, cli.Quoted(f.Values)))
			}
		case v.OwnOnly && isForeign(r.Config.System): // the record holds zeros for these
		default:
			for _, text := range f.Values {
				for _, value := range v.Split(text) {
					if value != "" {
						err = errors.Join(err, flags.Set(v.Name, value))
					}
				}
			}
		}
	}
	return settingArgs(flags), left, err
}
