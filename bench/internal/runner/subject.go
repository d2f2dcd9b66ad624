// Package runner performs the steps of a benchmark run that are the same for every system: it prepares the hosts,
// drives the load, injects faults and assembles the record. A Subject supplies the rest.
package runner

import (
	"context"
	"time"

	"github.com/paxbench/paxbench/bench/internal/fault"
	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/proxy"
	"github.com/paxbench/paxbench/bench/result"
)

// Subject is the cluster under test. The runner calls Start, Connect, then Watch and Clients.Run for each load, then
// Audit and Report. It always calls Close, even if Start failed.
type Subject interface {
	// Start starts the nodes at site.Nodes, or finds the running cluster if there are none, and waits for a leader.
	// It may update Config.Nodes and Config.Load.Groups.
	Start(ctx context.Context, site *host.Site) error
	// Failed returns a channel that receives an error if a node exits when no fault was meant to stop it.
	Failed() <-chan error
	// Nodes returns the handle through which faults are injected. It is called only for a cluster that Start started.
	Nodes() fault.Cluster
	// Durable reports whether that cluster promises to sync each write before it acknowledges it.
	Durable() bool

	// Connect prepares the store and opens the load's clients, usually with StartGenerators. The runner never closes
	// them: Audit and Close do.
	Connect(ctx context.Context) (Clients, error)
	// Watch starts to collect the nodes' counters at the start of a measurement window. The runner calls the returned
	// function after the load, with the number of operations since Watch, and gets their cost.
	Watch(ctx context.Context) (end func(ctx context.Context, ops uint64) result.Cost)

	// Audit checks that the acknowledged writes of all loads survived. loaded is the last load, with the ledgers of
	// all loads merged into it. If Audit fails, Report must still show the violations found so far.
	Audit(ctx context.Context, loaded *load.Result) error
	// Report adds the subject's settings, counters, safety verdict and notes to out. The runner has filled in the
	// load's figures, the environment and the faults. It may be called without Audit, or after Audit has failed.
	Report(out *result.Result)

	// Close stops the clients and nodes. good is false if the run's files are kept because something went wrong.
	Close(good bool) error
}

// Clients are the open connections of a load, in this process or in generator processes.
type Clients interface {
	// Run generates one load, as load.Run does. It may be called repeatedly, with a new Series each time.
	Run(ctx context.Context, l load.Config) (*load.Result, error)
}

// Config holds the settings that apply to every system. The fields are described in bench.Config.
type Config struct {
	Name       string
	Nodes      int
	Running    bool // the cluster is already running, so the run starts no nodes
	InProcess  bool // the nodes run in this process
	Load       load.Config
	Generators int
	Faults     []fault.Fault
	Network    proxy.Network // if it is shaped, Subject.Nodes must be a fault.Proxied with a mesh
	SyncTime   time.Duration
	CPULimit   float64
	Timeout    time.Duration // how long a client waits for the outcome of an operation

	Hosts, LoadHosts, SSH []string
	HostDir               string
	Filter                bool // network faults drop packets with nftables
	Binary                string

	DataDir     string
	KeepData    bool
	Syncs       bool // the nodes sync their writes, so their data must be on a disk
	AllowMemory bool
	NoProbe     bool
	QuietHosts  bool

	Stop     <-chan struct{}
	Enough   <-chan struct{}
	Log      func(format string, args ...any) // never nil
	Debug    func(format string, args ...any) // never nil
	Progress func(load.Interval)

	Probe  func(ctx context.Context, dir string) (result.Limits, error) // measures this machine's limits
	Record func(*result.Config)                                         // fills in the settings of a record

	// The runner sets these before Subject.Start.
	Dir    string // the run's own directory on this machine
	Sliced bool   // the cluster is measured in several loads
	// NoSeccomp is why the runner cannot apply SyncTime, or nil. The subject must then apply it, or fail its Check.
	NoSeccomp error

	// KeepDir keeps Dir, but not the nodes' data in it. Subject.Close sets it if Dir holds a file that the user needs.
	KeepDir bool

	skew time.Duration // the longest round trip to a generator on a load host
}

// ManyClocks reports whether the load is timed by several clocks that cannot be compared.
func (c *Config) ManyClocks() bool {
	return len(c.LoadHosts) > 0 && max(c.Generators, len(c.LoadHosts)) > 1
}

// ProxyFaults reports whether the run has network faults that proxies inject.
func (c *Config) ProxyFaults() bool { return fault.NeedNetwork(c.Faults) && !c.Filter }

// Checker is a Subject that needs programs which may be missing.
type Checker interface {
	// Check looks for the programs without starting a node. It is called before Start.
	Check(ctx context.Context, site *host.Site) error
}

// Degraded is a Subject that notices faults that the run did not inject.
type Degraded interface {
	// Degraded reports whether a node was unresponsive during the measurement.
	Degraded() bool
	// Downtimes returns the periods of that kind which began during the measurement.
	Downtimes() []Downtime
	// Elected reports whether a node won an election during the measurement.
	Elected() bool
}

// Livelocked is a Subject with settings under which a livelock is expected.
type Livelocked interface {
	// Livelocked reports whether the nodes' counters show that such a livelock ended the run or its audit.
	Livelocked() bool
}

// Located is a Subject that knows which nodes of a running cluster are on other machines.
type Located interface {
	// RemoteCPU returns their CPU time during the latest Watch.
	RemoteCPU() time.Duration
}

// CatchUp is a Subject that knows how its nodes caught up after a fault.
type CatchUp interface {
	CaughtUpFrom(*fault.Injected) string
}

// Generator is the part of a system that runs in a generator process. Package runner calls its methods one at a time.
type Generator interface {
	Clients
	// Answer handles a request from Generators.Ask.
	Answer(ctx context.Context, request []byte) ([]byte, error)
	Close() error
}

// Tallied is a Generator that counts the keys that Answer has handled.
type Tallied interface {
	Tally() *Tally
}

// ConvergeLimit is how long a replica may take to catch up.
const ConvergeLimit = 120 * time.Second

// Timed is a Subject that measures the stages of a write.
type Timed interface {
	// Breakdown returns the argument for result.Result.SetBreakdown. It covers the latest Watch.
	Breakdown() result.Breakdown
}

// LogPrefix says where in a running cluster the load's keys go, so that the user can remove them.
func (c *Config) LogPrefix(prefix string, removed bool) {
	if removed {
		c.Log("the load's keys go under %s, and are removed afterwards", prefix)
	} else {
		c.Log("the load's keys go under %s, and stay in the cluster", prefix)
	}
}
