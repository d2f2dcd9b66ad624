// Package cluster describes the cluster of a benchmark: the engine's [Settings] and the faults ([Fault], [ParseFault])
// that bench.Config takes.
package cluster

import (
	"github.com/paxbench/paxbench/bench/internal/fault"
	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
)

// SelfBinary is the path of the running program.
const SelfBinary = host.SelfBinary

// Settings are the engine settings that all nodes of a cluster share. Each field is a flag of 'paxbench run'. A zero
// number means the engine's default.
type Settings = nodeconfig.Settings

// Fault is one entry in a fault timeline, such as partition:leader@10s+5s.
type Fault = fault.Fault

// ParseFault parses kind[:target][:name=value,...]@at[+duration]. 'paxbench help faults' lists the kinds, the targets
// and the parameters.
func ParseFault(spec string) (Fault, error) { return fault.ParseFault(spec) }
