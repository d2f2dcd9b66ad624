package cluster

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/paxbench/paxbench/bench/internal/fault"
	"github.com/paxbench/paxbench/bench/internal/launch"
	"github.com/paxbench/paxbench/bench/load"
)

type (
	// Fault is one entry in a fault timeline, such as partition:leader@10s+5s.
	Fault = fault.Fault
	// FaultKind names a kind of fault.
	FaultKind = fault.FaultKind
	// Params are a fault's parameters.
	Params = fault.Params
	// Injected records a fault that was injected.
	Injected = fault.Injected
)

// The kinds of faults. WriteFaultHelp describes each of them. PowerLoss, StallDisk and Replace work only through
// bench.Run.
const (
	Kill       = fault.Kill
	Power      = fault.Power
	PowerLoss  = fault.PowerLoss
	Pause      = fault.Pause
	Restart    = fault.Restart
	Rolling    = fault.Rolling
	Partition  = fault.Partition
	Asym       = fault.Asym
	Clients    = fault.Clients
	SlowLink   = fault.SlowLink
	StallDisk  = fault.StallDisk
	Replace    = fault.Replace
	SlowFsync  = fault.SlowFsync
	StallFsync = fault.StallFsync
	FailFsync  = fault.FailFsync
	DiskFull   = fault.DiskFull
	Overload   = fault.Overload
)

// These targets name roles. They are resolved to nodes when the fault is injected.
const (
	TargetLeader    = fault.TargetLeader
	TargetFollower  = fault.TargetFollower
	TargetFollowers = fault.TargetFollowers
	TargetMinority  = fault.TargetMinority
	TargetHalf      = fault.TargetHalf
	TargetAll       = fault.TargetAll
)

// ParseFault parses kind[:target][:name=value,...]@at[+duration].
func ParseFault(spec string) (Fault, error) { return fault.ParseFault(spec) }

// CheckFaults returns an error if the faults cannot be injected into a cluster of the given size during a measurement
// of length run. A zero run means that the length is unknown.
func CheckFaults(faults []Fault, nodes int, run time.Duration) error {
	return fault.CheckFaults(faults, nodes, run)
}

// Sorted returns a copy of faults, ordered by injection time.
func Sorted(faults []Fault) []Fault { return fault.Sorted(faults) }

// NeedNetwork reports whether the faults need Config.Network.
func NeedNetwork(faults []Fault) bool { return fault.NeedNetwork(faults) }

// NeedDisk reports whether the faults need Config.Disks.
func NeedDisk(faults []Fault) bool { return fault.NeedDisk(faults) }

// Bursts returns the overload faults as load bursts.
func Bursts(faults []Fault) []load.Burst { return fault.Bursts(faults) }

// WriteFaultHelp describes every fault kind, target and parameter. If a width is given, it wraps at that column.
func WriteFaultHelp(w io.Writer, width ...int) error { return fault.WriteFaultHelp(w, width...) }

// Injector injects a schedule of faults, one at a time.
type Injector struct {
	Cluster *Cluster
	Faults  []Fault
	Seed    uint64 // seeds random choices, such as which follower to target
	// Log, if set, receives progress messages.
	Log func(format string, args ...any)

	inner fault.Injector
}

// Run injects the faults at their times relative to start, and returns when the last one has been healed. When stop is
// closed, Run heals the active fault immediately and skips the remaining ones.
func (i *Injector) Run(ctx context.Context, start time.Time, stop <-chan struct{}) error {
	if fault.NeedVolumes(i.Faults) {
		return errors.New("cluster: power-loss and stall-disk need volumes; use bench.Run")
	}
	in := &i.inner
	in.Cluster, in.Nodes = launch.Faults(i.Cluster), len(i.Cluster.Members())
	in.Faults, in.Seed, in.Log = i.Faults, i.Seed, i.Log
	return in.Run(ctx, start, stop)
}

// Done waits until the healed nodes have caught up or ctx ends, and returns the faults that were injected.
func (i *Injector) Done(ctx context.Context) []Injected { return i.inner.Done(ctx) }
