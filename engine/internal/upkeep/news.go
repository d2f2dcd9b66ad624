package upkeep

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/engine/api"
)

// NewsPending is the error with which a state machine answers a query for news that it does not have yet. It closes the
// channel when it has some.
type NewsPending <-chan struct{}

func (NewsPending) Error() string { return "nothing has changed yet" }

// ErrTooManyWatches means that a node is healthy, but serves no further watch.
var ErrTooManyWatches = fmt.Errorf("the node has too many watches, or too many different prefixes: %w", api.ErrBusy)

// NewsWait is the longest that AwaitNews waits for news. A caller that hears nothing for much longer has lost its node.
const NewsWait = 3 * time.Second

// AwaitNews runs the query req with read, and then waits for news if the state machine has none.
func AwaitNews(ctx context.Context, read func(context.Context, []byte) ([]byte, error), req []byte) error {
	poll, cancel := context.WithTimeout(ctx, NewsWait) // a slow read must not make the answer late
	defer cancel()
	_, err := read(ctx, req)
	news, ok := errors.AsType[NewsPending](err)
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
