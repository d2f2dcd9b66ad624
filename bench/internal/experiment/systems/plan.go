// Package systems implements 'paxbench systems', which compares several consensus systems under the same load and the
// same faults.
package systems

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/setting"
)

// Own is the name of this project's engine.
const Own = bench.Own

// These two faults need special care.
const (
	stallDisk = "stall-disk"
	powerLoss = "power-loss"
)

// equalPause stands for a paused leader while all systems have Plan.ElectionTimeout.
const equalPause = "pause-equal-timeouts"

// Callers is the load of the headline figures, of the variants and of the long runs.
const Callers = 64

// A variant changes one thing about the load of Callers callers.
const (
	Reads  = "reads"  // readShare of the operations are reads
	Packed = "packed" // all callers share one client, which may pack their calls into one request
	Memory = "memory" // this engine keeps its state in memory
)

// Large marks a load with values of Plan.LargeValues bytes. Unlike a variant, it exists for every number of callers.
const Large = "large"

// Open marks the open loop, in which Plan.OpenRate writes per second arrive at random through Callers clients. Callers
// that wait for their replies fall into step with a system's batches, which hides how long a write waits for a batch.
const Open = "open"

// Variants lists the variants.
var Variants = []string{Reads, Packed, Memory}

const readShare = 0.9

// jvm is the system that needs Plan.JVMWarmup.
const jvm = "zookeeper"

// settableTimeout lists the systems whose election timeout can be set. NATS has a fixed one.
var settableTimeout = []string{Own, "etcd", jvm}

// Faults lists the faults that a comparison can inject. A power loss hits all nodes, and the others hit the leader.
var Faults = []string{"kill", "pause", "partition", stallDisk, powerLoss}

// Plan is the experiment.Plan of a comparison. It is stored in the record.
type Plan struct {
	Systems []string                     `json:"systems"`           // names or paths, as for --system
	Options map[string]map[string]string `json:"options,omitempty"` // by system
	Rounds  int                          `json:"rounds"`
	Store   string                       `json:"store,omitempty"` // this engine's; empty in old records, which used memory

	// OwnClients is true if each caller has its own client. In old records, all callers shared one.
	OwnClients bool          `json:"client_per_caller,omitempty"`
	Warmup     time.Duration `json:"warmup_ns"`
	JVMWarmup  time.Duration `json:"jvm_warmup_ns,omitempty"`

	// These fields describe the latency part, which is skipped if Outstanding is empty.
	Outstanding []int         `json:"outstanding"`
	Slice       time.Duration `json:"slice_ns"`
	Variants    []string      `json:"variants,omitempty"` // measured only if Outstanding has Callers
	// LargeValues, if set, repeats each of Outstanding with values of this many bytes.
	LargeValues int `json:"large_value_bytes,omitempty"`
	// OpenRate, if set, adds the load Open.
	OpenRate float64 `json:"open_rate,omitempty"`

	Long time.Duration `json:"long_ns,omitempty"` // the length of each system's long run; 0 skips that part
	// Idle is how long the machines are left idle before each long run. Run sets it, and it is 0 in old records.
	Idle time.Duration `json:"idle_ns,omitempty"`

	// Overwrites is how many times the measured writes of the part filled amount to the whole store; 0 skips that part.
	Overwrites int `json:"overwrites,omitempty"`
	// Apart lists the systems that have the machine to themselves in the part filled, after the others.
	Apart []string `json:"apart,omitempty"`
	// PinMapped applies to the part filled; see bench.Testbed.PinMapped.
	PinMapped bool `json:"pin_mapped,omitempty"`

	// These fields describe the outage part, which is skipped if Faults is empty.
	Faults   []string      `json:"faults"`
	Rate     float64       `json:"rate"`
	Down     time.Duration `json:"down_ns"` // how long a system has to recover before the fault is repaired
	Parallel int           `json:"parallel"`
	// RequestTimeout is how long every system's client waits for a write in these runs. It is 0 in old records, in
	// which this engine's client waited longer than the others.
	RequestTimeout time.Duration `json:"request_timeout_ns,omitempty"`
	// Window is the time from the fault in which every system's failed writes are counted. It is 0 in old records.
	// Run sets it and RequestTimeout.
	Window time.Duration `json:"window_ns,omitempty"`

	// ElectionTimeout, if set, adds the outage of a paused leader with this timeout in all systems.
	ElectionTimeout time.Duration `json:"election_timeout_ns,omitempty"`
	OutageRounds    int           `json:"outage_rounds,omitempty"` // 0 means Rounds

	Flags string `json:"flags"` // the command's flags, without those that name local paths
}

