package pacing

import "testing"

// TestWhoIsAwaited counts the rounds until a batch waits for a client that always returns in time. A batch that waited
// for a new client, a late one or an open loop would delay the others for nothing.
func TestWhoIsAwaited(t *testing.T) {
	const id, commit = 7, 1000
	var tr Linger
	var now int64
	round := func(returnAfter int64) (awaited bool) {
		now += commit
		tr.Replied(id, 1, now, commit)
		awaited = tr.Awaited(now) > 0
		now += returnAfter
		tr.Arrived(id, now)
		if tr.Awaited(now) != 0 {
			t.Fatal("the batch still waits after its client has returned")
		}
		tr.Sent(now)
		return awaited
	}
	for _, c := range []struct {
		name   string
		before func()
		want   int
	}{
		{"new", func() {}, streakMin},
		{"late", func() { round(lateAfter*commit + 1) }, streakMin},
		{"open loop", func() { tr.Overlapped(id) }, streakAfterOverlap},
	} {
		c.before()
		n := 0
		for ; n < 1000 && !round(10); n++ {
		}
		if n != c.want {
			t.Errorf("%s: awaited after %d rounds, want %d", c.name, n, c.want)
		}
	}
}
