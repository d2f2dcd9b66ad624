// Package systems implements 'paxbench systems', which compares several consensus systems under the same load and the
// same faults.
package systems

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
)

// Own is the name of this project's engine.
const Own = bench.Own

// These two faults need special care.
const (
	stallDisk = "stall-disk"
	powerLoss = "power-loss"
)

// Faults lists the faults that a comparison can inject. A power loss hits all nodes, and the others hit the leader.
var Faults = []string{"kill", "pause", "partition", stallDisk, powerLoss}

// Plan is the experiment.Plan of a comparison. It is stored in the record.
type Plan struct {
	Systems []string                     `json:"systems"`           // names or paths, as for --system
	Options map[string]map[string]string `json:"options,omitempty"` // by system
	Rounds  int                          `json:"rounds"`

	// These fields describe the latency part, which is skipped if Outstanding is empty.
	Outstanding []int         `json:"outstanding"`
	Slice       time.Duration `json:"slice_ns"`
	Warmup      time.Duration `json:"warmup_ns"`

	// These fields describe the outage part, which is skipped if Faults is empty.
	Faults   []string      `json:"faults"`
	Rate     float64       `json:"rate"`
	Down     time.Duration `json:"down_ns"` // how long a system has to recover before the fault is repaired
	Parallel int           `json:"parallel"`

	Flags string `json:"flags"` // the command's flags, without those that name local paths
}

// These are the fixed times of an outage run.
const (
	outageWarmup = time.Second
	faultAt      = time.Second
	powerOff     = time.Second     // how long the nodes stay off after a power loss
	afterRepair  = time.Second     // how long the load continues after a fault that lasted for all of Plan.Down
	recoveredFor = 2 * time.Second // how long writes must succeed before the run ends early
)

// powerLossKeys is the number of keys in a run with a power loss. With few keys, later writes would hide the lost ones.
const powerLossKeys = 100_000

// inflightOpen is the most operations in flight in an outage run.
const inflightOpen = 1024

// config returns the settings that all runs of a system in one round share.
func (p *Plan) config(c bench.Config, system string, round int) bench.Config {
	if c.SystemOptions = p.Options[system]; system != Own {
		c.System = system
	}
	c.Load.API = load.APICall
	c.Load.Seed += uint64(round - 1)
	c.Fill, c.NoProbe = bench.FillAlways, true
	return c
}

// latencyConfig returns the settings of the cluster on which all slices of one round run. It has one client, so that
// any number of calls can be outstanding.
func (p *Plan) latencyConfig(c bench.Config, system string, round int) bench.Config {
	c = p.config(c, system, round)
	c.Load.Clients, c.Load.Inflight, c.Load.Duration = 1, slices.Max(p.Outstanding), p.Slice
	return c
}

// outageConfig returns the settings of a run with one fault. It has a client for each node, so that the result does not
// depend on which node a single client happens to use.
func (p *Plan) outageConfig(c bench.Config, system, fault string, round int) (bench.Config, error) {
	c = p.config(c, system, round)
	c.Load.Clients, c.Load.Inflight, c.Load.Rate = c.Nodes, inflightOpen/max(c.Nodes, 1), p.Rate
	c.Load.Warmup, c.Load.Duration = outageWarmup, faultAt+p.Down+afterRepair
	c.Isolate = fault == "partition"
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
	for _, fault := range p.Faults {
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
	if len(p.Systems) == 0 || len(p.Outstanding)+len(p.Faults) == 0 {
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
	errs := make([]error, len(p.Systems))
	var wg sync.WaitGroup
	for i, system := range p.Systems {
		wg.Go(func() {
			all, err := p.configs(base, system)
			for k := 0; k < len(all) && err == nil; k++ {
				// One run shows that the system is installed. The privileges are the same for all systems.
				if k == 0 || i == 0 {
					err = all[k].Check(ctx)
				}
			}
			if err != nil {
				errs[i] = fmt.Errorf("system %s: %w", system, err)
			}
		})
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w\nnothing was measured; --systems and --faults choose what to compare", err)
	}
	return nil
}

// Run implements experiment.Plan. A run that fails is recorded, and the others continue.
func (p *Plan) Run(ctx context.Context, l *experiment.Lab) (experiment.Record, error) {
	stopping, release := bench.UntilStopped(ctx, l.Config.Stop)
	defer release()
	if err := p.check(stopping, l.Config); stopping.Err() != nil {
		return nil, bench.ErrInterrupted
	} else if err != nil {
		return nil, err
	}
	m := &measurement{Plan: p, lab: l, stopping: stopping, record: &Record{
		Head: experiment.Head{SchemaVersion: schemaVersion, Kind: Kind}, Plan: *p, Started: time.Now().UTC(),
		Seed: l.Config.Load.Seed, Systems: map[string]*result.System{},
	}}
	m.latencies(ctx)
	m.outages(ctx)
	r := m.record
	if r.Partial = stopping.Err() != nil; ctx.Err() != nil || len(r.Curves)+len(r.Outages) == 0 {
		return nil, bench.ErrInterrupted
	}
	r.Elapsed = time.Since(r.Started)
	return r, nil
}
