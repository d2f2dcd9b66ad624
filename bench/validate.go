package bench

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/internal/fault"
	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/internal/machine"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/wire"
)

// Validate returns all errors in the settings. The errors name the corresponding command-line flags.
func (c *Config) Validate() error {
	var errs []error
	bad := func(wrong bool, format string, args ...any) {
		if wrong {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	bad(c.Nodes < 1 || c.Nodes > wire.NodesMax, "--nodes %d: there can be 1 to %d (1, 3, 5 and 7 are typical)", c.Nodes,
		wire.NodesMax)
	bad(c.Procs < 0 || c.Procs > host.ProcsMax, "--procs %d: there can be 1 to %d, or 0 for the runtime's choice",
		c.Procs, host.ProcsMax)
	limitFits := c.CPULimit >= machine.CPULimitMin && c.CPULimit <= machine.ProcsMax
	bad(c.CPULimit != 0 && !limitFits, "--cpu-limit %g: give %g to %d cores, or 0 for no limit", c.CPULimit,
		machine.CPULimitMin, machine.ProcsMax)
	bad(c.CPULimit != 0 && c.Cluster == InProc,
		"--cpu-limit with --cluster inproc: the nodes share this process with the load; use --cluster process")
	bad(c.Load.Duration <= 0 && c.Load.Ops == 0, "--duration %s: give how long to measure, or --ops", c.Load.Duration)
	bad(c.Generators < 0 || c.Generators > generatorsMax || c.Generators > max(c.Load.Clients, 1),
		"--generators %d: there can be 1 to %d, and no more than --clients", c.Generators, generatorsMax)
	bad(c.Generators > 1 && c.Load.Settle > 0,
		"--settle: several generators cannot see each other's rate; use a longer --warmup")
	bad(c.Fill != "" && !slices.Contains(Fills, c.Fill), "--fill %s: want one of %s", c.Fill, strings.Join(Fills, ", "))
	if c.Cluster == Remote {
		bad(len(c.Targets) == 0, "--targets: give the cluster's addresses, host:port,...")
		bad(slices.ContainsFunc(c.Targets, setting.HoldsLogin), "--targets: %s", setting.LoginInAddress)
		bad(c.ClusterID == 0 && !c.foreign(), "--cluster-id: give the id that the cluster's nodes were started with")
		bad(len(c.Faults) > 0, "--fault: faults can only be injected into a cluster that paxbench started; use paxbench run")
	} else {
		bad(c.Cluster == InProc && c.Procs > 0,
			"--procs with --cluster inproc: the nodes share this process with the load; use --cluster process, or set GOMAXPROCS")
		bad(c.Cluster == InProc && len(c.Faults) > 0,
			"--fault with --cluster inproc: a node that shares this process cannot be killed or paused; use --cluster process")
		if err := fault.CheckFaults(c.Faults, c.Nodes, c.Load.Duration); err != nil {
			errs = append(errs, fmt.Errorf("--fault: %w", err))
		}
		bad(c.Encrypt && fault.NeedNetwork(c.Faults) && !c.filters() && !c.Network.Shaped(),
			"--encrypt: network faults are injected by a proxy, which must be able to read the traffic")
		bad(fault.Bursts(c.Faults) != nil &&
			c.Load.Rate == 0, "--fault overload: a closed loop has no rate to raise; give --rate")
		if err := c.Engine.Check(c.Nodes); err != nil && c.Nodes > 0 && c.Nodes <= wire.NodesMax {
			errs = append(errs, fmt.Errorf("--quorum: %w", err))
		}
		if err := c.Engine.CheckAuxiliary(c.Nodes); err != nil && c.Nodes > 0 && c.Nodes <= wire.NodesMax {
			errs = append(errs, fmt.Errorf("--auxiliary: %w", err))
		}
		bad(c.byLease() && len(c.Engine.AuxiliaryNodes()) > 0,
			"--read-mode lease with --auxiliary: not supported together; use quorum, log or stale")
		bad(c.byLease() && c.Engine.Mode != "multi" && c.Engine.Mode != "",
			"--read-mode lease with --mode %s: this mode has no leader to hold a lease; use quorum, log or stale",
			c.Engine.Mode)
		errs = append(errs, c.Engine.CheckStore(), c.Engine.CheckMemory())
		bad(c.NodeBinary != "" && (c.Cluster != Process || c.Load.SM != load.Null),
			"--node-binary cannot be used with --cluster inproc or --sm kv")
		bad(c.ServeBinary != "" && (c.Cluster != Process || c.NodeBinary != "" || c.foreign()),
			"--serve-binary cannot be used with --cluster inproc, --node-binary or --system")
		bad((c.Engine.StateMachine == "null") != (c.Load.SM == load.Null), "--sm: the load and the nodes disagree")
	}
	bad(c.Network.Shaped() && (c.Cluster == Remote || len(c.Hosts) > 0 || c.Isolate),
		"--regions, --link-bandwidth and --link-rtt cannot be used with --targets, --hosts or --isolate, because they need "+
			"proxies between nodes on this machine's loopback interface; shape a real network with tc")
	c.validateDeclared(bad)
	c.validateSite(bad)
	c.validateWorkload(bad)
	c.validateDeployment(bad)
	run := *c
	run.useWorkload()
	run.Load.Groups = c.groups()
	errs = append(errs, run.Load.Validate())
	return errors.Join(errs...)
}

const needsEngine = "--%s needs a cluster of paxbench's own engine that the run starts"

// validateDeclared checks what the table of settings declares. The load and the engine check their own numbers.
func (c *Config) validateDeclared(bad func(wrong bool, format string, args ...any)) {
	for _, s := range c.chosen() {
		switch s.Needs {
		case setting.StartedCluster:
			bad(c.Cluster == Remote, "--%s needs a cluster that the run starts; use paxbench run", s.Name)
		case setting.StartedEngine:
			bad(c.Cluster == Remote || c.foreign(), needsEngine, s.Name)
		}
		if v := s.Variable(); v.CanInt() && strings.HasPrefix(s.Record, "extra.") && !s.OwnOnly {
			bad(v.Int() < 0, "--%s cannot be negative", s.Name)
		}
	}
}

// validateSite checks the settings that other hosts and other systems restrict.
func (c *Config) validateSite(bad func(wrong bool, format string, args ...any)) {
	elsewhere, generators := len(c.Hosts)+len(c.LoadHosts) > 0, max(c.Generators, len(c.LoadHosts))
	bad(len(c.Hosts) > 0 && c.Cluster != Process, "--hosts needs a cluster of processes that paxbench run starts")
	bad(len(c.Hosts) > c.Nodes && c.Cluster == Process, "--hosts names %d hosts for %d nodes; raise --nodes, or name fewer",
		len(c.Hosts), c.Nodes)
	bad(len(c.LoadHosts) > 0 && len(c.Hosts) == 0 && c.Cluster != Remote,
		"--load-hosts: other hosts cannot reach nodes on this machine's loopback interface; add --hosts")
	bad(len(c.LoadHosts) > max(c.Load.Clients, 1), "--load-hosts: each of the %d hosts needs a client; raise --clients",
		len(c.LoadHosts))
	bad(len(c.LoadHosts) > 0 && generators > 1 && c.History != "",
		"--history: the clocks of several generators on other hosts cannot be merged into one history; use one")
	bad(c.Load.Settle > 0 && (len(c.LoadHosts) > 0 || c.filters() && !elsewhere || c.foreign()),
		"--settle needs the load in this process, which other systems, --load-hosts and --isolate rule out; use a longer --warmup")
	bad(c.ProfileDir != "" && (elsewhere || c.filters() || c.foreign()),
		"--profile works only for this engine on this machine, without --isolate")
	bad(c.filters() && fault.NeedProxies(c.Faults),
		"--fault: with --hosts or --isolate, a packet filter cuts links in both directions; "+
			"use partition or clients, without how= or dir=")
	bad(!c.foreign() && len(c.SystemOptions) > 0,
		"--system-option is for other systems; set this engine's options with their own flags, such as --fsync")
	if !c.foreign() {
		return
	}
	for name, value := range c.SystemOptions {
		bad(value == setting.Redacted, "--system-option %s: a secret is never recorded or passed on; give it as "+
			"%[1]s-file=FILE. To repeat a recorded run, edit the output of replay --print-command", name)
	}
	bad(fault.NeedDisk(c.Faults), "--fault: only this engine can simulate slow, failing and full disks; "+
		"use stall-disk or power-loss with --system %s", c.System)
	bad(c.Cluster == InProc || c.NodeBinary != "" || c.Encrypt || c.TLS != "" || c.groups() > 1 || c.Load.SM != load.KV ||
		c.Load.Conflict.On, "--system %s cannot be used with --cluster inproc, --node-binary, --encrypt, --tls, --groups, "+
		"--conflict or --sm null", c.System)
}

// validateDeployment checks the settings that emulate regions and the replacement of a node.
func (c *Config) validateDeployment(bad func(wrong bool, format string, args ...any)) {
	places, replaces := c.Load.Places, fault.Replacements(c.Faults) > 0
	bad(replaces && (c.foreign() || c.Cluster == Remote), needsEngine, "fault replace")
	err := c.Network.CheckRegions(c.Nodes)
	bad(err != nil, "--regions: %v", err)
	bad(c.Leader > c.Nodes || slices.Contains(c.Engine.AuxiliaryNodes(), wire.NodeID(c.Leader)),
		"--leader %d: give one of the nodes 1 to %d that is not auxiliary", c.Leader, c.Nodes)
	e := &c.Engine
	bad(replaces && (cmp.Or(e.Mode, "multi") != "multi" || cmp.Or(e.Learn, "one") != "one" || len(e.AuxiliaryNodes()) > 0),
		"--fault replace: the members cannot change with this --mode, --learn or --auxiliary")
	if len(places) == 0 {
		return
	}
	bad(slices.Min(places) < 1 || slices.Max(places) > c.Nodes, "--clients-at: there are the nodes 1 to %d", c.Nodes)
	bad(!c.Network.Shaped(), "--clients-at: all nodes are equally close; give --regions or --link-rtt")
	bad(c.Load.Clients < len(places), "--clients %d: each of the %d places needs a client; give more, or fewer places with "+
		"--clients-at", c.Load.Clients, len(places))
	bad(c.Load.OneNode || c.Load.Conflict.On, "--one-node and --conflict choose the clients' nodes, as --regions and "+
		"--clients-at do; give one of them")
	bad(slices.ContainsFunc(c.Faults, func(f cluster.Fault) bool { return f.Kind == fault.Clients || f.Params.Clients }),
		"--fault: with --regions or --clients-at, clients use their node's links, so they cannot be cut off alone")
}
