package own

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/bench/internal/launch"
	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/internal/ops/admin"
)

// GenerateCommand is the subcommand that runs Generate.
const GenerateCommand = "generate"

// Connect reads the keys' initial versions, fills the store and opens the load's sessions.
func (r *Subject) Connect(ctx context.Context) (_ runner.Clients, err error) {
	c := r.config
	r.duels.before = r.readDuels(ctx)
	defer func() {
		timedOut := errors.Is(err, client.ErrTimeout) || errors.As(err, new(runner.Timeout))
		if timedOut && r.duels.check(r.readDuels(ctx)) {
			err = fmt.Errorf("%w (%w)", r.duels.livelock, err)
		}
	}()
	if err = r.prepareStore(ctx); err != nil {
		return nil, err
	}
	if c.Generators > 1 || r.program != nil || !r.site.Load[0].Direct() {
		err = r.startGenerators(ctx)
	} else if err = r.fill(ctx); err == nil {
		err = r.openClients(ctx)
	}
	if err != nil {
		return nil, err
	}
	if hook := c.Hooks.Cluster; hook != nil {
		hook(r.cluster)
	}
	return r, nil
}

func (r *Subject) openClients(ctx context.Context) error {
	c := r.config
	over := c.Waiting(func() string { return "the cluster to open the clients' sessions" })
	targets, err := dial(ctx, r.clientView(), r.routes(), c.Load)
	if over(); err != nil {
		return r.refused(ctx, err)
	}
	r.clients = &clients{targets: targets}
	if hook := c.Hooks.Target; hook != nil {
		for i, t := range targets {
			targets[i] = hook(t)
		}
	}
	if !c.Sliced {
		r.clients.recording, err = r.record("history")
	}
	return err
}

func (r *Subject) startGenerators(ctx context.Context) (err error) {
	c := r.config
	p := runner.Program{Path: cmp.Or(c.Binary, host.SelfBinary), Args: []string{GenerateCommand}}
	if r.program != nil {
		p = runner.Program{Path: r.program.path, Args: programArgs,
			Greeting: func(out *bufio.Reader) error { return new(program).read(out) }}
	}
	p.Spec = func(h host.Host) (any, error) {
		s := spec{Cluster: r.nodes.Cluster, Addrs: r.clientView().Addrs, Routes: r.routes(),
			Ops: historyOps / uint64(max(c.Generators, len(r.site.Load)))}
		switch {
		case c.Sliced:
		case h.Direct():
			s.Dir = c.Dir
		default:
			s.Dir = h.Dir()
		}
		if r.credentials == "" {
			return s, nil
		}
		files := certs.Beside(r.credentials)
		for _, path := range []*string{&files.Cert, &files.Key, &files.Authority} {
			there, err := h.Install(ctx, *path)
			if err != nil {
				return nil, err
			}
			*path = there
		}
		s.TLS = &files
		return s, nil
	}
	if r.generators, err = runner.StartGenerators(ctx, c.Config, r.site, p, c.ManyClocks()); err != nil {
		return r.refused(ctx, err)
	}
	if r.program != nil {
		return r.setUp(ctx)
	}
	return r.fill(ctx)
}

// clientView returns the nodes at the addresses that the load uses, which may be fault-injecting proxies. The
// benchmark's own queries bypass the proxies. It leaves out a node of another cluster.
func (r *Subject) clientView() admin.Nodes {
	view := r.nodes
	if r.cluster != nil {
		view.Addrs = r.cluster.ClientAddrs()
	}
	for _, m := range r.members {
		if m.Err == admin.ErrForeign {
			view.Addrs = slices.DeleteFunc(slices.Clone(view.Addrs), func(addr string) bool { return addr == m.Addr })
		}
	}
	return view
}

// routes returns the addresses for the clients at each place.
func (r *Subject) routes() map[int][]string {
	all := map[int][]string{}
	for _, node := range r.config.Load.Places {
		all[node] = launch.AddrsFrom(r.cluster, node)
	}
	return all
}

// Run implements runner.Clients.
func (r *Subject) Run(ctx context.Context, l load.Config) (*load.Result, error) {
	var driver runner.Clients = r.clients
	if r.generators != nil {
		driver = r.generators
	}
	plan := hidden.In(&l)
	plan.KeyPrefix = r.config.keyPrefix()
	plan.InsertsMax = r.guard.insertsMax
	r.base.setPurgedVersions(plan)
	ctx, release := r.guarded(ctx)
	loaded, err := driver.Run(ctx, l)
	release()
	if err == nil {
		r.guard.checkInserts(loaded)
	}
	if r.config.Sliced { // a slice cannot record the reason, so fail the run
		err = cmp.Or(r.guard.tripped, err)
	}
	if r.ran = err == nil; r.ran {
		err = r.filled.addTo(loaded.Ledger)
	}
	return loaded, err
}

// endLoad collects the clients' counters and histories, and closes them.
func (r *Subject) endLoad(ctx context.Context) error {
	if r.clients != nil {
		r.traffic = r.clients.traffic()
	}
	if r.generators != nil {
		answers, err := ask[trace](ctx, r.generators, request{}, &runner.Tally{})
		if err != nil {
			return err
		}
		for i, t := range answers {
			r.traffic = r.traffic.plus(t.traffic)
			if err := r.fetchHistory(ctx, i, t.History); err != nil {
				return err
			}
		}
	}
	for _, rec := range r.recordings {
		rec.end()
	}
	return r.disconnect()
}

// fetchHistory adds the history of generator i to the run's. Histories are merged only if one clock timed them.
func (r *Subject) fetchHistory(ctx context.Context, i int, path string) (err error) {
	switch {
	case path == "":
		return nil
	case r.config.ManyClocks():
		_, err = r.record(fmt.Sprintf("history-part-%d", i+1))
	case i == 0:
		_, err = r.record("history")
	}
	if err != nil {
		return err
	}
	rec, h := r.recordings[len(r.recordings)-1], r.generators.Host(i)
	f, err := h.Open(ctx, path, 0)
	if err == nil {
		err = errors.Join(rec.writer.Merge(bufio.NewReaderSize(f, 1<<20), int64(load.ClockSlack)), f.Close())
	}
	if err == nil && h.Direct() {
		err = os.Remove(path)
	}
	rec.err = errors.Join(rec.err, err) // reported with the verdict
	return nil
}

// disconnect closes the clients, if they are open.
func (r *Subject) disconnect() (err error) {
	if r.clients != nil {
		err = r.clients.Close()
	}
	err = errors.Join(err, r.generators.Close())
	r.clients, r.generators = nil, nil
	return err
}

// ask sends a request to all generators, and decodes their answers.
func ask[T any](ctx context.Context, g *runner.Generators, r request, tally *runner.Tally) ([]T, error) {
	texts, err := g.AskCounting(ctx, r, tally)
	if err != nil {
		return nil, err
	}
	answers := make([]T, len(texts))
	for i, text := range texts {
		if text == nil {
			return nil, fmt.Errorf("bench: load host %s was lost", g.Host(i).Name())
		}
		if err := json.Unmarshal(text, &answers[i]); err != nil {
			return nil, err
		}
	}
	return answers, nil
}
