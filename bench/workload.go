package bench

import (
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/load"
)

// workloadProgram returns Workload if it is the path of a program, and otherwise "".
func (c *Config) workloadProgram() string {
	if strings.Contains(c.Workload, "/") {
		return c.Workload
	}
	return ""
}

// ownOperations reports whether a user's program supplies the operations.
func (c *Config) ownOperations() bool { return c.workloadProgram() != "" || c.NodeBinary != "" }

// useWorkload sets the fields that follow from Workload.
func (c *Config) useWorkload() {
	if c.workloadProgram() != "" {
		c.Load.SM = load.Null
		c.Load.Reads = 0
	} else if slices.Contains(load.YCSBNames, c.Workload) {
		c.Load.UseYCSB(c.Workload)
		c.Fill = FillAlways
	}
}

func (c *Config) validateWorkload(bad func(wrong bool, format string, args ...any)) {
	ycsb, program := slices.Contains(load.YCSBNames, c.Workload), c.workloadProgram() != ""
	bad(c.Load.Workload != nil, "Load.Workload is for load.Run; put the workload into a program, and set Config.Workload")
	bad(c.Workload != "" && !ycsb && !program, "--workload %s: choose from ycsb-a to ycsb-f, or give the path of a "+
		"program, as in ./%[1]s", c.Workload)
	bad(c.Workload != "" && c.NodeBinary != "", "--workload and --node-binary both choose the operations; give one")
	bad(program && c.foreign(), "--workload %s sends commands of paxbench's engine; with --system, use ycsb-a to ycsb-f",
		c.Workload)
	bad(program && c.Load.ReadMode == load.ReadLog, "--read-mode log: a workload's reads are queries; use quorum, lease or stale")
	bad(ycsb && c.Fill == FillNever, "--fill never: --workload %s reads the keys that fill the store", c.Workload)
}
