// Package await holds the ways to wait that the standard library lacks.
package await

import (
	"context"
	"sync"
	"time"
)

// Sleep waits for d, or until ctx ends. If ctx has ended, it returns the cause.
func Sleep(ctx context.Context, d time.Duration) error {
	if d > 0 { // timers of zero length on several threads have crashed the race detector under synctest
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// Closed reports whether c is closed, without waiting. Nothing may be sent on c.
func Closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Each calls fn for all items concurrently, waits for the calls to return, and returns their errors in the items' order.
func Each[T any](items []T, fn func(i int, item T) error) []error {
	errs := make([]error, len(items))
	var wait sync.WaitGroup
	for i, item := range items {
		wait.Go(func() { errs[i] = fn(i, item) })
	}
	wait.Wait()
	return errs
}

// Offer sends v on c if that needs no waiting, and reports whether it did.
func Offer[T any](c chan<- T, v T) bool {
	select {
	case c <- v:
		return true
	default:
		return false
	}
}

// Every calls fn once in each period until done is closed.
func Every(done <-chan struct{}, period time.Duration, fn func()) {
	for ticks := time.Tick(period); ; {
		select {
		case <-ticks:
			fn()
		case <-done:
			return
		}
	}
}
