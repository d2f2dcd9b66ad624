package runner

import (
	"cmp"
	"context"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/hidden"
)

// This file is the generator process's side of the protocol. The parent writes orders as JSON to its standard input,
// and it answers with gob-encoded messages. It exits when its input is closed.

// order is one request to a generator process.
type order struct {
	Do   string
	Spec json.RawMessage `json:",omitempty"` // for doOpen
	Load *load.Config    `json:",omitempty"` // for doOpen and doRun
	Plan load.Plan       `json:",omitzero"`  // the hidden part of Load, which JSON omits
	// In is the delay until the load starts. It applies if Load.Begin is zero, because the parent has another clock.
	In      time.Duration `json:",omitempty"`
	Request []byte        `json:",omitempty"` // for doAsk
	// Count asks for counts before the answer to doAsk. An older parent would take one for the answer.
	Count bool `json:",omitempty"`
}

// The orders. Each gets one final message, except doStop and doAbort, which act on the running load.
const (
	doOpen  = "open"
	doPing  = "ping"
	doRun   = "run"
	doAsk   = "ask"
	doStop  = "stop"  // issue no more operations
	doAbort = "abort" // also stop waiting for those in flight
)

// message is one interval of a load if Pulse is set, the progress of a request if Count is set, and otherwise the final
// answer to an order.
type message struct {
	Pulse  *load.Pulse
	Count  *count
	Share  *load.Share
	Answer []byte
	Err    string

	TimedOut bool // Err is the text of a Timeout
}

// Timeout marks an error as a timeout. It is the only type of error that a generator process can pass to its parent.
type Timeout struct{ Err error }

func (t Timeout) Error() string { return t.Err.Error() }

// count is a reading of a generator's Tally. A generator sends one in each countEvery.
type count struct{ Done, Total int64 }

const countEvery = 250 * time.Millisecond

// Generate is the main function of a generator process. open connects the clients that l.Part selects.
func Generate(ctx context.Context, in io.Reader, out io.Writer,
	open func(ctx context.Context, spec json.RawMessage, l load.Config) (Generator, error)) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	jobs, messages := make(chan job), gob.NewEncoder(out)
	var garbled error
	go func() {
		garbled = readOrders(ctx, in, jobs)
		cancel()
		close(jobs)
	}()
	var g Generator
	defer func() {
		if g != nil {
			err = errors.Join(err, g.Close())
		}
	}()
	for j := range jobs {
		var m message
		var err error
		switch {
		case j.Do == doOpen && j.Load != nil && g == nil:
			if g, err = open(ctx, j.Spec, *j.Load); err != nil {
				g = nil
			}
		case j.Do == doPing:
		case j.Do == doRun && j.Load != nil && g != nil:
			m.Share, err = j.run(g, messages)
		case j.Do == doAsk && g != nil:
			m.Answer, err = j.answer(ctx, g, messages)
		default:
			err = fmt.Errorf("unexpected order %q; only paxbench itself, of the same version, starts this command", j.Do)
		}
		if err != nil {
			m.Err = err.Error()
			m.TimedOut = errors.As(err, new(Timeout))
		}
		if err := messages.Encode(&m); err != nil && ctx.Err() == nil {
			return fmt.Errorf("bench: generator: %w", err)
		}
	}
	return garbled
}

// job is an order with the means to end it.
type job struct {
	order
	stopped context.Context
	aborted <-chan struct{}
}

func readOrders(ctx context.Context, in io.Reader, jobs chan<- job) error {
	orders := json.NewDecoder(in)
	stop, abort := func() {}, func() {}
	defer func() { abort() }()
	for first := true; ; first = false {
		var j job
		if err := orders.Decode(&j.order); err == io.EOF && !first {
			return nil
		} else if err != nil {
			return fmt.Errorf("bench: generator: settings: %w", err)
		}
		if j.Load != nil {
			*hidden.In(j.Load) = j.Plan
		}
		switch j.Do {
		case doStop:
			stop()
			continue
		case doAbort:
			abort()
			continue
		case doRun:
			abort() // releases the previous load's contexts
			aborted, cancel := context.WithCancel(ctx)
			stopped, end := context.WithCancel(aborted)
			j.stopped, j.aborted, stop, abort = stopped, aborted.Done(), end, cancel
			if j.Load != nil && j.Load.Begin.IsZero() {
				j.Load.Begin = time.Now().Add(j.In)
			}
		}
		select {
		case jobs <- j:
		case <-ctx.Done():
			return nil
		}
	}
}

// answer handles a request, and meanwhile sends its progress to the parent.
func (j *job) answer(ctx context.Context, g Generator, messages *gob.Encoder) ([]byte, error) {
	if tallied, ok := g.(Tallied); ok && j.Count {
		t := tallied.Tally()
		t.Restart(0)
		var sender sync.WaitGroup
		defer sender.Wait()
		answering, answered := context.WithCancel(ctx)
		defer answered()
		sender.Go(func() {
			for await.Sleep(answering, countEvery) == nil {
				_ = messages.Encode(&message{Count: &count{t.Done.Load(), t.Total.Load()}}) // the answer would fail too
			}
		})
	}
	return g.Answer(ctx, j.Request)
}

// run generates one load, and sends its intervals to the parent.
func (j *job) run(g Generator, messages *gob.Encoder) (*load.Share, error) {
	var sent error
	var window sync.WaitGroup
	used := env.ProcessCPU()
	l := *j.Load
	l.Abort = j.aborted
	l.Started = func(measuring time.Time) {
		window.Go(func() {
			_ = await.Sleep(j.stopped, time.Until(measuring))
			used = env.ProcessCPU()
		})
	}
	l.Pulse = func(p *load.Pulse) { sent = cmp.Or(sent, messages.Encode(&message{Pulse: p})) }
	loaded, err := g.Run(j.stopped, l)
	if err = cmp.Or(err, sent); err != nil {
		return nil, err
	}
	window.Wait()
	return loaded.Share(env.ProcessCPU()-used, min(runtime.GOMAXPROCS(0), l.Own()))
}
