package client

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// TestAttemptTimeoutFollowsReplies checks that the default attempt timeout adapts to the reply latency within its
// bounds, and that an explicit AttemptTimeout is used unchanged.
func TestAttemptTimeoutFollowsReplies(t *testing.T) {
	for _, x := range []struct {
		set, reply, want time.Duration
	}{
		{0, 0, 250 * time.Millisecond}, // no reply yet
		{0, time.Millisecond, attemptTimeoutMin},
		{0, 20 * time.Millisecond, 160 * time.Millisecond},
		{0, 100 * time.Millisecond, 250 * time.Millisecond},
		{0, 400 * time.Millisecond, 800 * time.Millisecond},
		{0, 5 * time.Second, attemptTimeoutMax},
		{2 * time.Second, time.Millisecond, 2 * time.Second},
		{10 * time.Millisecond, time.Millisecond, 10 * time.Millisecond},
	} {
		c := &Client{c: Config{AttemptTimeout: x.set}.withDefaults()}
		c.admission.reply = int64(x.reply)
		if got := time.Duration(c.attemptTimeout(0)); got != x.want {
			t.Errorf("AttemptTimeout %v, latency %v: got %v, want %v", x.set, x.reply, got, x.want)
		}
	}
}

// A request must not inherit what is left of the timeout of an earlier one that still waits for a leader.
func TestLateRequestKeepsItsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3)
		f.clusterUUID = "01"
		c := dial(t, testConfig(f)) // with a timeout of 10 s
		f.lead(0)
		errs := make(chan error, 4)
		for _, pause := range []time.Duration{time.Second, 8 * time.Second} {
			_ = c.GoQuery([]byte("q"), wire.QueryLinearizable, DoneFunc(func(*Result) {})) // detects the change
			time.Sleep(pause)
			go func() { _, err := c.Do(t.Context(), fmt.Append(nil, pause)); errs <- err }()
			go func() { _, err := c.Query(t.Context(), []byte("q"), wire.QueryLease); errs <- err }()
		}
		time.Sleep(5 * time.Second)
		f.lead(1)
		for _, want := range []error{ErrTimeout, ErrTimeout, nil, nil} {
			if err := <-errs; !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
	})
}
