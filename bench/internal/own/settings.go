package own

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/paxbench/paxbench/wire"
)

// This file takes a record's settings from the nodes, which need not run with the flags.

// adoptSettings replaces the settings with those that a user's program gave its nodes. If the nodes differ, it takes one
// that does not sync, so that the report promises no more than the cluster does.
func (r *Subject) adoptSettings(ctx context.Context) error {
	c := r.config
	if r.program == nil || c.NodeBinary == "" {
		return nil
	}
	flags := c.Engine
	adopted := false
	for i := range r.nodes.Addrs {
		s, err := r.settingsOf(ctx, i, flags)
		if err != nil {
			return fmt.Errorf("bench: the settings of node %d: %w", i+1, err)
		}
		if slices.Contains(flags.AuxiliaryNodes(), wire.NodeID(i+1)) && s.Fsync == "always" {
			continue // it reports only some settings
		}
		if !adopted || s.Fsync != "always" && c.Engine.Fsync == "always" {
			c.Engine = s
			adopted = true
		}
	}
	given := nodeconfig.Table(&flags)
	for i, s := range nodeconfig.Table(&c.Engine) {
		if !s.Variable().Equal(given[i].Variable()) {
			r.program.overrides = append(r.program.overrides, fmt.Sprintf("--%s %v", s.Name, s.Variable()))
		}
	}
	return nil
}

// settingsOf returns the settings of node i, which was given s.
func (r *Subject) settingsOf(ctx context.Context, i int, s nodeconfig.Settings) (nodeconfig.Settings, error) {
	var reported nodeconfig.Settings
	err := r.scan(ctx, r.nodes.Addrs[i], func(query func(wire.GroupID, []byte) ([]byte, error)) error {
		text, err := query(1, []byte(adminapi.ObserverPrefix+SettingsQuery))
		if err != nil {
			return err
		}
		return json.Unmarshal(text, &reported)
	})
	if err == nil {
		return reported, nil
	}
	m, err := r.nodes.Metrics(ctx, i, false) // an auxiliary node reports only these
	return withTuning(s, m.Tuning), err
}

// withTuning returns s with the settings that a node's metrics show.
func withTuning(s nodeconfig.Settings, t engine.Tuning) nodeconfig.Settings {
	s.Window = t.Window
	s.BatchBytes = t.BatchBytes
	s.BatchDelay = t.BatchDelay
	s.BatchInterval = t.BatchInterval
	s.Fsync = t.Fsync
	s.Compress = "none"
	if t.Compress {
		s.Compress = "s2"
	}
	return s
}

// recordSettings records the settings of a running cluster's leader, and notes where nodes or flags differ.
func (r *Subject) recordSettings(out *result.Result) {
	c, t := &out.Config, r.spent.tuning
	if r.config.Running && t != (engine.Tuning{}) {
		s := withTuning(nodeconfig.Settings{}, t)
		c.Window = s.Window
		c.BatchBytes = s.BatchBytes
		c.BatchDelay = int64(s.BatchDelay)
		c.Fsync = s.Fsync
		c.Compress = s.Compress
		c.Procs = r.spent.procs
		if s.BatchInterval != "" {
			c.Extra["batch_interval"] = s.BatchInterval
		}
		if t.OnDisk {
			c.Extra["store"] = "disk"
		}
	}
	if p := r.program; p != nil && p.overrides != nil {
		runner.Note(out, "the workload's Configure overrides the flags: the nodes ran with %s", strings.Join(p.overrides, ", "))
	}
	var nodes, all []string
	for i, t := range r.spent.tunings {
		if s := withTuning(nodeconfig.Settings{}, t); s.Fsync != "" {
			text := fmt.Sprintf("fsync %s, window %d, batches up to %s, delay %s, compression %s", s.Fsync, s.Window,
				result.Bytes(float64(s.BatchBytes)), s.BatchDelay, s.Compress)
			if s.BatchInterval != "" {
				text += ", interval " + s.BatchInterval
			}
			all = append(all, text)
			nodes = append(nodes, fmt.Sprintf("node %d has %s", r.spent.nodes[i].Node, text))
		}
	}
	if len(slices.Compact(all)) > 1 {
		runner.Note(out, "the nodes' settings differ: %s", strings.Join(nodes, "; "))
	}
}
