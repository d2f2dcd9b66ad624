package commands

import (
	"errors"
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/setting"
)

// runTable returns the settings of a run, which package bench declares. All commands that start runs share them. A few
// have a syntax that only a command line has, such as quotes or "~".
func runTable(c *bench.Config) setting.Table {
	parsers := map[string]setting.Parser{
		"workload":      setting.Parsed(&c.Workload, cli.ExpandHome),
		"cluster":       setting.Parsed(&c.Cluster, parseCluster),
		"system":        setting.Parsed(&c.System, parseSystem),
		"system-option": systemOptions(&c.SystemOptions),
		"hosts":         setting.Parsed(&c.Hosts, parseSSHHosts),
		"load-hosts":    setting.Parsed(&c.LoadHosts, parseSSHHosts),
		"ssh":           setting.Parsed(&c.SSH, parseCommand),
		"fault":         faultParser(&c.Faults),
	}
	all := c.Settings()
	for i, s := range all {
		if p, ok := parsers[s.Name]; ok {
			all[i].Value = p
		}
		if s.Name == "fault" {
			all[i].Complete = completeFault
		}
	}
	return all
}

// historyTable returns the setting --history, for the commands that make a single run.
func historyTable(c *bench.Config) setting.Table {
	return setting.In(setting.Checks, setting.Table{
		{Name: "history", Value: &c.History, Kind: setting.File,
			Usage: "save the operation history to this file, for 'paxbench verify'; a run that violates safety " +
				"always saves it"},
	})
}

// disturbedTable returns the setting --allow-disturbed.
func disturbedTable(o *outputConfig) setting.Table {
	return setting.In(setting.Checks, setting.Table{
		{Name: "allow-disturbed", Value: &o.allowDisturbed,
			Usage: "if a busy machine or a late generator disturbed a run, print a warning instead of exiting with " +
				"code 6; a run that is invalid for another reason still exits with 6"},
	})
}

// outputTable returns the settings of a report and its progress messages. file says what --output receives.
func outputTable(o *outputConfig, file string, formats []string) setting.Table {
	return setting.In(setting.Output, setting.Table{
		{Name: "output", Short: "o", Value: &o.file, Kind: setting.File, Usage: "write " + file +
			" to this file, as JSON"},
		{Name: "format", Value: &o.format, Default: "text", Choices: formats,
			Usage: "report format; 'paxbench report --help' explains each"},
		{Name: "quiet", Short: "q", Value: &o.quiet, Usage: "do not show progress"},
		{Name: "verbose", Short: "v", Value: &o.verbose,
			Ignored: setting.If("quiet", "true", "--quiet turns progress off"), Usage: "show detailed progress"},
		{Name: "no-color", Value: &o.noColor, Usage: "disable colours; NO_COLOR and TERM=dumb do the same"},
	})
}

// shortOutputTable is like outputTable, for a command whose report leaves something out unless --verbose is given.
func shortOutputTable(o *outputConfig, file string, formats []string) setting.Table {
	all := outputTable(o, file, formats)
	verbose := &all[slices.IndexFunc(all, func(s setting.Setting) bool { return s.Name == "verbose" })]
	verbose.Ignored = nil
	verbose.Usage = "show all tables of the report, and detailed progress unless --quiet is given"
	return all
}

// retrySetting returns the setting --retry-for.
func retrySetting(limit *time.Duration) setting.Setting {
	return setting.Setting{Name: "retry-for", Value: limit, Default: 2 * time.Minute,
		Range: setting.Between(0, 24*time.Hour, "0s keeps every disturbed run"),
		Usage: "total time for repeating runs that the machine disturbed, at most twice each; a run that is still " +
			"disturbed is kept, and the report marks the affected figures"}
}

func parseCluster(text string) (string, error) {
	if text == "sim" {
		return "", errors.New("a benchmark cannot run in the simulator (see 'paxbench sim'); use process or inproc")
	}
	return cli.OneOf(bench.Process, bench.InProc)(text)
}
