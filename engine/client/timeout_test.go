package client

import (
	"testing"
	"time"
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
		if got := time.Duration(c.attemptTimeout()); got != x.want {
			t.Errorf("AttemptTimeout %v, latency %v: got %v, want %v", x.set, x.reply, got, x.want)
		}
	}
}
