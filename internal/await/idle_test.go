package await

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// TestIdleTimeout checks that progress keeps nested contexts alive, and that silence ends them as a deadline would.
// Commands tell a timeout from an interruption by the error.
func TestIdleTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outer, cancel := WithIdleTimeout(t.Context(), time.Second)
		defer cancel()
		inner, cancel := WithIdleTimeout(outer, time.Minute)
		defer cancel()
		derived, cancel := context.WithCancel(inner)
		defer cancel()
		for range 10 {
			if err := Sleep(derived, 900*time.Millisecond); err != nil {
				t.Fatal(err)
			}
			Progress(derived)
		}
		last := time.Now()
		if <-derived.Done(); time.Since(last) != time.Second {
			t.Errorf("the context ended after %v of silence", time.Since(last))
		}
		for i, ctx := range []context.Context{outer, inner, derived} {
			if ctx.Err() != context.DeadlineExceeded || context.Cause(ctx) != context.DeadlineExceeded {
				t.Errorf("context %d: error %v, cause %v", i, ctx.Err(), context.Cause(ctx))
			}
		}
		canceled, cancel := WithIdleTimeout(t.Context(), time.Second)
		if cancel(); canceled.Err() != context.Canceled {
			t.Errorf("after cancel: %v", canceled.Err())
		}
	})
}
