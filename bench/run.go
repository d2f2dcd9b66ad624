package bench

import (
	"cmp"
	"context"
	"io"
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench/internal/fault"
	"github.com/paxbench/paxbench/bench/internal/foreign"
	"github.com/paxbench/paxbench/bench/internal/own"
	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
)

// Run performs one benchmark run. It returns an error if there is no result; a safety violation is reported in the
// result, not as an error. If ctx is canceled, Run kills all its processes immediately.
func Run(ctx context.Context, c Config) (*result.Result, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	c.Load.Bursts = append(slices.Clone(c.Load.Bursts), fault.Bursts(c.Faults)...)
	c.Load.Seed = cmp.Or(c.Load.Seed, result.RandomSeed())
	config, subject := c.subject()
	program := c.program() // read first, because a rebuild may replace the file during the run
	r, err := runner.Run(ctx, config, subject)
	if r != nil {
		r.Program = program
	}
	return r, err
}

// Check is like Validate, but also checks that the hosts, privileges and programs for the run are there. It starts no
// node.
func (c Config) Check(ctx context.Context) error {
	if err := c.Validate(); err != nil {
		return err
	}
	config, subject := c.subject()
	return runner.Check(ctx, config, subject)
}

// subject fills in the defaults of a validated Config, and divides it between the runner and the system under test.
func (c Config) subject() (*runner.Config, runner.Subject) {
	c.fillDefaults()
	rc := &runner.Config{
		Name: c.Name, Nodes: c.Nodes, Running: c.Cluster == Remote, InProcess: c.Cluster == InProc, Load: c.Load,
		Generators: c.Generators, Faults: c.Faults, Hosts: c.Hosts, LoadHosts: c.LoadHosts, SSH: c.SSH,
		HostDir: c.HostDir, Filter: c.filters(), Binary: c.Binary, DataDir: c.DataDir, KeepData: c.KeepData,
		Syncs: c.foreign() || c.Engine.Fsync != "never", AllowMemory: c.AllowMemory, NoProbe: c.NoProbe,
		QuietHosts: c.QuietHosts, Network: c.Network, SyncTime: c.SyncTime, CPULimit: c.CPULimit, Timeout: c.timeout(),
		Stop: c.Stop, Enough: c.Enough, Log: c.log, Debug: c.debug, Progress: c.Progress, Probe: c.probe,
	}
	oc := &own.Config{
		Config: rc, Engine: c.Engine, Procs: c.Procs, Fill: c.Fill, Targets: c.Targets, ClusterID: c.ClusterID,
		TLS: c.TLS, Encrypt: c.Encrypt, History: c.History, NodeBinary: c.NodeBinary, ProfileDir: c.ProfileDir,
		Unwritten: c.unwritten, Hooks: c.hooks, ServeBinary: c.ServeBinary, FillBytes: c.fillBytesMax(),
		Workload: c.workloadProgram(), Leader: c.leader(), CleanUp: c.cleansUp(),
	}
	rc.Record = func(r *result.Config) {
		c.Nodes, c.Load, c.Engine = rc.Nodes, rc.Load, oc.Engine // a running cluster reveals these
		c.recorded(r)
	}
	if c.foreign() {
		return rc, foreign.New(rc, foreign.Config{
			System: c.System, Options: c.SystemOptions, Targets: c.Targets, History: c.History, Unwritten: c.unwritten,
			CleanUp: c.CleanUp,
			// Filling another system takes long, so FillAuto does it only for a load that reads.
			Fill: c.Fill == FillAlways || c.Fill != FillNever && c.Load.Reads > 0 &&
				float64(c.Load.Keys)*(load.KeySize+c.Load.Values.Sizes.Mean()) <= c.fillBytesMax(),
		})
	}
	return rc, own.New(oc)
}

// probe measures the limits that a record shows.
func (c *Config) probe(ctx context.Context, dir string) (result.Limits, error) {
	l, err := Probe(ctx, ProbeConfig{Dir: dir, Binary: c.Binary, Log: c.Debug})
	return result.Limits{FsyncP50: l.Fsync.P50, FsyncP99: l.Fsync.P99, LoopbackRTTP50: l.LoopbackRTT.P50,
		PipeOpsPerSec: l.Pipe.OpsPerSecond}, err
}

// EndLimit is the longest that Run takes to return after Config.Stop is closed. Process supervisors often send SIGKILL
// 30 seconds after SIGTERM.
const EndLimit = 30 * time.Second

// ErrInterrupted is returned if a run is stopped before it has anything to report.
var ErrInterrupted = runner.ErrInterrupted

// UntilStopped returns a child of ctx that is canceled with the cause ErrInterrupted when stop is closed.
func UntilStopped(ctx context.Context, stop <-chan struct{}) (context.Context, context.CancelFunc) {
	return runner.UntilStopped(ctx, stop)
}

// AfterStop is like UntilStopped, but waits for limit after stop is closed before it cancels the context.
func AfterStop(ctx context.Context, stop <-chan struct{}, limit time.Duration) (context.Context, context.CancelFunc) {
	return runner.AfterStop(ctx, stop, limit)
}

// MemoryDiskError reports that a run with fsync enabled has its data directory on an in-memory file system.
type MemoryDiskError = runner.MemoryDiskError

// Leftover is a directory that a killed run left behind. It stays locked until Release, Remove or Keep is called.
type Leftover = runner.Leftover

// Leftovers returns the directories that killed runs left in dataDir. It skips directories that are in use, were kept
// on purpose, or contain files that the user added.
func Leftovers(dataDir string) []*Leftover { return runner.Leftovers(dataDir) }

// Judged is a history with the results of both checks: the check by slot and the per-key linearizability check.
type Judged = own.Judged

// JudgeHistory reads a history and checks it twice: in slot order, and then with Porcupine for at most limit. If the
// file is corrupt, the error is a *history.DamageError that gives the position.
func JudgeHistory(src io.Reader, limit time.Duration) (*Judged, error) {
	return own.JudgeHistory(src, limit)
}

// GenerateCommand is the subcommand that runs Generate.
const GenerateCommand = own.GenerateCommand

// Generate is the main function of a generator process, which takes its orders from in.
func Generate(ctx context.Context, in io.Reader, out io.Writer) error {
	return own.Generate(ctx, in, out)
}
