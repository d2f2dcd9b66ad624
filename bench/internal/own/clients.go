package own

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strconv"

	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/engine/workload"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// clients are the sessions of one process.
type clients struct {
	targets   []load.Target
	recording *recording // nil if no history is recorded
}

func (c *clients) Run(ctx context.Context, l load.Config) (*load.Result, error) {
	if c.recording != nil {
		l.History = c.recording.writer
		defer c.recording.end()
	}
	return load.Run(ctx, l, c.targets[:min(l.Targets(), len(c.targets))]) // a slice may use fewer clients
}

func (c *clients) Close() error { return load.Close(c.targets) }

// traffic sums some of the clients' client.Stats.
type traffic struct{ Resent, Busy, Commands, WaitNanos uint64 }

func (t traffic) plus(o traffic) traffic {
	return traffic{t.Resent + o.Resent, t.Busy + o.Busy, t.Commands + o.Commands, t.WaitNanos + o.WaitNanos}
}

func (c *clients) traffic() (sum traffic) {
	for _, t := range c.targets {
		if own, ok := t.(interface{ Stats() client.Stats }); ok {
			s := own.Stats()
			sum = sum.plus(traffic{s.Resends, s.Busy, s.Commands, s.WaitNanos})
		}
	}
	return sum
}

// spec tells a generator process which cluster to load.
type spec struct {
	Cluster wire.ClusterID
	Addrs   []string
	Routes  map[int][]string // see dial
	TLS     *certs.Files
	Dir     string // where to write the history; "" records none
	Ops     uint64 // see history.Limits
}

// request is a question to a generator. If Fill is set, the answer is the number of keys written. SetUp has no answer.
// Otherwise the answer is a trace.
type request struct{ Fill, SetUp bool }

// trace is a generator's account of its loads.
type trace struct {
	traffic
	History string // the path of the history on the generator's host
}

// generator implements runner.Generator.
type generator struct {
	clients
	nodes  admin.Nodes
	load   load.Config
	filled filled
	tally  runner.Tally
}

// Tally implements runner.Tallied.
func (g *generator) Tally() *runner.Tally { return &g.tally }

// Generate is the main function of a generator process.
func Generate(ctx context.Context, in io.Reader, out io.Writer) error {
	return generate(ctx, in, out, nil)
}

func generate(ctx context.Context, in io.Reader, out io.Writer, w *workload.Workload) error {
	open := func(ctx context.Context, spec json.RawMessage, l load.Config) (runner.Generator, error) {
		l.Workload = w
		return openGenerator(ctx, spec, l)
	}
	return runner.Generate(ctx, in, out, open)
}

func openGenerator(ctx context.Context, text json.RawMessage, l load.Config) (_ runner.Generator, err error) {
	var s spec
	if err := json.Unmarshal(text, &s); err != nil {
		return nil, err
	}
	g := &generator{nodes: admin.Nodes{Cluster: s.Cluster, Addrs: s.Addrs}, load: l}
	if s.TLS != nil {
		if g.nodes.TLS, err = s.TLS.Load(); err != nil {
			return nil, err
		}
	}
	if s.Dir != "" {
		path := filepath.Join(s.Dir, fmt.Sprintf("history-part-%d", l.Part.First+1))
		if g.recording, err = newRecording(path, historyHead(&l), s.Ops); err != nil {
			return nil, err
		}
	}
	g.targets, err = dial(ctx, g.nodes, s.Routes, l)
	if errors.Is(err, client.ErrTimeout) {
		err = runner.Timeout{Err: err}
	}
	return g, err
}

func (g *generator) Run(ctx context.Context, l load.Config) (*load.Result, error) {
	l.Workload = g.load.Workload
	loaded, err := g.clients.Run(ctx, l)
	if err == nil {
		err = g.filled.addTo(loaded.Ledger)
	}
	return loaded, err
}

func (g *generator) Answer(ctx context.Context, text []byte) ([]byte, error) {
	var r request
	if err := json.Unmarshal(text, &r); err != nil {
		return nil, err
	}
	if r.SetUp {
		return nil, g.setUp(ctx)
	}
	if r.Fill {
		var err error
		if g.load.Part.First == 0 {
			g.filled, err = fill(ctx, g.nodes, &g.load, &g.tally)
		}
		return strconv.AppendUint(nil, g.filled.keys, 10), err
	}
	t := trace{traffic: g.traffic()}
	if g.recording != nil {
		if g.recording.end(); g.recording.err != nil {
			return nil, g.recording.err
		}
		t.History = g.recording.path
	}
	return json.Marshal(t)
}
