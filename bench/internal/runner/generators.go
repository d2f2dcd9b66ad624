package runner

import (
	"bufio"
	"cmp"
	"context"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/hidden"
)

// Program describes how to start a generator process.
type Program struct {
	Path string   // a program on this machine, which is installed on each load host
	Args []string // its arguments, without the program's name
	// Greeting, if set, reads what the process prints before its first message.
	Greeting func(*bufio.Reader) error
	// Spec returns the value that the process's open function receives as JSON.
	Spec func(h host.Host) (any, error)
}

// Generators are the generator processes of a run. They are not safe for concurrent use.
type Generators struct {
	config *Config
	site   *host.Site
	all    []*generator
}

// generator is the parent's handle on one generator process.
type generator struct {
	host     host.Host
	part     load.Part
	process  host.Process
	out      *bufio.Reader
	messages *gob.Decoder
	mu       sync.Mutex // serializes orders
}

// StartGenerators spreads Config.Generators processes over the load hosts, at least one on each, and waits until their
// clients are open. If apart is true, each gets its own share of the keys, so that one clock times all operations on a
// key.
func StartGenerators(ctx context.Context, c *Config, site *host.Site, p Program, apart bool) (*Generators, error) {
	g := &Generators{config: c, site: site}
	parts := c.Load.Parts(max(c.Generators, len(site.Load)))
	for i, part := range parts {
		if apart {
			part.KeyShare, part.KeyShares = i, len(parts)
		}
		g.all = append(g.all, &generator{host: site.Load[i%len(site.Load)], part: part})
	}
	err := g.each(ctx, func(_ int, one *generator) error { return one.start(ctx, p) })
	if err == nil {
		defer context.AfterFunc(ctx, g.kill)()
		err = g.each(ctx, func(_ int, one *generator) error { return one.open(p, c.Load) })
	}
	if err != nil {
		return nil, errors.Join(err, g.Close())
	}
	return g, nil
}

func (g *generator) start(ctx context.Context, p Program) error {
	path, err := g.host.Install(ctx, p.Path)
	if err != nil {
		return err
	}
	process, err := g.host.Start(ctx, host.Command{Path: path, Args: append([]string{p.Path}, p.Args...)})
	if err == nil {
		g.process = process
		g.out = bufio.NewReader(process.Out())
		g.messages = gob.NewDecoder(g.out)
	}
	return err
}

func (g *generator) open(p Program, l load.Config) error {
	spec, err := p.Spec(g.host)
	if err == nil && p.Greeting != nil {
		err = p.Greeting(g.out)
	}
	if err != nil {
		return err
	}
	text, err := json.Marshal(spec)
	if err != nil {
		return err
	}
	l.Part = g.part
	_, err = g.call(order{Do: doOpen, Spec: text, Load: &l}, nil)
	if errors.Is(err, errGone) {
		return fmt.Errorf("it ended before it was ready (%w)", err)
	}
	return err
}

func (g *generator) send(o order) error {
	if o.Load != nil {
		o.Plan = *hidden.In(o.Load)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return json.NewEncoder(g.process.In()).Encode(o)
}

// errGone means that a generator process exited, or that its host was lost.
var errGone = errors.New("the process is gone")

func (g *generator) call(o order, pulse func(*load.Pulse) error) (message, error) {
	if err := g.send(o); err != nil {
		return message{}, fmt.Errorf("%w: %w", errGone, err)
	}
	return g.receive(pulse)
}

// receive passes each interval to pulse, until the final message arrives.
func (g *generator) receive(pulse func(*load.Pulse) error) (message, error) {
	for {
		var m message
		switch err := g.messages.Decode(&m); {
		case err != nil:
			return m, fmt.Errorf("%w: %w", errGone, err)
		case m.TimedOut:
			return m, Timeout{errors.New(m.Err)}
		case m.Err != "":
			return m, errors.New(m.Err)
		case m.Pulse == nil || pulse == nil:
			return m, nil
		}
		if err := pulse(m.Pulse); err != nil {
			return m, err
		}
	}
}

// each calls fn for all generators concurrently, and returns the first error.
func (g *Generators) each(ctx context.Context, fn func(int, *generator) error) error {
	return cmp.Or(await.Each(g.all, func(i int, one *generator) error {
		if err := fn(i, one); err != nil {
			return causeOf(ctx, fmt.Errorf("bench: generator %d on %s: %w", i+1, one.host.Name(), err))
		}
		return nil
	})...)
}

func (g *Generators) kill() {
	for _, one := range g.all {
		if one.process != nil {
			_ = one.process.Signal(syscall.SIGKILL)
		}
	}
}

// Host returns the host of generator i.
func (g *Generators) Host(i int) host.Host { return g.all[i].host }

// Ask sends a request to every generator and returns their answers. The answer of a lost host is nil. If ctx ends
// first, Ask kills the generators.
func (g *Generators) Ask(ctx context.Context, question any) ([][]byte, error) {
	return g.AskCounting(ctx, question, &Tally{})
}

// AskCounting is like Ask, and meanwhile adds the generators' tallies to sum.
func (g *Generators) AskCounting(ctx context.Context, question any, sum *Tally) ([][]byte, error) {
	request, err := json.Marshal(question)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, g.kill)()
	answers := make([][]byte, len(g.all))
	return answers, g.each(ctx, func(i int, one *generator) error {
		m, err := one.call(order{Do: doAsk, Request: request, Count: true}, nil)
		var last count
		for err == nil && m.Count != nil {
			sum.Total.Add(m.Count.Total - last.Total)
			sum.Done.Add(m.Count.Done - last.Done)
			last = *m.Count
			m, err = one.receive(nil)
		}
		if answers[i] = m.Answer; errors.Is(err, errGone) && g.site.Err() != nil {
			return nil
		}
		return err
	})
}

