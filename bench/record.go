package bench

import (
	"cmp"
	"context"
	gobuildinfo "debug/buildinfo"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/internal/foreign"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/machine"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
)

// Recorded returns the configuration in the form that results store.
func (c Config) Recorded() result.Config {
	c.useWorkload()
	r := result.ConfigOf(&c.Load)
	c.recorded(&r)
	return r
}

// recorded fills in the fields of r that result.New does not set.
func (c *Config) recorded(r *result.Config) {
	r.Cluster, r.Nodes, r.Procs, r.Mode = c.Cluster, c.Nodes, c.nodeProcs(), cmp.Or(c.Engine.Mode, "multi")
	if c.Generators > 1 {
		r.Generators = c.Generators
	}
	if c.Load.Groups > 1 {
		r.Groups = c.Load.Groups
	}
	for _, f := range c.Faults {
		r.Faults = append(r.Faults, f.String())
	}
	for _, s := range c.SLOs {
		r.SLOs = append(r.SLOs, s.Text)
	}
	c.forgetIneffective(r)
	r.Extra = c.extra()
	if c.Load.YCSB != "" {
		r.Extra["workload"] = c.Load.YCSB
	}
	if path := c.workloadProgram(); path != "" {
		r.Extra["workload"] = filepath.Base(path)
	}
	if c.foreign() {
		r.System, r.Mode, r.Procs, r.API = filepath.Base(c.System), "", 0, load.APICall.String()
	}
	if c.Cluster == Remote {
		r.Extra["targets"] = strings.Join(c.Targets, ",")
		if c.cleansUp() {
			r.Extra["clean_up"] = "true"
		}
		if c.TLS != "" {
			r.Extra["encrypt"] = "true"
		}
		return
	}
	if c.foreign() {
		return
	}
	e := &c.Engine
	r.Fsync, r.BatchBytes, r.BatchDelay, r.Window, r.Compress = e.Fsync, e.BatchBytes, int64(e.BatchDelay), e.Window,
		e.Compress
	r.SnapshotBytes, r.RetainBytes = e.SnapshotBytes, e.RetainBytes
	r.Extra["segment_bytes"] = strconv.FormatInt(e.SegmentBytes, 10)
	// Not under the flag's name, because a replay must not run a program that a record names.
	if path := cmp.Or(c.NodeBinary, c.ServeBinary); path != "" {
		r.Extra["program"] = filepath.Base(path)
	}
	delete(r.Extra, "backoff") // it has an effect only in the cases below
	if r.Mode != "multi" || e.Learn != "one" {
		r.Extra["backoff"], r.Extra["learn"], r.Extra["one_node"] = e.Backoff, e.Learn,
			strconv.FormatBool(c.Load.OneNode)
		if r.Mode == "multi" { // in mode multi only the leader proposes, so --backoff has no effect
			r.Extra["backoff"] = nodeconfig.DefaultSettings().Backoff
		}
	}
}

// extra returns the settings that have no field in a record. It has only those that differ from their defaults, so a new
// setting leaves old records comparable. It leaves out those that have no effect on this run.
func (c Config) extra() map[string]string {
	c.Leader = c.leader()
	if c.Load.SM != load.KV {
		c.Fill = FillAuto
	}
	if c.Cluster == Remote || c.foreign() {
		c.Engine = nodeconfig.DefaultSettings()
		c.Encrypt = false
	}
	all := map[string]string{}
	for _, s := range c.chosen() {
		if key, ok := strings.CutPrefix(s.Record, "extra."); ok {
			all[key] = s.Text()
		}
	}
	return all
}

// program returns the source of the user's own node program or adapter, or nil if the run uses neither.
func (c *Config) program() *result.Program {
	path := cmp.Or(c.workloadProgram(), c.NodeBinary, c.ServeBinary)
	if c.foreign() {
		path = foreign.OwnAdapter(c.System)
	}
	if path == "" {
		return nil
	}
	p := &result.Program{}
	if info, err := gobuildinfo.ReadFile(path); err == nil {
		p.Commit, p.Modified = machine.BuildCheckout(info)
	}
	return p
}

// Programs returns a checksum of each program that a run would start, apart from this one: the programs of the nodes, the
// adapter, and the files of another system's server. The checksum of a file that cannot be read is empty.
func (c Config) Programs(ctx context.Context) (sums []string) {
	paths := []string{c.Binary, c.NodeBinary, c.ServeBinary, c.workloadProgram()}
	if c.foreign() {
		paths = append(paths, foreign.Programs(ctx, c.System, c.SystemOptions, c.Cluster == Remote)...)
	}
	for _, path := range paths {
		if found, _ := exec.LookPath(path); path != "" {
			sums = append(sums, env.BuildOf(cmp.Or(found, path)))
		}
	}
	return sums
}

// forgetIneffective finds the load settings that have no effect on this run, and resets them to their defaults in r.
// Otherwise a report would list them as if they had been applied.
func (c *Config) forgetIneffective(r *result.Config) {
	defaults := DefaultConfig()
	usual := result.ConfigOf(&defaults.Load)
	if c.Load.Rate == 0 {
		r.Arrival = usual.Arrival
	}
	if c.Load.Reads == 0 && !c.ownOperations() {
		r.ReadMode = usual.ReadMode
	}
	if c.Load.SM == load.Null {
		r.Keys, r.Dist, r.HistoryKeys = usual.Keys, usual.Dist, usual.HistoryKeys
	}
	if c.Load.Values.Sizes.Max() <= 16 { // the first 16 bytes of a value are never compressible
		r.ValueRatio = usual.ValueRatio
	}
}
