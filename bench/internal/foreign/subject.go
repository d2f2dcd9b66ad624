// Package foreign runs any system.System as a subject of the benchmark.
//
// The system's client library lives in a separate adapter program, which this package both starts and implements
// (see protocol.go). The program builds the nodes' command lines, answers questions about the cluster, and generates
// and audits the load.
package foreign

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/gob"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/internal/fault"
	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/proxy"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/system"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
)

// Config selects the system. The fields are described in bench.Config.
type Config struct {
	System    string
	Options   map[string]string
	Targets   []string
	Fill      bool // write every key before the load
	CleanUp   bool
	History   string
	Unwritten func(error)
}

// Limits for the steps of a run.
const (
	startLimit   = 60 * time.Second // until a new cluster serves
	reachLimit   = 10 * time.Second // until a running cluster answers
	prepareLimit = 3 * time.Second  // for one attempt
	removeLimit  = 60 * time.Second
	// giveUpLimit is how long a cluster may have no leader, or fail the audit's requests, before the run reports that
	// it did not recover.
	giveUpLimit = 30 * time.Second
)

type subject struct {
	run    *runner.Config
	config Config
	site   *host.Site

	adapter     string // the adapter program's path
	setup       Setup
	cluster     cluster
	spec        generatorSpec
	description system.Description
	touched     bool // the namespace exists in a running cluster
	generators  *runner.Generators

	used     []result.Node // from the last Watch
	findings *findings     // nil until the audit has read back
	crashes  []error       // the nodes that were down at the audit
	saved    bool          // Config.History was written
}

// New returns the subject for c.
func New(run *runner.Config, c Config) runner.Subject {
	s := &subject{run: run, config: c}
	s.cluster.failed = make(chan error, 1)
	return s
}

// Check implements runner.Checker. It checks the settings, starts the adapter, and has it find the server.
func (s *subject) Check(ctx context.Context, site *host.Site) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("--system %s: %w", s.config.System, err)
		}
	}()
	if err := checkLoad(&s.run.Load); err != nil {
		return err
	}
	if err := s.run.NoSeccomp; err != nil {
		return fmt.Errorf("--sync-time: %w; use Linux 5.19 or later, outside any sandbox that intercepts system calls, "+
			"or leave out --sync-time and put --data-dir on a slower disk", err)
	}
	c, q := &s.cluster, &s.cluster.question
	if s.adapter, q.System, err = findAdapter(s.config.System); err != nil {
		return err
	}
	if c.local, err = startController(ctx, host.NewLocal(s.run.Dir), s.adapter); err != nil {
		return err
	}
	generators := max(s.run.Generators, len(site.Load))
	keys := s.run.Load.Keys
	if s.run.Running {
		keys += generators * witnessLimit(s.run.Load.Keys, true)
	}
	q.Cluster = system.Cluster{
		Running: s.run.Running, Namespace: "paxbench-" + strings.ToLower(rand.Text()[:12]), Options: s.config.Options,
		StaleReads: s.run.Load.Reads > 0 && s.run.Load.ReadMode == load.ReadStale,
		Bytes:      int64(keys) * int64(load.KeySize+s.run.Load.Values.Sizes.Max()),
		Keys:       keys, Generators: generators,
	}
	if s.setup, err = ask[Setup](ctx, c.local, "Setup", *q, reachLimit); err != nil {
		return err
	}
	proxied := s.run.Network.Shaped() || s.run.ProxyFaults()
	if proxied && (!s.setup.Advertises || runtime.GOOS != "linux") {
		return errors.New("--link-bandwidth, --link-rtt and faults such as slow-link need Linux, and an adapter that " +
			"sets Info.Advertises; rebuild the adapter, or see docs/benchmark/adapters.md")
	}
	if l := &s.run.Load; l.YCSB != "" && !s.setup.YCSB {
		return errors.New("the adapter's build does not know --workload; rebuild it")
	} else if l.Scans() && !s.setup.Scans {
		return fmt.Errorf("--workload %s needs scans, which this adapter does not offer; choose another workload", l.YCSB)
	}
	if err := readOptions(s.setup); err != nil {
		return err
	}
	s.site, q.System, q.Cluster.Options = site, s.setup.System, s.setup.Options
	if c.remote = c.local; !site.Load[0].Direct() {
		c.remote, err = startController(ctx, site.Load[0], s.adapter)
	}
	return err
}

