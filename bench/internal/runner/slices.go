package runner

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
)

// Open starts a cluster that is measured in slices. It returns the session even if it fails, and the caller must close
// it. took is the time from starting the nodes until they had a leader.
func Open(ctx context.Context, c *Config, s Subject) (r *Session, took time.Duration, err error) {
	c.Sliced = true
	r = &Session{config: c, subject: s}
	if err := r.prepare(ctx); err != nil {
		return r, 0, err
	}
	begun := time.Now()
	err = s.Start(ctx, r.site)
	return r, time.Since(begun), err
}

// applyGrace is how long to wait after a slice for the followers to apply its last commands.
const applyGrace = 5 * time.Millisecond

// Slice runs one load on the idle cluster, and returns it with its cost per operation. The first call opens the
// clients.
func (r *Session) Slice(ctx context.Context, l load.Config) (*load.Result, result.Cost, error) {
	select {
	case err := <-r.subject.Failed():
		return nil, result.Cost{}, cmp.Or(r.lost(), err)
	default:
	}
	if err := r.Connect(ctx); err != nil {
		return nil, result.Cost{}, err
	}
	watched := r.subject.Watch(ctx)
	l.Series, l.Abort = r.slices, ctx.Done()
	r.slices++
	if r.loaded != nil {
		l.From = r.loaded.Reached
	}
	loaded, err := r.runLoad(ctx, l)
	time.Sleep(applyGrace)
	cost := watched(ctx, counted(loaded))
	if err == nil && r.loaded != nil {
		err = r.loaded.Ledger.Merge(loaded.Ledger)
		loaded.Ledger = r.loaded.Ledger
	}
	if err = cmp.Or(r.lost(), err); err != nil {
		return nil, cost, err
	}
	r.loaded = loaded
	return loaded, cost, nil
}

// AssessedSlice is like Slice, but returns a record in which the load's figures and the validity are set. The validity
// also covers the machine, which takes some milliseconds and needs a slice of at least a second to be exact.
func (r *Session) AssessedSlice(ctx context.Context, l load.Config, limits load.Limits) (*result.Result, error) {
	if err := r.Connect(ctx); err != nil {
		return nil, err
	}
	usage, measured := env.ReadUsage(), r.site.Measure(ctx)
	r.site.Throttling(ctx) // discards the earlier counts
	loaded, cost, err := r.Slice(ctx, l)
	if err != nil {
		return nil, err
	}
	r.window.span, r.window.hosts, r.window.cost = env.ReadUsage().Since(usage), measured(), cost
	out := result.New(loaded, limits)
	out.Link = r.window.link
	out.Cost = cost
	out.Timeout = int64(r.config.Timeout)
	out.Validity.Add(out.Contradictions()...)
	out.Throttling = r.site.Throttling(ctx)
	r.assessCPU(out)
	noteThrottling(out)
	return out, ctx.Err()
}

// Audit closes the clients and audits the writes of all slices.
func (r *Session) Audit(ctx context.Context) (*result.Safety, error) {
	out := &result.Result{Safety: result.Safety{Verdict: result.Unchecked, Linearizable: result.Unchecked}}
	if r.loaded == nil {
		return &out.Safety, nil
	}
	r.clients = nil
	r.endDelay(ctx)
	if err := r.subject.Audit(ctx, r.loaded); err != nil {
		return nil, err
	}
	r.config.Record(&out.Config)
	r.subject.Report(out)
	r.reportDelay(out)
	r.addChecks(&out.Safety)
	if r.system = out.System; out.Safety.Apart != "" && out.Safety.Verdict != result.Violated {
		return nil, errors.New("bench: " + out.Safety.Apart)
	}
	return &out.Safety, nil
}

// Describe returns a record in which only Config, Env, Hosts and, after Audit, System are set.
func (r *Session) Describe() *result.Result {
	out := &result.Result{Config: result.ConfigOf(&r.config.Load), Env: r.env, Hosts: r.site.Report(), System: r.system}
	r.config.Record(&out.Config)
	return out
}

// Close stops the nodes. It removes their data unless safety, the result of Audit, shows a violation or err is a
// failure. It returns err joined with any errors from closing.
func (r *Session) Close(safety *result.Safety, err error) error {
	if errors.Is(err, context.Canceled) {
		err = ErrInterrupted
	} else if err != nil {
		select {
		case exit := <-r.subject.Failed(): // the likely cause
			err = errors.Join(err, exit)
		default:
		}
	}
	good := err == nil && (safety == nil || safety.Verdict != result.Violated)
	return errors.Join(err, r.clean(good || errors.Is(err, ErrInterrupted)))
}
