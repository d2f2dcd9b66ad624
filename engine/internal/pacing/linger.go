package pacing

import "time"

// This file decides how long the next batch waits for the clients of the last one.
//
// A client that sends its next request as soon as it has a reply just misses the batch that starts with that reply. Such
// clients split into two groups, and each group waits for the other's commit. If the next batch waits for them, they all
// share one commit, which almost halves their latency and the number of syncs.
//
// Two rules keep the wait from delaying other loads. A batch waits only for clients that have been seen to return. And
// every wait is scored: if waiting costs the queued requests more time than it saves the returning ones, batches stop
// waiting for a while. The score is needed because timing cannot tell a client that pauses briefly from one that is
// waiting for the CPU.

const (
	// A client is late after lateAfter commit times, or after waitMax. It is awaited once it has been in time
	// streakMin times in a row.
	lateAfter = 4
	waitMax   = int64(10 * time.Millisecond)
	streakMin = 3
	// A client that has sent a request without waiting for a reply needs a longer streak.
	streakAfterOverlap = 64

	// savedShare is the part of a commit time that a request saves by joining the waiting batch right after another
	// request. It saves less the later it comes, because the batch could have used that time to commit.
	savedShare = 0.75
	// Scores are in commit times per request. Batches stop waiting once the sum of the scores falls below -trialLoss.
	// The sum is capped at balanceMax.
	trialLoss, balanceMax = 1, 16

	// After a loss, this many batches do not wait. The pause doubles with each further loss.
	pauseMin, pauseMax = 8, 1024

	// LingerClientsMax bounds the number of clients that are remembered. More clients fill a batch without waiting.
	LingerClientsMax = 1024
)

// Linger follows the clients of one queue. Callers that cannot be told apart may share a client ID. All times are in
// nanoseconds. The zero value is ready to use. It is not safe for concurrent use.
type Linger struct {
	clients map[uint64]client
	queued  int // requests that have arrived since the last batch
	wait    wait
	waits   uint64 // numbers the waits

	balance      float64 // sum of the scores since the last pause
	pause, skips int     // length of the last pause, and what remains of it
}

// wait is the state of a batch that waits. It is the zero value if there is none.
type wait struct {
	since, until int64
	commit       int64   // duration of the last commit
	awaited      int     // requests that are still missing
	last         int64   // when the last request arrived, or since
	saved        float64 // by the requests that would have missed the batch, in commit times
	arrivals     int64   // sum of the times from since to the arrival of each request
}

type client struct {
	streak int
	due    int    // replies that no new request has followed yet
	until  int64  // when those requests are late
	wait   uint64 // the number of the wait that counts them, if any
}

// Replied records that a client is about to get n replies. A request that misses the next batch waits for commit.
func (t *Linger) Replied(id uint64, n int, now, commit int64) {
	if t.clients == nil {
		t.clients = make(map[uint64]client)
	} else if len(t.clients) > LingerClientsMax {
		clear(t.clients)
		t.wait = wait{}
	}
	c := t.clients[id]
	if c.due > 0 {
		t.missed(&c)
	}
	c.due, c.until, c.wait = n, now+min(lateAfter*commit, waitMax), 0
	if c.streak >= streakMin && t.skips == 0 && commit > 0 {
		if t.wait.commit == 0 {
			t.wait = wait{since: now, last: now, until: c.until, commit: commit}
			t.waits++
		}
		c.wait = t.waits
		t.wait.awaited += n
	}
	t.clients[id] = c
}

// Arrived records a request that has joined the queue.
func (t *Linger) Arrived(id uint64, now int64) {
	if w := &t.wait; w.commit != 0 {
		at := max(now, w.last)
		if t.queued > 0 {
			w.saved += max(savedShare-float64(at-w.last)/float64(w.commit), 0)
		}
		w.last, w.arrivals = at, w.arrivals+at-w.since
	}
	t.queued++
	switch c := t.clients[id]; {
	case c.due == 0:
	case now > c.until:
		t.missed(&c)
		t.clients[id] = c
	default:
		if t.release(&c, 1); c.due == 0 {
			c.streak = min(c.streak+1, streakMin)
		}
		t.clients[id] = c
	}
}

// Overlapped records that a client has more than one request in flight. Its requests follow its own clock and not the
// replies, so it may return in time only by chance.
func (t *Linger) Overlapped(id uint64) {
	if c, ok := t.clients[id]; ok {
		c.streak = streakMin - streakAfterOverlap
		t.clients[id] = c
	}
}

func (t *Linger) missed(c *client) {
	t.release(c, c.due)
	c.streak = min(c.streak, 0)
}

// release stops waiting for n of a client's requests.
func (t *Linger) release(c *client, n int) {
	if c.due -= n; c.wait == t.waits && t.wait.commit != 0 {
		t.wait.awaited -= n
	}
}

// Awaited returns the number of requests for which the next batch should still wait.
func (t *Linger) Awaited(now int64) int {
	if now < t.wait.since || now >= t.wait.until { // a simulated clock may jump back
		return 0
	}
	return t.wait.awaited
}

// Deadline returns the time at which the wait ends, even if requests are missing.
func (t *Linger) Deadline() int64 { return t.wait.until }

// Sent records that the queued requests have left in a batch, and scores its wait.
func (t *Linger) Sent(now int64) {
	w, queued := t.wait, t.queued
	t.wait, t.queued, t.skips = wait{}, 0, max(t.skips-1, 0)
	if w.commit == 0 || queued == 0 || queued == 1 && w.arrivals > 0 && w.awaited == 0 {
		return // no request was held back
	}
	lost := float64(int64(queued)*(now-w.since)-w.arrivals) / float64(w.commit)
	score := (w.saved - lost) / float64(queued)
	switch t.balance += max(score, -lateAfter); {
	case t.balance >= balanceMax:
		t.balance, t.pause = balanceMax, 0
	case t.balance < -trialLoss:
		t.balance, t.pause = 0, min(max(2*t.pause, pauseMin), pauseMax)
		t.skips = t.pause
	}
}
