package serve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/paxbench/paxbench/wire"
)

// This file gives a joining node the settings that it was not given, from its cluster, and keeps them in its data
// directory. It also decides when the first node of a cluster may bootstrap, if it has --join-via.
//
// A node cannot change its settings while it is open. If the cluster does not answer at first, the node therefore opens
// with what it knows, and opens again once it has the answer. An empty node does not ask to be added until then.

// The pause between two questions to the cluster doubles from pauseMin to pauseMax.
const (
	pauseMin = 50 * time.Millisecond
	pauseMax = time.Second
)

// Start decides with which settings one process opens its node.
type Start struct {
	given    nodeconfig.NodeConfig
	first    bool // the node has both --start alone and --join-via
	flags    Flags
	log      *slog.Logger
	defaults values // of the flags that were not given
	recorded values // see dictated; nil if the node has no data

	inherited values // differ from the defaults; nil if the node inherits nothing
	bootstrap bool
	waited    bool // the node has been open, so its directory is no longer empty

	mu       sync.Mutex // guards the fields that the open node reads
	waiting  error      // why the cluster's answer is missing, or nil
	reported values
}

// Begin sets the flags that were not given. It asks the cluster only for an empty or restored directory. alone says
// that the node has --start alone.
func Begin(c nodeconfig.NodeConfig, alone bool, flags Flags, log *slog.Logger) (*Start, error) {
	via := len(c.JoinVia) > 0
	s := &Start{given: c, first: alone && via, flags: flags, log: log, defaults: values{}}
	for _, name := range names {
		if !flags.Given(name) {
			s.defaults[name] = flags.Get(name)
		}
	}
	r, used := adminapi.ReadRecorded(c.Dir, c.Cluster, c.Node)
	if r.Unnamed {
		return nil, fmt.Errorf("%s belongs to a program that embeds the engine, whose commands serve would execute wrongly: "+
			"start that program instead. If it runs the key-value store, serve can start from a backup of it", c.Dir)
	}
	saved, err := load(c.Dir)
	if !c.Join && err != nil && errors.As(err, new(*fs.PathError)) {
		err = nil // the engine has better advice for a directory that cannot be read
	}
	if err != nil {
		return nil, err
	}
	if !c.Join && saved == nil {
		return s, s.adopt(nil, nil)
	}
	if used {
		s.recorded = dictated(r, c.Dir)
	}
	empty := c.Join && !used
	restored := via && r.JustRestored && saved == nil
	if !empty && !restored {
		return s, s.resume(saved)
	}
	a, err := s.ask(context.Background())
	switch {
	case a.bootstrap:
		return s, s.adopt(saved, errListening)
	case err == nil:
		return s, s.accept(a)
	case !via:
		return s, s.adopt(saved, nil)
	case s.recorded != nil:
		return s, s.adopt(s.recorded, err)
	}
	return s, s.adopt(saved, err)
}

// resume adopts what the directory records, and otherwise the values that the node has inherited earlier.
func (s *Start) resume(saved values) error {
	v := values{}
	v.fill(s.recorded)
	v.fill(saved)
	if saved["lease"] == "" && engine.HasJoined(s.given.Dir) {
		delete(v, "lease") // a node that has joined with the flag turns leases off by dropping it
	}
	err := s.adopt(v, nil)
	if saved == nil && len(s.inherited) == 0 {
		s.inherited = nil
	}
	return err
}

// accept adopts the cluster's answer, as far as the node's data allows.
func (s *Start) accept(a answer) error {
	maps.Copy(a.values, s.recorded)
	s.bootstrap = a.bootstrap
	return s.adopt(a.values, nil)
}

