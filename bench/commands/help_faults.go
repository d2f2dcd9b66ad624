package commands

import (
	"regexp"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/fault"
	"github.com/spf13/cobra"
)

// FaultHelp returns the "faults" help topic, which cobra represents as a command without a Run function.
func FaultHelp() *cobra.Command {
	var b strings.Builder
	b.WriteString(`A fault is written as kind[:target][:name=value,...]@at+duration. Repeat --fault to build a timeline:

  --fault kill:leader@5s+3s --fault slow-link:all:latency=5ms,jitter=2ms@12s+5s --fault disk-full:node2@20s+3s

The fault is injected at time 'at', counted from the end of the warm-up, and is repaired after 'duration'. A target such
as 'leader' is resolved at the moment of injection, and --seed determines any random choice. A fault without a
time takes the middle third of --duration, and several are spread evenly. 'none' stands for no fault, as in a sweep.

For both the injection and the repair, the report shows how long no write was acknowledged, or no read, in the group
that fared worst, and when throughput was back at 95%. It shows the rate and the percentiles before, during and after
each fault, and how many operations failed or have an unknown outcome. At the end, all replicas are checked for lost
writes.

`)
	_ = fault.WriteFaultHelp(&b) // writing to a strings.Builder cannot fail
	return &cobra.Command{Use: "faults", Short: "The kinds, targets and parameters of --fault", Long: b.String()}
}

// completeFault completes the kind of a fault, and after a colon its target. It takes the names from the fault help,
// which is generated from the parser's tables.
func completeFault(typed string) (values []string) {
	var help strings.Builder
	_ = fault.WriteFaultHelp(&help) // writing to a strings.Builder cannot fail
	kinds := regexp.MustCompile(`(?m)^  ([a-z-]+)(:[a-z]+[:@\[])?\S*at\[?\+duration`).FindAllStringSubmatch(help.String(), -1)
	targets := regexp.MustCompile(`(?m)^  ([a-z]+)$`).FindAllStringSubmatch(help.String(), -1)
	for _, m := range kinds {
		kind, takesTarget := m[1], m[2] != ""
		if !strings.Contains(typed, ":") {
			values = append(values, kind)
		} else if takesTarget {
			for _, target := range targets {
				values = append(values, kind+":"+target[1])
			}
		}
	}
	return values
}
