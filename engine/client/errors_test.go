package client_test

import (
	"context"
	"errors"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
)

// A program that asks one package about the error of another must get the right answer, or it repeats a payment.
func TestErrorsAreShared(t *testing.T) {
	for mine, theirs := range map[error]error{
		client.ErrUnknown: engine.ErrUnknown, client.ErrResultLost: engine.ErrResultLost,
		client.ErrBusy: engine.ErrBusy, client.ErrClosed: engine.ErrClosed, client.ErrLogFull: engine.ErrLogFull,
		client.ErrDiskFull: engine.ErrDiskFull, client.ErrTooManyFiles: engine.ErrTooManyFiles,
		client.ErrSessionGone: engine.ErrSessionGone, client.ErrInvalid: engine.ErrInvalid,
		client.ErrTooLarge: engine.ErrTooLarge, client.ErrRemoved: engine.ErrRemoved,
		client.ErrNotLeader: engine.ErrNotLeader,
	} {
		if mine != theirs {
			t.Errorf("client has %q, engine has %q", mine, theirs)
		}
	}
	for err, want := range map[error]bool{
		nil: true, engine.ErrUnknown: true, engine.ErrResultLost: true,
		engine.ErrBusy: false, client.ErrTimeout: false, context.Canceled: false, &engine.NotLeaderError{}: false,
	} {
		if client.MayBeDone(err) != want || engine.MayBeDone(err) != want {
			t.Errorf("MayBeDone(%v) must be %v", err, want)
		}
	}
	if e, ok := errors.AsType[*engine.TrimmedError](&client.TrimmedError{Oldest: 7}); !ok || e.Oldest != 7 {
		t.Errorf("a client's TrimmedError converts to %v", e)
	}
	if own := (&client.QueryError{Text: "busy"}); errors.Is(own, client.ErrBusy) || !errors.Is(own, errors.New("busy")) {
		t.Error("a state machine's error must match the state machine's sentinel, and not the client's")
	}
	if !errors.Is(&client.QueryError{Text: engine.ErrQueryPanic.Error() + " in Query: oops"}, engine.ErrQueryPanic) {
		t.Error("a remote panic does not match ErrQueryPanic")
	}
}