// stampBytes is the size of the prefix that identifies a value. See load.Values.
const stampBytes = 16

func checkLoad(l *load.Config) error {
	switch {
	case l.SM != load.KV:
		return errors.New("other systems are measured as key-value stores; leave out --sm")
	case l.Values.Sizes.Min() < stampBytes:
		return fmt.Errorf("the audit identifies a write by its value, which needs a --value-size of at least %d",
			stampBytes)
	case l.Reads > 0 && l.ReadMode != load.ReadQuorum && l.ReadMode != load.ReadStale:
		return fmt.Errorf("--read-mode %s is specific to paxbench's engine; use quorum for the system's strongest "+
			"read, or stale", l.ReadMode)
	}
	return nil
}

func (s *subject) Start(ctx context.Context, site *host.Site) (err error) {
	c, setup := &s.cluster, s.setup
	if s.run.Running {
		if err := s.attach(ctx); err != nil {
			return fmt.Errorf("--targets %s: %w", strings.Join(s.config.Targets, ","), err)
		}
		return nil
	}
	defer s.run.Waiting(func() string { return setup.System + " to start" })()
	if err := c.start(ctx, s.run, site.Nodes, setup); err != nil {
		return err
	}
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	go func() {
		select {
		case err := <-c.failed:
			abort(err)
			await.Offer(c.failed, err) // in case Start has just returned
		case <-ctx.Done():
		}
	}()
	var leader wire.NodeID
	if err = s.prepare(ctx, startLimit); err == nil {
		err = s.converge(ctx)
	}
	if err == nil {
		err = c.each(func(n *node) error { return n.flush(ctx) })
	}
	if err == nil {
		leader, err = c.Leader(ctx)
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	} else if err != nil {
		return fmt.Errorf("%w%s", err, c.nodes[0].daemon.Tail())
	}
	from := ""
	if len(setup.Files) > 0 {
		from = " from " + setup.Files[0]
	}
	s.run.Log("nodes up: %d of %s %s%s; node %d leads", len(c.nodes), setup.System, s.description.Version, from, leader)
	return nil
}

// prepare calls System.Prepare until it succeeds.
func (s *subject) prepare(ctx context.Context, limit time.Duration) (err error) {
	c := &s.cluster
	for begun := time.Now(); ; {
		s.description, err = ask[system.Description](ctx, c.remote, "Prepare", c.question, prepareLimit)
		if err == nil || errors.Is(err, system.ErrRefused) {
			return err
		}
		if time.Since(begun) > limit || errors.Is(err, errAdapterExited) || await.Sleep(ctx, 4*pollPause) != nil {
			return s.notServing(begun, err)
		}
	}
}

func (s *subject) notServing(since time.Time, err error) error {
	return fmt.Errorf("%s is not serving after %s: %w", s.setup.System, time.Since(since).Round(time.Second), err)
}

// converge waits until all nodes serve and have caught up.
func (s *subject) converge(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	return s.cluster.each(func(n *node) error { return s.cluster.CaughtUp(ctx, wire.NodeID(n.index+1)) })
}

func (s *subject) Failed() <-chan error { return s.cluster.failed }
func (s *subject) Nodes() fault.Cluster { return &s.cluster }
func (s *subject) Durable() bool        { return s.description.Durable }

