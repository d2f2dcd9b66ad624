package bench

import (
	"bufio"
	"context"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/wire"
)

// GenerateCommand is the subcommand that runs a load generator process. The process reads two JSON values from standard
// input: a generateSpec and, once all generators are ready, a generateBegin. It writes gob-encoded generateMessages to
// standard output. Closing its input ends the load.
const GenerateCommand = "generate"

// GeneratorsMax is the maximum value of Config.Generators.
const GeneratorsMax = 64

type generateSpec struct {
	Cluster uint64
	Addrs   []string
	TLS     string // see Config.TLS
	Load    load.Config
	History string // path of the history file to write
	Ops     uint64 // see history.Limits
}

type generateBegin struct{ Begin time.Time }

// generateMessage is a message from a generator to its parent. It reports that the sessions are open (Ready), one
// interval of load (Pulse), or the final result (Share).
type generateMessage struct {
	Ready        bool
	Pulse        *load.Pulse
	Share        *load.Share
	Resent, Busy uint64
}

// beginIn is the delay between the last generator becoming ready and the start of the load. It gives every generator
// time to receive the start time.
const beginIn = 100 * time.Millisecond

// Generate is the main function of a generator process.
func Generate(ctx context.Context, in io.Reader, out io.Writer) error {
	var spec generateSpec
	orders, messages := json.NewDecoder(in), gob.NewEncoder(out)
	if err := orders.Decode(&spec); err != nil {
		return fmt.Errorf("bench: generator: settings: %w", err)
	}
	nodes := cluster.Nodes{Cluster: wire.ClusterID(spec.Cluster), Addrs: spec.Addrs}
	if spec.TLS != "" {
		var err error
		if nodes.TLS, err = certs.Beside(spec.TLS).Load(); err != nil {
			return err
		}
	}
	targets, err := dial(ctx, nodes, spec.Load)
	if err != nil {
		return err
	}
	var begin generateBegin
	err = messages.Encode(&generateMessage{Ready: true})
	if err == nil {
		err = orders.Decode(&begin)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("bench: generator: %w", err), closeTargets(targets))
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		_, _ = io.Copy(io.Discard, io.MultiReader(orders.Buffered(), in))
		cancel() // the parent closed the pipe or died
	}()
	draining, enough := AfterStop(context.Background(), ctx.Done(), stoppedDrain)
	defer enough()
	var sent error
	var used time.Duration
	var window sync.WaitGroup
	c := spec.Load
	c.Begin, c.Abort = begin.Begin, draining.Done()
	rec, err := newRecording(spec.History, historyHead(&c), spec.Ops)
	if err != nil {
		return errors.Join(err, closeTargets(targets))
	}
	c.History = rec.writer
	c.Started = func(measuring time.Time) {
		window.Go(func() {
			time.Sleep(time.Until(measuring))
			used = env.ProcessCPU()
		})
	}
	c.Pulse = func(p *load.Pulse) { sent = errors.Join(sent, messages.Encode(&generateMessage{Pulse: p})) }
	loaded, err := load.Run(ctx, c, targets)
	rec.end()
	if err = errors.Join(err, rec.err); err != nil {
		return errors.Join(err, closeTargets(targets))
	}
	window.Wait()
	share, err := loaded.Share(env.ProcessCPU()-used, min(runtime.GOMAXPROCS(0), c.Own()))
	last := generateMessage{Share: share}
	last.Resent, last.Busy = retries(targets)
	return errors.Join(sent, err, closeTargets(targets), messages.Encode(&last))
}

// generator is the parent's handle on a generator process.
type generator struct {
	*cluster.Piped
	history  string
	messages *gob.Decoder
	last     generateMessage
}

