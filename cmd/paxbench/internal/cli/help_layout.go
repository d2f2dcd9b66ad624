package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// A helpLayout arranges the help of a command that has many flags or subcommands. A command without a layout lists all
// of them under one heading.
type helpLayout struct {
	common   []string    // the flags that -h shows
	commands []string    // the subcommands that -h describes; it only names the others
	groups   []flagGroup // the sections of --help, in order
}

// A flagGroup is a section of the help. It lists its most commonly used flags first. Commands share groups, so a group
// may name flags that a command does not have. A flag that is named by two groups appears in the first.
type flagGroup struct {
	title string
	flags []string
}

func section(title, flags string) flagGroup { return flagGroup{title, strings.Fields(flags)} }

var (
	loadSection = section("Load", `rate duration clients inflight value-size reads keys dist read-mode warmup settle ops
		fill arrival value-ratio seed generators api one-node conflict`)
	clusterSection  = section("Cluster", "nodes mode fsync groups sm store node-binary encrypt cluster procs")
	systemSection   = section("Other systems and hosts", "system system-option hosts load-hosts ssh host-dir")
	faultsSection   = section("Faults and checks", "fault isolate slo allow-disturbed history history-keys")
	outputSection   = section("Output", "output format quiet verbose no-color profile")
	machineSection  = section("This machine", "data-dir keep-data allow-tmpfs no-probe")
	protocolSection = section("Protocol options", "quorum lease auxiliary learn backoff")
	tuningSection   = section("Engine tuning",
		"window batch-bytes batch-delay compress snapshot-bytes retain-bytes segment-bytes")
	generalSection = section("General", "config print-config help")
)

// runLayout returns the layout of a command that makes runs. The command's own groups come before the shared ones.
func runLayout(common string, own ...flagGroup) helpLayout {
	return helpLayout{common: strings.Fields(common), groups: append(own,
		loadSection, clusterSection, systemSection, faultsSection, outputSection, machineSection, protocolSection,
		tuningSection, generalSection)}
}

// kvLayout returns the layout of a subcommand of kv that has the given flags of its own.
func kvLayout(own string) helpLayout {
	const shared = "targets cluster-id tls timeout format"
	return helpLayout{common: strings.Fields(own + " " + shared),
		groups: []flagGroup{section("Request", own), section("Cluster and output", shared), generalSection}}
}

// helpLayouts maps the path of a command to its layout.
var helpLayouts = map[string]helpLayout{
	"paxbench": {commands: strings.Fields("run load compare sweep report serve status members")},

	"paxbench run": runLayout(
		"system hosts nodes rate duration clients reads fsync fault slo repeat output format config",
		section("Rounds", "repeat retry-for")),
	"paxbench load": runLayout("targets cluster-id tls rate duration clients value-size reads slo output format",
		section("Cluster", "targets cluster-id tls sm groups")),
	"paxbench replay": runLayout("output format print-command data-dir", section("Replay", "print-command")),
	"paxbench compare": runLayout("a b binary-a binary-b rounds threshold gate nodes rate output format",
		section("Sides", "a b binary-a binary-b name-a name-b"),
		section("Verdict", "threshold gate detect force"),
		section("Measurement", "rounds rounds-max limit slices slice lockstep")),
	"paxbench sweep": runLayout("vary repeats again nodes rate duration output format config",
		section("Sweep", "vary repeats retry-for again")),
	"paxbench search": runLayout("slo from to precision repeats nodes value-size output format",
		section("Search", "slo from to precision repeats")),
	"paxbench failover": runLayout("fault kills down gap nodes rate slo output format",
		section("Failover", "fault kills down gap")),
	"paxbench metastability": runLayout("peak usual overload for after patience nodes output format",
		section("Overload", "peak usual overload before for after patience")),
	"paxbench scenario": runLayout("mode rounds nodes output format", section("Scenario", "mode rounds")),
	"paxbench groups": runLayout("counts slices duration rest nodes output format",
		section("Measurement", "counts slices duration rest calm")),
	"paxbench systems": runLayout("systems hosts parts faults rounds parallel plots output format",
		section("Comparison", "systems system-option parts rounds plots"),
		section("Latency", "outstanding slice warmup"), section("Outages", "faults rate down parallel")),
	"paxbench slices": runLayout("duration"),

	"paxbench serve": {
		common: strings.Fields("node cluster-id peers data-dir start bootstrap join listen tls http config"),
		groups: []flagGroup{
			section("Node", "node cluster-id peers data-dir listen kv-http peer-addrs procs"),
			section("Starting and recovery", "start bootstrap join rejoin rebuild-store accept-torn-tail"),
			section("Security", "tls plain-too max-clients max-clients-per-addr"),
			section("Monitoring", "http log-format ready pprof"),
			section("Cluster", "mode fsync groups sm store prefer"),
			section("Key-value store", "kv-quota kv-auto-compact"),
			protocolSection, tuningSection, generalSection,
		},
	},
	"paxbench kv put":    kvLayout("absent if-version ttl idempotency-key"),
	"paxbench kv delete": kvLayout("if-version prefix idempotency-key"),
	"paxbench kv watch":  kvLayout("positions from-position limit"),
	"paxbench sim": {
		common: strings.Fields("seeds seed fresh nodes trace beyond explore"),
		groups: []flagGroup{
			section("Random schedules", "seeds seed fresh nodes trace beyond findings workers"),
			section("Exhaustive search", "explore explore-only explore-memory explore-ends"),
			generalSection,
		},
	},
}

func layoutOf(cmd *cobra.Command) helpLayout { return helpLayouts[cmd.CommandPath()] }

// VisibleFlags returns the names of the flags of cmd that are not hidden, in the order of their definition.
func VisibleFlags(cmd *cobra.Command) (names []string) {
	cmd.Flags().SortFlags = false
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	return names
}

// ungroupedTitle is the heading for the flags that are in no group.
const ungroupedTitle = "Flags"

// groupFlags sorts the visible flags of cmd into its groups, and omits the groups that stay empty.
func groupFlags(cmd *cobra.Command) (groups []flagGroup) {
	left := VisibleFlags(cmd)
	for _, g := range layoutOf(cmd).groups {
		var names []string
		for _, name := range g.flags {
			if i := slices.Index(left, name); i >= 0 {
				names, left = append(names, name), slices.Delete(left, i, i+1)
			}
		}
		if names != nil {
			groups = append(groups, flagGroup{g.title, names})
		}
	}
	if len(left) > 0 {
		groups = append(groups, flagGroup{ungroupedTitle, left})
	}
	return groups
}