// These are the fixed times of an outage run.
const (
	outageWarmup = time.Second
	faultAt      = time.Second
	powerOff     = time.Second     // how long the nodes stay off after a power loss
	afterRepair  = time.Second     // how long the load continues after a fault that lasted for all of Plan.Down
	recoveredFor = 2 * time.Second // how long all writes must succeed before the run ends early
	windowMax    = 5 * time.Second // limits Plan.Window, which even a system that recovers at once has to wait out
)

// idleMax limits Plan.Idle. A Linux guest can take half a minute to return the previous cluster's memory to its host,
// and its disk may stall at every step. Those stalls would become the next system's longest time without a write. They
// are seconds apart, so a brief probe misses them.
const idleMax = 40 * time.Second

// powerLossKeys is the number of keys in a run with a power loss. With few keys, later writes would hide the lost ones.
const powerLossKeys = 100_000

// inflightOpen is the most operations in flight in an open loop.
const inflightOpen = 1024

// config returns the settings that all runs of a system in one round share.
func (p *Plan) config(c bench.Config, system string, round int) bench.Config {
	if c.SystemOptions = p.Options[system]; system != Own {
		c.System = system
	} else if p.Store != Memory {
		c.Engine.Store = p.Store
	}
	c.Load.API = load.APICall
	c.Load.Seed += uint64(round - 1)
	c.Fill, c.NoProbe, c.QuietHosts = bench.FillAlways, true, true
	return c
}

// AllFaults returns Faults, followed by the pause at equal election timeouts if the plan has it.
func (p *Plan) AllFaults() []string {
	if p.ElectionTimeout > 0 {
		return append(slices.Clip(p.Faults), equalPause)
	}
	return p.Faults
}

// nameOf returns a system's name, without the path of its adapter program.
func nameOf(system string) string { return system[strings.LastIndexByte(system, ':')+1:] }

// compares reports whether the plan has the system with the given name.
func (p *Plan) compares(name string) bool {
	return slices.ContainsFunc(p.Systems, func(system string) bool { return nameOf(system) == name })
}

// applies reports whether a system can be measured under a fault.
func applies(system, fault string) bool {
	return fault != equalPause || slices.Contains(settableTimeout, nameOf(system))
}

// has reports whether the plan measures a variant.
func (p *Plan) has(variant string) bool {
	return slices.Contains(p.Variants, variant) && slices.Contains(p.Outstanding, Callers) &&
		(variant != Memory || p.Store != Memory && slices.Contains(p.Systems, Own))
}

func (p *Plan) warmup(system string) time.Duration {
	if nameOf(system) == jvm {
		return max(p.Warmup, p.JVMWarmup)
	}
	return p.Warmup
}

// clientsMax limits the clients of a load, because systems limit their connections.
const clientsMax = 1024

// clientsOf returns the number of clients for some callers: one each, or else the most that can share them evenly.
func clientsOf(callers int) int {
	n := min(callers, clientsMax)
	for callers%n != 0 {
		n--
	}
	return n
}

// latencyConfig returns the settings of the cluster on which all slices of one round run. A slice uses as many of its
// clients as it needs.
func (p *Plan) latencyConfig(c bench.Config, system string, round int) bench.Config {
	c = p.config(c, system, round)
	c.Load.Clients, c.Load.Inflight, c.Load.Duration = min(slices.Max(p.Outstanding), clientsMax), Callers, p.Slice
	if p.OpenRate > 0 {
		c.Load.Clients = max(c.Load.Clients, Callers)
	}
	return c
}

// longConfig returns the settings of a system's long run.
func (p *Plan) longConfig(c bench.Config, system string) bench.Config {
	c = p.config(c, system, 1)
	c.Load.Clients, c.Load.Inflight, c.Load.Warmup, c.Load.Duration = Callers, 1, p.warmup(system), p.Long
	return c
}

// outageConfig returns the settings of a run with one fault. It has a client for each node, so that the result does not
// depend on which node a single client happens to use.
func (p *Plan) outageConfig(c bench.Config, system, fault string, round int) (bench.Config, error) {
	c = p.config(c, system, round)
	c.Load.Clients, c.Load.Inflight, c.Load.Rate = c.Nodes, inflightOpen/max(c.Nodes, 1), p.Rate
	c.Load.Warmup, c.Load.Duration, c.Load.Patience = outageWarmup, faultAt+p.Down+afterRepair, p.RequestTimeout
	if fault == equalPause {
		if fault = "pause"; system == Own {
			c.Engine.ElectionTimeout = p.ElectionTimeout
		} else {
			c.SystemOptions = map[string]string{}
			maps.Copy(c.SystemOptions, p.Options[system])
			c.SystemOptions["election-timeout"] = p.ElectionTimeout.String()
		}
	}
	c.Isolate = fault == "partition" && !c.Network.Shaped() // so that all systems are cut in the same way
	text := fmt.Sprintf("%s:leader@%s+%s", fault, faultAt, p.Down)
	if fault == powerLoss {
		text, c.Load.Duration = fmt.Sprintf("%s:all@%s+%s", fault, faultAt, powerOff), faultAt+powerOff+p.Down
		c.Load.Keys, c.Fill = max(c.Load.Keys, powerLossKeys), bench.FillNever
	}
	f, err := cluster.ParseFault(text)
	c.Faults = []cluster.Fault{f}
	return c, err
}

