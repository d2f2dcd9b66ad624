package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/load"
)

// EndLimit bounds how long Run takes after Config.Stop was closed. Those who send SIGTERM often send SIGKILL 30 seconds later.
const EndLimit = 30 * time.Second

// Shares of EndLimit. What remains is for ending the nodes and removing their data.
const (
	stoppedDrain  = 5 * time.Second  // for what is under way when the load is told to end
	stoppedChecks = 20 * time.Second // until the last check ends, from when the load is told to
	stoppedNode   = 3 * time.Second  // for a node to end in good order
)

// stopped reports whether the run was told to end.
func (r *run) stopped() bool {
	select {
	case <-r.config.Stop:
		return true
	default:
		return false
	}
}

// salvage decides what becomes of a run that err ended after its load. One that was told to end has a result all the same: what was
// measured counts, and what was not checked is said to be so.
func (r *run) salvage(ctx context.Context, err error) error {
	if err == nil || ctx.Err() != nil || r.loaded == nil || !r.stopped() {
		return err
	}
	v := &r.verdict
	v.findings = slices.DeleteFunc(v.findings, func(f *load.Findings) bool { return f == nil })
	v.unfinished, _, _ = strings.Cut(err.Error(), "\n")
	if errors.Is(err, ErrInterrupted) {
		v.unfinished = fmt.Sprintf("the checks would have needed more than %s", stoppedChecks)
	}
	return nil
}

// stopNodes ends all nodes in good order, if they do not take too long.
func (r *run) stopNodes() error {
	if r.stopped() {
		return r.cluster.StopWithin(stoppedNode)
	}
	return r.cluster.Stop()
}

// within gives what fn does, or the cause of the end of ctx if that comes first. fn then goes on by itself, and must not touch what
// others use.
func within[T any](ctx context.Context, fn func() (T, error)) (T, error) {
	type outcome struct {
		value T
		err   error
	}
	done := make(chan outcome, 1)
	go func() {
		value, err := fn()
		done <- outcome{value, err}
	}()
	select {
	case o := <-done:
		return o.value, o.err
	case <-ctx.Done():
		var none T
		return none, context.Cause(ctx)
	}
}
