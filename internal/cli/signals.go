package cli

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"
)

// Interruptible returns a context that is canceled by Ctrl-C or SIGTERM. It is for commands that have no partial result
// to report. They pass their error through Interrupted to get exit code 130.
func Interruptible() (ctx context.Context, release func()) {
	return signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
}

func Interrupted(ctx context.Context, err error) error {
	if err == nil || ctx.Err() == nil {
		return err
	}
	return Exit(ExitInterrupted, fmt.Errorf("interrupted: %w", err))
}

// repeatedWithin is the time after the first signal during which further signals are ignored as duplicates. Some
// senders, such as timeout(1), signal a process and then its whole process group.
const repeatedWithin = 100 * time.Millisecond

// Signals handles Ctrl-C, SIGTERM and SIGHUP. The first signal closes stop, and prints next, which says how the
// command will finish. A second Ctrl-C or SIGTERM cancels ctx with cause, which kills everything immediately.
//
// release restores the default handling of Ctrl-C and SIGTERM. SIGHUP stays caught, so that the report can still be
// written to a file after the terminal is gone.
func (a *App) Signals(next string, cause error) (ctx context.Context, stop <-chan struct{}, release func()) {
	ctx, cancel := context.WithCancelCause(context.Background())
	stopping := make(chan struct{})
	caught := make(chan os.Signal, 2)
	signal.Notify(caught, os.Interrupt, syscall.SIGTERM)
	hangup := make(chan os.Signal, 1)
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores SIGHUP, and that must stay in effect
		signal.Notify(hangup, syscall.SIGHUP)
	}
	// The reader of the progress output, such as tee, may exit first. The resulting SIGPIPE must not kill the run.
	broken := make(chan os.Signal, 1)
	signal.Notify(broken, syscall.SIGPIPE)
	over := make(chan struct{})
	go func() {
		var first os.Signal
		select {
		case first = <-caught:
		case first = <-hangup:
		case <-over:
			return
		}
		close(stopping)
		drain(caught, repeatedWithin)
		a.Warnf("%s: %s. Once more ends everything at once.", first, next)
		// A second SIGHUP does not count as a second signal, because the shell and the kernel each send one when a
		// terminal closes.
		select {
		case <-caught:
			cancel(cause)
		case <-over:
		}
	}()
	return ctx, stopping, sync.OnceFunc(func() {
		signal.Stop(caught)
		signal.Stop(broken)
		close(over)
		cancel(nil)
	})
}

// drain discards the signals that arrive within d.
func drain(signals <-chan os.Signal, d time.Duration) {
	for over := time.After(d); ; {
		select {
		case <-signals:
		case <-over:
			return
		}
	}
}