func (s *subject) Connect(ctx context.Context) (_ runner.Clients, err error) {
	q := &s.cluster.question
	s.spec = generatorSpec{System: q.System, Cluster: q.Cluster, Timeout: s.run.Timeout,
		Faults: len(s.run.Faults) > 0, GiveUp: giveUpLimit, Linearizable: s.description.Linearizable,
		Witnesses: len(s.run.Faults) > 0 || s.run.Running}
	if mesh := s.cluster.mesh; mesh != nil && fault.NeedNetwork(s.run.Faults) { // so that faults can cut the clients off
		s.spec.Cluster.Nodes = nil
		for i, addrs := range q.Cluster.Nodes {
			s.spec.Cluster.Nodes = append(s.spec.Cluster.Nodes, append([]string{mesh.Addr(proxy.Clients, i+1)}, addrs[1:]...))
		}
	}
	s.generators, err = runner.StartGenerators(ctx, s.run, s.site, runner.Program{
		Path: s.adapter, Args: []string{Argument, generatorRole},
		Spec: func(host.Host) (any, error) { return s.spec, nil },
	}, true)
	if err != nil || !s.config.Fill {
		return s.generators, err
	}
	tally, over := s.run.Counting("the store to be filled (see --keys and --fill)")
	defer over()
	if _, err := s.generators.AskCounting(ctx, request{Fill: true}, tally); err != nil {
		return nil, fmt.Errorf("bench: filling the store (--fill never skips this): %w", err)
	}
	return s.generators, s.converge(ctx)
}

func (s *subject) Watch(ctx context.Context) func(context.Context, uint64) result.Cost {
	before, ok := s.cluster.usage(ctx)
	return func(ctx context.Context, ops uint64) (cost result.Cost) {
		after, stillOK := s.cluster.usage(ctx)
		if s.used = nil; !ok || !stillOK {
			return cost
		}
		for i, n := range after {
			n.CPU, n.Restarts = max(n.CPU-before[i].CPU, 0), n.Restarts-before[i].Restarts
			s.used = append(s.used, n)
			cost.CPU += float64(n.CPU) / float64(max(ops, 1))
		}
		return cost
	}
}

func (s *subject) Audit(ctx context.Context, _ *load.Result) error {
	tally, over := s.run.Counting("the audit to read back the written keys")
	defer over()
	r := request{}
	if s.config.History != "" {
		r.Sample = s.run.Load.HistoryKeys
	}
	answers, err := s.generators.AskCounting(ctx, r, tally)
	s.crashes = s.cluster.crashes()
	if err != nil {
		return err
	}
	all := &findings{Cut: never}
	for i, answer := range answers {
		f := findings{Cut: never, Incomplete: fmt.Sprintf("the record of generator %d was lost with its host", i+1)}
		if answer != nil {
			f = findings{}
			if err := gob.NewDecoder(bytes.NewReader(answer)).Decode(&f); err != nil {
				return fmt.Errorf("bench: findings of generator %d: %w", i+1, err)
			}
		}
		all.add(&f)
	}
	if s.findings = all; s.config.History != "" {
		if err := saveHistory(s.config.History, &s.run.Load, all); err != nil {
			s.config.Unwritten(err)
		} else {
			s.saved = true
		}
	}
	return s.generators.Close()
}

func (s *subject) Close(bool) error {
	c := &s.cluster
	err := errors.Join(s.generators.Close(), c.each((*node).Kill))
	if c.mesh != nil {
		err = errors.Join(err, c.mesh.Close())
	}
	if s.touched && s.config.CleanUp {
		err = errors.Join(err, s.remove())
	}
	if c.remote != nil && c.remote != c.local {
		c.remote.close()
	}
	if c.local != nil {
		c.local.close()
	}
	return err
}

// remove deletes the run's keys from a running cluster.
func (s *subject) remove() error {
	c := &s.cluster
	defer s.run.Waiting(func() string { return "the load's keys to be removed" })()
	limit := removeLimit
	if s.findings == nil || s.findings.Incomplete != "" { // the user is waiting, or the cluster is down
		limit = prepareLimit
	}
	var err error
	for range 2 { // a late write, or a node that has just failed, can make one attempt fail
		if _, err = ask[bool](context.Background(), c.remote, "Remove", c.question, limit); err == nil {
			return nil
		}
	}
	return fmt.Errorf("bench: %s may still be in the cluster, and must be removed by hand: %w",
		c.question.Cluster.Namespace, err)
}