// configs returns the settings of each kind of run of one system.
func (p *Plan) configs(base bench.Config, system string) (all []bench.Config, err error) {
	if len(p.Outstanding) > 0 {
		all = append(all, p.latencyConfig(base, system, 1))
	}
	if p.Long > 0 {
		all = append(all, p.longConfig(base, system))
	}
	if p.Overwrites > 0 && p.tooLarge(system, &base.Load) == "" {
		all = append(all, p.filledConfig(base, system))
	}
	for _, fault := range p.AllFaults() {
		if !applies(system, fault) {
			continue
		}
		c, err := p.outageConfig(base, system, fault, 1)
		if err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	return all, nil
}

// First implements experiment.Plan. It validates the settings of every run.
func (p *Plan) First(base bench.Config) (first bench.Config, err error) {
	if p.Overwrites > 0 {
		if err := p.checkFilled(base); err != nil {
			return first, err
		}
	}
	if !slices.ContainsFunc(p.Systems, func(s string) bool { all, err := p.configs(base, s); return all != nil || err != nil }) {
		return first, errors.New("there is nothing to measure; check --systems and --parts")
	}
	for _, system := range p.Systems {
		all, err := p.configs(base, system)
		for i := 0; i < len(all) && err == nil; i++ {
			first, err = all[i], all[i].Validate()
		}
		if err != nil {
			return first, fmt.Errorf("system %s: %w", system, err)
		}
	}
	return first, nil
}

// check returns an error if a system, a host or a privilege is missing. It reports the first problem of each system.
func (p *Plan) check(ctx context.Context, base bench.Config) error {
	errs := await.Each(p.Systems, func(i int, system string) error {
		all, err := p.configs(base, system)
		for k := 0; k < len(all) && err == nil; k++ {
			// One run shows that the system is installed. The privileges are the same for all systems.
			if k == 0 || i == 0 {
				err = all[k].Check(ctx)
			}
		}
		if err != nil {
			return fmt.Errorf("system %s: %w", system, err)
		}
		return nil
	})
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w\nnothing was measured; --systems and --faults choose what to compare", err)
	}
	return nil
}

// Run implements experiment.Plan. A run that fails is recorded, and the others continue.
func (p *Plan) Run(ctx context.Context, l *experiment.Lab) (experiment.Record, error) {
	p.RequestTimeout = time.Second
	p.Window = min(p.Down, windowMax)
	p.Idle = min(p.Long, idleMax)
	stopping, release := bench.UntilStopped(ctx, l.Config.Stop)
	defer release()
	if err := p.check(stopping, l.Config); stopping.Err() != nil {
		return nil, bench.ErrInterrupted
	} else if err != nil {
		return nil, err
	}
	m := &measurement{Plan: p, lab: l, stopping: stopping, record: &Record{
		Head: experiment.Head{SchemaVersion: schemaVersion, Kind: Kind}, Plan: *p, Started: time.Now().UTC(),
		Seed: l.Config.Load.Seed, Systems: map[string]*result.System{}, NotFilled: map[string]string{},
	}}
	m.record.Plan.Options = withoutSecrets(p.Options)
	m.latencies(ctx)
	m.longRuns(ctx)
	m.filledStores()
	m.outages(ctx)
	r := m.record
	if r.Partial = stopping.Err() != nil; ctx.Err() != nil || len(r.trials()) == 0 {
		return nil, bench.ErrInterrupted
	}
	if r.Elapsed = time.Since(r.Started); m.syncs != nil {
		r.Env.SyncNanos = int64(experiment.NewFigure(m.syncs).Median)
	}
	return r, nil
}

// withoutSecrets returns a copy of the options that may be recorded.
func withoutSecrets(options map[string]map[string]string) map[string]map[string]string {
	options = maps.Clone(options)
	for system, all := range options {
		options[system] = maps.Clone(all)
		for name := range all {
			if setting.IsSecret(name) {
				options[system][name] = setting.Redacted
			}
		}
	}
	return options
}
