package bench

import (
	"cmp"
	"context"
	gobuildinfo "debug/buildinfo"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/internal/foreign"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/base/buildinfo"
	"github.com/paxbench/paxbench/internal/base/setting"
	"github.com/paxbench/paxbench/internal/base/units"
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
	r.Extra = map[string]string{}
	if c.Load.YCSB != "" {
		r.Extra["workload"] = c.Load.YCSB
	}
	if path := c.workloadProgram(); path != "" {
		r.Extra["workload"] = filepath.Base(path)
	}
	if c.Load.Conflict.On {
		r.Extra["conflict"] = c.Load.Conflict.String()
	}
	if c.Load.OneNode {
		r.Extra["one_node"] = "true"
	}
	if c.Load.SM == load.KV && cmp.Or(c.Fill, FillAuto) != FillAuto {
		r.Extra["fill"] = c.Fill
	}
	for name, hosts := range map[string][]string{"hosts": c.Hosts, "load_hosts": c.LoadHosts} {
		if len(hosts) > 0 {
			r.Extra[name] = strings.Join(hosts, ",")
		}
	}
	if b := c.Network.Bandwidth; b > 0 {
		r.Extra["link_bandwidth"] = units.ExactBandwidth(b)
	}
	if c.Network.RTT > 0 {
		r.Extra["link_rtt"] = c.Network.RTT.String()
	}
	if c.Network.Regions != "" {
		r.Extra["regions"] = string(c.Network.Regions)
	}
	if len(c.Load.Places) > 0 {
		r.Extra["clients_at"] = units.List(c.Load.Places, "/", strconv.Itoa)
	}
	if c.leader() != 0 {
		r.Extra["leader"] = strconv.Itoa(c.Leader)
	}
	if c.SyncTime > 0 {
		r.Extra["sync_time"] = c.SyncTime.String()
	}
	if c.Isolate {
		r.Extra["isolate"] = "true"
	}
	if c.foreign() {
		r.System, r.Mode, r.Procs, r.API = filepath.Base(c.System), "", 0, load.APICall.String()
		if len(c.SystemOptions) > 0 {
			option := func(name string) string { return setting.HideSecret(name + "=" + c.SystemOptions[name]) }
			r.Extra["system_option"] = units.List(slices.Sorted(maps.Keys(c.SystemOptions)), ",", option)
		}
	}
	if c.Cluster == Remote {
		r.Extra["targets"] = strings.Join(c.Targets, ",")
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
	if c.Encrypt {
		r.Extra["encrypt"] = "true"
	}
	// Not under the flag's name, because a replay must not run a program that a record names.
	if path := cmp.Or(c.NodeBinary, c.ServeBinary); path != "" {
		r.Extra["program"] = filepath.Base(path)
	}
	// The other settings are recorded only if they differ from the default, so a new one leaves old records comparable.
	defaults := cluster.DefaultSettings()
	usual := nodeconfig.Table(&defaults)
	for i, s := range nodeconfig.Table(e) {
		key, extra := strings.CutPrefix(s.Record, "extra.")
		if v := s.Variable(); extra && !v.IsZero() && !v.Equal(usual[i].Variable()) {
			r.Extra[key] = fmt.Sprint(v)
		}
	}
	delete(r.Extra, "backoff") // it has an effect only in the cases below
	if r.Mode != "multi" || e.Learn != "one" {
		r.Extra["backoff"], r.Extra["learn"], r.Extra["one_node"] = e.Backoff, e.Learn,
			strconv.FormatBool(c.Load.OneNode)
		if r.Mode == "multi" { // in mode multi only the leader proposes, so --backoff has no effect
			r.Extra["backoff"] = defaults.Backoff
		}
	}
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
		p.Commit, p.Modified = buildinfo.Checkout(info)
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
