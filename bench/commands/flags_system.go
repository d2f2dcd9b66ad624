package commands

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/spf13/pflag"
)

// This file parses and applies the settings that choose the system under test and the hosts that it runs on.

// isForeign reports whether a value of --system names a system other than our engine.
func isForeign(system string) bool { return system != "" && system != bench.Own }

// systemName matches the name of a system. The adapter for an unknown name is looked up when the run starts.
var systemName = regexp.MustCompile(`^[a-z][a-z0-9-]*$`)

// parseSystem converts a value of --system to Config.System.
func parseSystem(text string) (string, error) {
	switch {
	case text == bench.Own:
		return "", nil
	case strings.Contains(text, "/"):
		return cli.ExpandHome(text)
	case systemName.MatchString(text):
		return text, nil
	}
	return "", fmt.Errorf("choose from %s, or give the path of an adapter program, as in ./adapter%s",
		strings.Join(bench.KnownSystems, ", "), cli.DidYouMean(text, bench.KnownSystems))
}

// systemOptions returns the parser of --system-option. A later value replaces an earlier one with the same name.
func systemOptions(to *map[string]string) setting.Parser {
	return setting.Parser{To: to, Repeated: true,
		Continues: func(_, after string) bool { return !strings.Contains(after, "=") },
		Set: func(text string) error {
			name, value, ok := strings.Cut(text, "=")
			if !ok || name == "" {
				return errors.New("write it as name=value")
			}
			if *to == nil {
				*to = map[string]string{}
			}
			(*to)[name] = value
			return nil
		}}
}

// hostsMax limits the length of a list of hosts.
const hostsMax = 64

// parseSSHHosts parses a comma-separated list of hosts. An empty text means none.
func parseSSHHosts(text string) (hosts []string, err error) {
	if text == "" {
		return nil, nil
	}
	for name := range strings.SplitSeq(text, ",") {
		switch name = strings.TrimSpace(name); {
		case name == "" || name[0] == '-' || strings.ContainsFunc(name, func(r rune) bool {
			return unicode.IsSpace(r) || !unicode.IsPrint(r)
		}):
			return nil, fmt.Errorf("%q is not a host; write each as you would for ssh, and give ssh's options with "+
				"--ssh",
				name)
		case slices.Contains(hosts, name):
			return nil, fmt.Errorf("%s is listed twice; to run several nodes on a host, raise --nodes", name)
		case len(hosts) == hostsMax:
			return nil, fmt.Errorf("there can be at most %d hosts", hostsMax)
		}
		hosts = append(hosts, name)
	}
	return hosts, nil
}

// parseCommand splits a command line into its words, and expands a leading "~" in each.
func parseCommand(text string) ([]string, error) {
	args, err := cli.Words(text)
	for i := 0; i < len(args) && err == nil; i++ {
		args[i], err = cli.ExpandHome(args[i])
	}
	return args, err
}

// commonLoad returns the flags of a load that every system can serve. Our engine's default load would swamp the others,
// and filling its 100,000 keys would take them a minute. An open loop needs room for the operations that wait.
func commonLoad(c *bench.Config) map[string]string {
	inflight := map[bool]int{false: 64, true: 1024}[c.Load.Rate > 0]
	if c.Load.Rate == 0 && c.Network.Bandwidth > 0 {
		inflight = 8192 // where LinkInflight ends, so that smaller values do not suddenly get a lighter load
	}
	return map[string]string{"api": "call", "keys": "1000",
		"inflight": strconv.Itoa(cmp.Or(c.LinkInflight(), max(inflight/max(c.Load.Clients, 1), 1)))}
}

// foreignWarmup replaces the short warm-up of experiments for other systems, because a JVM starts slowly.
const foreignWarmup = 3 * time.Second

// setDefaults changes the values of the flags that the user has not set. They still do not count as set.
func setDefaults(fs *pflag.FlagSet, values map[string]string) {
	for name, value := range values {
		if f := fs.Lookup(name); f != nil && !f.Changed {
			_ = f.Value.Set(value) // cannot fail: the values are our own
		}
	}
}

// useCommonLoad sets the flags of commonLoad that the user has not set. Commands that compare our engine with another
// system call it for every run, because the runs must have the same load.
func useCommonLoad(fs *pflag.FlagSet, c *bench.Config) {
	values := commonLoad(c)
	values["fill"] = bench.FillAlways // auto means something else for other systems
	for name, value := range values {
		if !fs.Changed(name) {
			_ = fs.Set(name, value) // cannot fail: the values are our own
		}
	}
}

// Begin also warns about each setting of our engine that was given for a run of another system. It does so even if
// other runs of the command use the setting, because the runs would then differ in a way that the user may not expect.
func (a *app) Begin() {
	sets := a.RunFlags
	if len(sets) == 0 && a.Cmd != nil { // a helper process has no Cmd
		sets = []*pflag.FlagSet{a.Cmd.Flags()}
	}
	for _, fs := range sets {
		system := cli.Flags{FlagSet: fs}.Text("system")
		fs.VisitAll(func(f *pflag.Flag) {
			switch {
			case !isForeign(system):
			case f.Name == "api" && f.Value.String() == "block":
				a.Ignore("api", system+" has only single calls")
			case f.Changed && cli.Of(f).OwnOnly:
				a.Ignore(f.Name, "it tunes paxbench's own engine, not "+system+"; use --system-option for that")
			}
		})
	}
	a.App.Begin()
}

// hostSettings lists the settings that choose another system or other machines.
var hostSettings = strings.Fields("system system-option hosts load-hosts ssh host-dir")

// needsEngine returns an error if the flags ask for a system or hosts that the command cannot measure.
func needsEngine(command string, c *bench.Config) error {
	switch {
	case isForeign(c.System):
		return cli.Usagef("%s: --system %s cannot be used, because this command reads counters that only paxbench's "+
			"own engine has; run, compare, sweep, search and failover work with every system", command, c.System)
	case len(c.Hosts)+len(c.LoadHosts) > 0:
		return cli.Usagef("%s: --hosts and --load-hosts cannot be used, because this command runs on one machine; "+
			"run, compare, sweep, search and failover work with hosts", command)
	}
	return nil
}
