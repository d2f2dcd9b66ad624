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

// EndLimit is the longest that Run takes to return after Config.Stop is closed. Process supervisors often send SIGKILL
// 30 seconds after SIGTERM.
const EndLimit = 30 * time.Second

// These timeouts divide up EndLimit. The remaining time is for stopping the nodes and removing their data.
const (
	stoppedDrain  = 5 * time.Second  // for operations in flight to complete
	stoppedChecks = 20 * time.Second // for all checks to finish, counted from the stop request
	stoppedNode   = 3 * time.Second  // for a node to shut down gracefully
)

// stopped reports whether Config.Stop has been closed.
func (r *run) stopped() bool {
	select {
	case <-r.config.Stop:
		return true
	default:
		return false
	}
}

// salvage handles an error that occurred after the load. If the user stopped the run, salvage marks the audit as
// unfinished and returns nil, so that the measurements are still reported. Otherwise it returns err.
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

// stopNodes shuts down all nodes gracefully, with a short timeout if the user stopped the run.
func (r *run) stopNodes() error {
	if r.stopped() {
		return r.cluster.StopWithin(stoppedNode)
	}
	return r.cluster.Stop()
}

// within returns the result of fn, or the cause of ctx if ctx is done first. In that case fn keeps running in the
// background, so it must not touch shared state.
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
