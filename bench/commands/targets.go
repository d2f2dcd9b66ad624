package commands

import (
	"slices"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/setting"
)

// targetsTable returns the settings that load has and run lacks, for an experiment that can measure a running cluster.
func targetsTable(c *bench.Config) setting.Table {
	ofRun := runSettings()
	all := slices.DeleteFunc(loadTable(c), func(s setting.Setting) bool { return ofRun.Lookup(s.Name) != nil })
	for i := range all {
		s := &all[i]
		if s.Name == "targets" {
			s.Usage = "measure this running cluster instead of starting one: host:port,host:port,..."
			s.FlagOnly = true // an operator's PAXBENCH_TARGETS must not turn an experiment against that cluster
		} else {
			s.Ignored = append(setting.If("targets", "", "it applies to a running cluster; give --targets"), s.Ignored...)
		}
	}
	return all
}

// useTargets makes an experiment measure a running cluster, if --targets names one. It warns of the flags that load lacks.
func (a *app) useTargets(c *experimentConfig) error {
	if len(c.Targets) == 0 {
		c.TLS = ""
		return nil
	}
	c.Name = "load"
	c.Cluster = bench.Remote
	c.Nodes = len(c.Targets)
	if c.fs.Changed("groups") {
		c.Load.Groups = c.Engine.Groups
	}
	if c.NodeBinary != "" {
		return cli.Usagef("--node-binary starts nodes; with --targets, give the program as --workload")
	}
	if len(c.Faults) > 0 {
		return cli.Usagef("--fault: faults can only be injected into a cluster that paxbench started; leave out --targets")
	}
	c.ServeBinary = ""
	applies := newLoad(a).Flags()
	for _, s := range runTable(&bench.Config{}) {
		if c.fs.Changed(s.Name) && applies.Lookup(s.Name) == nil {
			a.Ignore(s.Name, "the cluster at --targets is already running")
		}
	}
	return nil
}