// Limits for the generator processes.
const (
	// beginIn is the delay before a load starts. It gives every generator time to receive its order.
	beginIn = 100 * time.Millisecond
	// exitLimit is how long a generator may take to report after an abort, or to exit after Close.
	exitLimit = 3 * time.Second
)

// Run is like load.Run, spread over the generators. If a load host is lost, it returns an error together with the
// result so far, whose ledger is incomplete and must not be audited.
func (g *Generators) Run(ctx context.Context, l load.Config) (*load.Result, error) {
	parts := l.Parts(len(g.all)) // a slice may use fewer clients than are open
	for i, one := range g.all {
		one.part.First, one.part.Clients = parts[i].First, parts[i].Clients
	}
	begin, err := g.begin(l)
	if err != nil {
		return nil, err
	}
	measuring := begin.Add(l.Warmup)
	if l.Started != nil {
		l.Started(measuring)
	}
	defer g.relay(ctx, l.Abort)()

	var mu sync.Mutex
	gather, shares := load.NewGather(l, parts, measuring), make([]*load.Share, len(g.all))
	err = g.each(context.Background(), func(i int, one *generator) error {
		sofar := newRemains(&l)
		m, err := one.receive(func(p *load.Pulse) error {
			mu.Lock()
			defer mu.Unlock()
			return errors.Join(gather.Pulse(p), sofar.add(p))
		})
		if shares[i] = m.Share; errors.Is(err, errGone) && g.site.Err() != nil {
			shares[i], _ = sofar.Share(0, 1)
		}
		return err
	})
	if slices.Contains(shares, nil) {
		return nil, err
	}
	out, failed := gather.End(shares)
	if err != nil {
		err = errors.New("the record of acknowledged writes was lost with a load host")
	}
	return out, cmp.Or(failed, err)
}

// begin orders the generators to start, and returns the time at which they do. Processes on this machine are told the
// time. Other hosts are told a delay, less half a round trip, because their clocks mean nothing here.
func (g *Generators) begin(l load.Config) (time.Time, error) {
	trips := make([]time.Duration, len(g.all))
	remote := len(g.config.LoadHosts) > 0
	if remote {
		if err := g.each(context.Background(), func(i int, one *generator) error {
			sent := time.Now()
			_, err := one.call(order{Do: doPing}, nil)
			trips[i] = time.Since(sent)
			return err
		}); err != nil {
			return time.Time{}, err
		}
		g.config.skew = slices.Max(trips)
	}
	begin := time.Now().Add(beginIn + slices.Max(trips))
	return begin, g.each(context.Background(), func(i int, one *generator) error {
		l := l
		if l.Part = one.part; !remote {
			l.Begin = begin
		}
		return one.send(order{Do: doRun, Load: &l, In: time.Until(begin) - trips[i]/2})
	})
}

// relay passes the end of ctx and the closing of abort on to the generators, until the caller calls done.
func (g *Generators) relay(ctx context.Context, abort <-chan struct{}) (done func()) {
	over, ended := make(chan struct{}), make(chan struct{})
	tell := func(do string) {
		for _, one := range g.all {
			_ = one.send(order{Do: do}) // Run notices a generator that is gone
		}
	}
	go func() {
		defer close(ended)
		stop := ctx.Done()
		var late <-chan time.Time
		for {
			select {
			case <-stop:
				tell(doStop)
				stop = nil
			case <-abort:
				tell(doAbort)
				abort, late = nil, time.After(exitLimit)
			case <-late:
				g.kill()
			case <-over:
				return
			}
		}
	}()
	return func() {
		close(over)
		<-ended
	}
}

// remains is the result of a generator as far as its intervals tell it. It stands in if the generator's host is lost.
type remains struct{ load.Result }

func newRemains(l *load.Config) *remains {
	return &remains{load.Result{Partial: true, Response: load.NewHistogram(), Timeline: &load.Timeline{},
		Ledger: load.NewLedger(load.Null, l.Values, 0)}}
}

func (r *remains) add(p *load.Pulse) error {
	i := &p.Interval
	if i.Start < 0 {
		return nil
	}
	r.Window, r.Ops = time.Duration(i.Start+i.Length), r.Ops+i.Ops
	r.Failed, r.Unknown = r.Failed+i.Failed, r.Unknown+i.Unknown
	if len(p.Response) == 0 {
		return nil
	}
	h, err := hdrhistogram.Decode(p.Response)
	if err == nil {
		r.Response.Merge(h)
	}
	return err
}

// Close ends the generator processes. It is safe to call more than once, and on nil.
func (g *Generators) Close() error {
	if g == nil {
		return nil
	}
	defer time.AfterFunc(exitLimit, g.kill).Stop()
	for _, one := range g.all {
		if one.process != nil {
			_ = one.process.In().Close()
		}
	}
	for _, one := range g.all {
		if one.process != nil {
			<-one.process.Exited()
			_ = one.process.Out().Close()
		}
	}
	return nil
}
