package await

import (
	"context"
	"time"
)

// WithIdleTimeout is like context.WithTimeout, but each call of Progress restarts the timeout. An exchange with a node
// may then take as many round trips and bytes as it needs, while a hung node is still noticed after limit.
func WithIdleTimeout(parent context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	inner, cancel := context.WithCancelCause(parent)
	c := &idleContext{Context: inner, parent: parent, limit: limit}
	c.timer = time.AfterFunc(limit, func() { cancel(context.DeadlineExceeded) })
	context.AfterFunc(inner, func() { c.timer.Stop() })
	return c, func() { cancel(nil) }
}

// Progress restarts the idle timeouts of ctx and its ancestors.
func Progress(ctx context.Context) {
	if c, ok := ctx.Value(idleKey{}).(*idleContext); ok && c.Err() == nil {
		c.timer.Reset(c.limit)
		Progress(c.parent)
	}
}

type idleKey struct{}

type idleContext struct {
	context.Context
	parent context.Context
	limit  time.Duration
	timer  *time.Timer
}

func (c *idleContext) Err() error {
	if context.Cause(c.Context) == context.DeadlineExceeded {
		return context.DeadlineExceeded
	}
	return c.Context.Err()
}

// Value skips the embedded context. Otherwise a derived context would attach to it, and report context.Canceled.
func (c *idleContext) Value(key any) any {
	if key == (idleKey{}) {
		return c
	}
	return c.parent.Value(key)
}
