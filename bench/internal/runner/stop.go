package runner

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/internal/rounds"
	"github.com/paxbench/paxbench/internal/await"
)

// These timeouts divide up bench.EndLimit. The remaining time is for stopping the nodes and removing their data.
const (
	stoppedDrain  = 5 * time.Second  // for operations in flight to complete
	stoppedChecks = 20 * time.Second // for all checks to finish, counted from the stop request
	StoppedNode   = 3 * time.Second  // for a node to shut down gracefully
)

// Stopped reports whether Config.Stop has been closed.
func (c *Config) Stopped() bool { return await.Closed(c.Stop) }

// salvage handles an error that occurred after the load. If the user stopped the run or a host was lost, salvage marks
// the audit as unfinished and returns nil, so that the measurements are still reported.
func (r *Session) salvage(ctx context.Context, err error) error {
	if err == nil || ctx.Err() != nil || r.loaded == nil || !r.config.Stopped() && r.lost() == nil {
		return err
	}
	r.unfinished, _, _ = strings.Cut(err.Error(), "\n")
	if errors.Is(err, ErrInterrupted) {
		r.unfinished = fmt.Sprintf("the checks would have needed more than %s", stoppedChecks)
	}
	return nil
}

// ErrInterrupted is returned if a run is stopped before it has anything to report.
var ErrInterrupted = rounds.ErrInterrupted

// UntilStopped returns a child of ctx that is canceled with the cause ErrInterrupted when stop is closed.
func UntilStopped(ctx context.Context, stop <-chan struct{}) (context.Context, context.CancelFunc) {
	return AfterStop(ctx, stop, 0)
}

// AfterStop is like UntilStopped, but waits for limit after stop is closed before it cancels the context.
func AfterStop(ctx context.Context, stop <-chan struct{}, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	if stop != nil {
		go func() {
			select {
			case <-stop:
				if await.Sleep(ctx, limit) == nil {
					cancel(ErrInterrupted)
				}
			case <-ctx.Done():
			}
		}()
	}
	return ctx, func() { cancel(nil) }
}