// adopt sets each flag that was not given to its value in v, or else to its default.
func (s *Start) adopt(v values, waiting error) error {
	s.inherited = nil
	if v != nil {
		s.inherited = values{}
	}
	reported := values{}
	for _, name := range onlyReported {
		reported[name] = s.flags.Get(name)
	}
	for _, name := range names {
		standard, open := s.defaults[name]
		value := cmp.Or(v[name], standard)
		if open && value != s.flags.Get(name) {
			if err := s.flags.Set(name, value); err != nil {
				return fmt.Errorf("the inherited setting --%s %q is invalid, so give the flag yourself: %w", name, value, err)
			}
		}
		if open && value != standard {
			s.inherited[name] = value
		}
		if !open || waiting == nil || v[name] != "" {
			reported[name] = s.flags.Get(name)
		}
	}
	if !s.KeepsQuota() {
		reported["kv-quota"] = s.flags.Get("kv-quota")
	}
	if len(s.inherited) > 0 {
		s.log.Info("using the cluster's settings for flags that were not given", "settings", s.inherited)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reported = reported
	s.waiting = waiting
	return nil
}

// KeepsQuota reports whether the node leaves the cluster's quota as it is when it leads.
func (s *Start) KeepsQuota() bool {
	return (s.given.Join || s.inherited != nil) && !s.flags.Given("kv-quota")
}

func (s *Start) obstacle() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.waiting
}

func (s *Start) settings() map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reported
}

// Open opens the node. c must have the present values of the flags. For benchmark, see adminapi.Command.
func (s *Start) Open(c nodeconfig.NodeConfig, benchmark bool, log *slog.Logger) (*engine.Node, error) {
	command := adminapi.Command{Settings: s.settings, AutoBootstrap: s.bootstrap, Start: adminapi.Start{Rejoin: c.Rejoin}}
	command.Benchmark = benchmark
	if s.first {
		command.Start.AloneVia = c.JoinVia
	}
	empty := c.Join && s.recorded == nil
	provisional := empty && s.obstacle() != nil
	if s.first || s.waited || provisional {
		c.Bootstrap = false
		c.Unattended = false
	}
	if provisional || s.bootstrap {
		c.Peers = map[wire.NodeID]string{c.Node: c.Peers[c.Node]}
		c.JoinVia = nil
		c.Rejoin = false
		c.RebuildStore = false
	}
	if provisional {
		command.Waiting = s.obstacle
		if !hasStore(c.Dir) { // a store on disk would make the directory look used
			c.Settings.Store = ""
		}
	}
	if s.bootstrap {
		c.Join = false
		c.Unattended = false
		c.Bootstrap = true
	}
	if empty { // a crash must not leave data without its settings
		if err := s.save(); err != nil {
			return nil, err
		}
	}
	node, err := nodeconfig.Serve(c, command, log)
	if err == nil {
		s.saveOrWarn()
	}
	return node, err
}

func (s *Start) save() error {
	if s.inherited == nil || s.obstacle() != nil {
		return nil
	}
	return s.inherited.save(s.given.Dir)
}

// saveOrWarn lets a node with a full disk run. Its next start reaches the same settings.
func (s *Start) saveOrWarn() {
	if err := s.save(); err != nil {
		s.log.Warn("cannot update the data directory", "err", err)
	}
}

// Await keeps asking the cluster if its answer is still missing, until ctx ends. addr is where the open node listens. Await
// reports whether the node must be closed and opened again.
func (s *Start) Await(ctx context.Context, addr string) (reopen bool, err error) {
	logged := ""
	for pause := pauseMin; s.obstacle() != nil && await.Sleep(ctx, pause) == nil; pause = min(2*pause, pauseMax) {
		a, err := s.askAndListen(ctx, addr)
		if err == nil {
			before := s.inherited
			s.waited = true
			if err := s.accept(a); err != nil {
				return false, err
			}
			s.saveOrWarn()
			return s.recorded == nil || !maps.Equal(before, s.inherited), nil
		}
		if s.recorded == nil && ctx.Err() == nil && err.Error() != logged {
			logged = err.Error()
			s.log.Warn("cannot join the cluster; will retry", "err", err)
		}
		s.mu.Lock()
		s.waiting = err
		s.mu.Unlock()
	}
	return false, nil
}
