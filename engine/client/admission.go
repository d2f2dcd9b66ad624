package client

import (
	"math"
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// admission limits the number of blocks in flight, based on reply latency. Under overload, blocks then wait in the
// client, where a late block can be dropped at no cost, instead of at the leader, where they would delay every other
// request.
//
// The limit works like a TCP congestion window, with additive increase and multiplicative decrease (Chiu and Jain,
// 1989). As in TCP Vegas, the congestion signal is a slow reply, because an overloaded leader becomes slow long before
// it answers Busy.
//
// Two rules keep the client from filling the leader with work that has already timed out:
//
//   - A block that timed out still counts as in flight until its reply arrives, because the leader is still working on
//     it (see orphan).
//   - A block is not sent if it has less time left than a reply takes (see tooLate).
//
// Without these rules an overload would never end: each block would be sent just before its deadline, and no reply
// would arrive in time.
//
// A count of blocks does not protect a slow link, which may need minutes for Config.Window large blocks. So the bytes in
// flight are limited too, to those that the cluster has lately answered within the target latency.
type admission struct {
	max    float64 // Config.Window
	target int64   // slower replies signal congestion; in nanoseconds

	limit     float64 // blocks allowed in flight; 1 <= limit <= max
	bytes     int     // a block is sent while fewer bytes are in flight; at least windowBytesMin
	reply     int64   // smoothed reply latency in nanoseconds; 0 until the first reply
	floor     int64   // about the lowest recent latency, which leaves out the time in queues
	deviation int64   // moving average of how far a latency exceeds the smoothed one
	cutAt     int64   // when limit was last lowered
}

// targetShare divides Config.Timeout to give the target reply latency. The rest of the timeout is left for an election
// and for queueing in the client.
const targetShare = 8

// windowBytesMin is the first and lowest limit of the bytes in flight. They take 4 s at 1 Mbit/s.
const windowBytesMin = 512 << 10

func newAdmission(c *Config) admission {
	return admission{max: float64(c.Window), limit: float64(c.Window), bytes: windowBytesMin,
		target: int64(c.Timeout) / targetShare}
}

// open reports whether one more block may be sent, given the number of blocks in flight.
func (a *admission) open(outstanding int) bool { return float64(outstanding+1) <= a.limit }

// admits is like open, but also considers the bytes in flight. It allows a second large block as long as replies arrive
// well before the timeout, because the client's link would otherwise be idle while the leader replicates the first.
func (a *admission) admits(outstanding, bytes int) bool {
	if outstanding == 1 && bytes >= windowBytesMin && a.reply != 0 && a.reply < targetShare/2*a.target {
		return true
	}
	return a.open(outstanding) && bytes < a.bytes
}

// withinTarget returns how much is answered within the target latency, if amount was answered in the given time.
func (a *admission) withinTarget(amount int, took int64) int {
	return int(min(float64(amount)*float64(a.target)/float64(max(took, 1)), math.MaxInt32))
}

// limited reports whether congestion has pushed the limit below its maximum, Config.Window.
func (a *admission) limited() bool { return a.limit < a.max }

// replied updates the latency estimate and the in-flight limit when a reply arrives. The arguments are the time when
// the block was sent, the current time, and the number of blocks in flight.
func (a *admission) replied(sent, now int64, outstanding int) {
	took := now - sent
	if a.reply == 0 {
		a.reply = took
		a.floor = took
	}
	a.floor = min(took, a.floor+a.floor/64+1)
	// Smooth as in RFC 6298, but decrease faster, so that the estimate drops as soon as the backlog has cleared.
	a.deviation += (max(took-a.reply, 0) - a.deviation) / 4
	if took < a.reply {
		a.reply += (took - a.reply) / 4
	} else {
		a.reply += (took - a.reply) / 8
	}
	switch {
	case took > a.target:
		a.lower(sent, now, max(0.5, float64(a.target)/float64(took)))
	case !a.limited() || float64(outstanding+2) < a.limit: // raise the limit only if it is holding blocks back
	case took < a.target/2:
		a.limit = min(a.limit+1, a.max)
	default:
		a.limit = min(a.limit+1/a.limit, a.max)
	}
}

// timedOut lowers the in-flight limit because a block has timed out. When every reply is late, timeouts are the only
// congestion signal.
//
// The overtaken argument is true if the leader has answered a later block. The limit is then halved. Otherwise the
// leader is answering nothing, and the limit drops straight to one block, because getting there by halving would take
// several more timeouts.
func (a *admission) timedOut(sent, now int64, overtaken bool) {
	a.reply = max(a.reply, now-sent)
	factor := 0.5
	if !overtaken {
		factor = 0
	}
	a.lower(sent, now, factor)
}

// refused records that the leader refused a block because its queue was full or the block had waited too long.
func (a *admission) refused(sent, now int64) { a.lower(sent, now, 0.5) }

// lower multiplies the limit by factor, at most once per round trip. It ignores a block that was sent before the
// previous decrease, because that block does not show the effect of the decrease.
func (a *admission) lower(sent, now int64, factor float64) {
	if sent < a.cutAt {
		return
	}
	a.limit, a.cutAt = max(1, a.limit*factor), now
}

// expected returns the latency within which almost every reply arrives.
func (a *admission) expected() int64 { return a.reply + 4*a.deviation }

// tooLate reports whether the reply to a block would probably arrive after the block's deadline. The arguments are the
// nanoseconds until that deadline, the number of blocks in flight, and the number of blocks queued after this one.
//
// When nothing is in flight, the newest block is never too late, because only a reply can correct the latency estimate.
// The safety margin for slow replies is capped at half of the timeout, so that a single stall does not cause new blocks
// to be dropped.
func (a *admission) tooLate(left int64, outstanding, behind int) bool {
	return (outstanding > 0 || behind > 0) && left < max(a.reply, min(a.expected(), targetShare/2*a.target))
}

// orphan is a block that has timed out in the client while the leader is still working on it. It counts as in flight
// until its reply arrives, and that reply still updates the latency estimate.
type orphan struct {
	id    uint64
	sent  int64
	until int64 // when the client stops waiting for the reply
}

// orphanMax returns how long a block that has timed out still counts as in flight, in nanoseconds.
func (c *Config) orphanMax() int64 { return int64(min(c.Timeout, attemptTimeoutMax)) }

// outstanding returns the number of blocks in flight, including those that have timed out but are still at the leader.
// mu must be held.
func (c *Client) outstanding() int { return c.inFlight + len(c.orphans) }

// abandon records that a block timed out while it was at the leader, and tracks it as an orphan. mu must be held.
func (c *Client) abandon(b *block, now int64) {
	c.admission.timedOut(b.lastSent, now, b.on.answered > b.lastSent)
	if b.on == c.link && len(c.orphans) < c.c.Window {
		c.orphans = append(c.orphans, orphan{b.id, b.lastSent, now + c.c.orphanMax()})
	}
}

// orphanReply handles the reply to a block that has already timed out. mu must be held.
func (c *Client) orphanReply(l *link, r *wire.Reply, now int64) {
	i := slices.IndexFunc(c.orphans, func(o orphan) bool { return o.id == r.Request })
	if i < 0 || l != c.link {
		return
	}
	o := c.orphans[i]
	if r.Status == wire.StatusOK {
		c.admission.replied(o.sent, now, c.outstanding())
	}
	c.orphans = slices.Delete(c.orphans, i, i+1)
	c.flush()
}

// expireOrphans stops counting timed-out blocks as in flight once their replies are overdue. It lowers *next to the
// time when the next such block becomes overdue. mu must be held.
func (c *Client) expireOrphans(now int64, next *int64) {
	c.orphans = slices.DeleteFunc(c.orphans, func(o orphan) bool { return o.until <= now })
	for _, o := range c.orphans {
		*next = min(*next, o.until)
	}
}

// maxWait returns how long a node may keep a request in its queue. The argument is the time until the request's
// deadline, in nanoseconds. The node gets three quarters of that time; the rest is for execution and for the reply.
func maxWait(left int64) int64 { return min(max(left-left/4, 1), wire.PatienceMax) }
