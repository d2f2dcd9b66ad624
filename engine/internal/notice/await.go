package notice

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/engine/api"
)

// Pending is the error with which a state machine answers a query for news that it does not have yet. It closes the
// channel when it has some.
type Pending <-chan struct{}

func (Pending) Error() string { return "nothing has changed yet" }

// ErrFull means that a node is healthy, but serves no further watch.
var ErrFull = fmt.Errorf("the node has too many watches, or too many different prefixes: %w", api.ErrBusy)

// AwaitTime is the longest that Await waits for news. A caller that hears nothing for much longer has lost its node.
const AwaitTime = 3 * time.Second

// Await runs the query req with read, and then waits for news if the state machine has none.
func Await(ctx context.Context, read func(context.Context, []byte) ([]byte, error), req []byte) error {
	poll, cancel := context.WithTimeout(ctx, AwaitTime) // a slow read must not make the answer late
	defer cancel()
	_, err := read(ctx, req)
	news, ok := errors.AsType[Pending](err)
	if !ok {
		return err
	}
	select {
	case <-news:
		return nil
	case <-poll.Done():
		return ctx.Err()
	}
}