// generate is like load.Run, but spreads the load over Config.Generators processes. It passes the start of the
// measurement window to c.Started. Canceling soft ends the load gracefully; canceling hard kills the generators.
func (r *run) generate(hard, soft context.Context, c load.Config) (*load.Result, error) {
	var err error
	if r.recording, err = r.record(); err != nil {
		return nil, err
	}
	defer r.recording.end()
	parts := c.Parts(r.config.Generators)
	all := make([]*generator, len(parts))
	defer func() {
		for _, g := range all {
			if g != nil {
				g.End()
			}
		}
	}()
	for i, part := range parts {
		g, err := r.startGenerator(c, part, fmt.Sprintf("%s-part-%d", r.recording.path, i+1), len(parts))
		if err != nil {
			return nil, fmt.Errorf("bench: generator %d: %w", i+1, err)
		}
		all[i] = g
	}
	release := context.AfterFunc(hard, func() {
		for _, g := range all {
			_ = g.Kill()
		}
	})
	defer release()
	for i, g := range all {
		if err := g.ready(); err != nil {
			return nil, fmt.Errorf("bench: generator %d: %w", i+1, err)
		}
	}
	begin := time.Now().Add(beginIn)
	for _, g := range all {
		if err := json.NewEncoder(g.In).Encode(generateBegin{begin}); err != nil {
			return nil, fmt.Errorf("bench: generator: %w", err)
		}
	}
	measuring := begin.Add(c.Warmup)
	c.Started(measuring)
	releaseSoft := context.AfterFunc(soft, func() {
		for _, g := range all {
			_ = g.In.Close()
		}
	})
	defer releaseSoft()
	out, err := r.gather(c, parts, all, measuring)
	if err == nil {
		r.recording.merge(all)
	}
	return out, err
}

// merge appends the generators' histories to rec. Read errors are saved in rec.err and reported with the verdict.
func (rec *recording) merge(all []*generator) {
	for _, g := range all {
		f, err := os.Open(g.history)
		if err == nil {
			err = errors.Join(rec.writer.Merge(bufio.NewReaderSize(f, 1<<20), int64(load.ClockSlack)), f.Close(),
				os.Remove(g.history))
		}
		rec.err = errors.Join(rec.err, err)
	}
}

// gather collects the generators' messages until all generators have finished.
func (r *run) gather(c load.Config, parts []load.Part, all []*generator, measuring time.Time) (*load.Result, error) {
	gather := load.NewGather(c, parts, measuring)
	var mu sync.Mutex
	var wait sync.WaitGroup
	errs := make([]error, len(all))
	for i, g := range all {
		wait.Go(func() {
			errs[i] = g.listen(func(p *load.Pulse) error {
				mu.Lock()
				defer mu.Unlock()
				return gather.Pulse(p)
			})
		})
	}
	wait.Wait()
	shares := make([]*load.Share, len(all))
	for i, g := range all {
		if errs[i] != nil {
			return nil, fmt.Errorf("bench: generator %d: %w", i+1, errs[i])
		}
		shares[i] = g.last.Share
		r.resent, r.busy = r.resent+g.last.Resent, r.busy+g.last.Busy
	}
	return gather.End(shares)
}

func (r *run) startGenerator(c load.Config, part load.Part, file string, parts int) (*generator, error) {
	p, err := cluster.StartSelf(r.config.Binary, GenerateCommand)
	if err != nil {
		return nil, err
	}
	g := &generator{Piped: p, history: file, messages: gob.NewDecoder(bufio.NewReader(p.Out))}
	c.Part = part
	if err := json.NewEncoder(g.In).Encode(generateSpec{uint64(r.nodes.Cluster), r.clientView().Addrs, r.credentials, c,
		file, historyOps / uint64(parts)}); err != nil {
		g.End()
		return nil, fmt.Errorf("it ended before it was ready: %w", err)
	}
	return g, nil
}

func (g *generator) ready() error {
	var m generateMessage
	if err := g.messages.Decode(&m); err != nil {
		return fmt.Errorf("it ended before it was ready: %w", err)
	}
	return nil
}

// listen calls pulse for each interval that the generator reports, until its final message arrives.
func (g *generator) listen(pulse func(*load.Pulse) error) error {
	for {
		var m generateMessage
		if err := g.messages.Decode(&m); err != nil {
			return fmt.Errorf("it exited before the load was over: %w", err)
		}
		if m.Share != nil {
			g.last = m
			return nil
		}
		if m.Pulse != nil {
			if err := pulse(m.Pulse); err != nil {
				return err
			}
		}
	}
}
