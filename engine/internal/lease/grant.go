package lease

import (
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// Grant is the acceptor's side of a lease. Until the grant expires, the acceptor makes no promise to any node but the
// holder. A Grant is kept only in memory, so a restarted node must call Wait.
type Grant struct {
	holder wire.NodeID
	ballot wire.Ballot // ballot at which the holder requested the lease
	until  int64
	wait   int64 // end of the wait after a restart, during which all promises are blocked
}

// Give grants the lease to holder at ballot b until the given time. It never shortens a grant made at the same ballot,
// so a delayed older request is harmless.
func (g *Grant) Give(holder wire.NodeID, b wire.Ballot, until int64) {
	if g.holder == holder && g.ballot == b {
		until = max(until, g.until)
	}
	g.holder, g.ballot, g.until = holder, b, until
}

// Release ends holder's grant if it was made at ballot b or lower. The holder must have stopped relying on the lease. A
// delayed release for an earlier ballot has no effect.
func (g *Grant) Release(holder wire.NodeID, b wire.Ballot) {
	if g.holder == holder && g.ballot <= b {
		g.until = 0
	}
}

// Wait blocks all promises until the given time.
func (g *Grant) Wait(until int64) { g.wait = max(g.wait, until) }

// Blocks reports whether the grant forbids a promise to the given node at time now.
func (g *Grant) Blocks(now int64, to wire.NodeID) bool {
	return now < g.wait || now < g.until && to != g.holder
}

// Holder returns the node that holds the grant at time now, and the expiry time. It returns zeros if there is no
// holder.
func (g *Grant) Holder(now int64) (wire.NodeID, int64) {
	if now >= g.until {
		return 0, 0
	}
	return g.holder, g.until
}

// End returns the time, on the holder's clock, until which the holder may rely on a grant of length span that it
// requested at time sent.
//
// The grantor starts its timer when the request arrives, which is after the holder sent it. With equal clock rates the
// holder's lease would therefore expire first, whatever the network delay. Real clocks may differ by up to drift over
// one span, so the holder ends its lease that much earlier.
func End(sent, span, drift int64) int64 { return sent + span - drift }

// Drift returns the smallest safe drift, rounded up, for leases of length span if each clock's rate is off by at most
// ppm parts per million. In the worst case the grantor's clock is fast and the holder's is slow, so their rates differ
// by a factor of (1+r)/(1-r), where r is ppm/1e6.
func Drift(span, ppm int64) int64 {
	return (span*2*ppm + 1_000_000 + ppm - 1) / (1_000_000 + ppm)
}

// Until returns the latest time up to which at least need grants last, given their expiry times in ends. It sorts ends
// in place. need must be between 1 and len(ends).
func Until(ends []int64, need int) int64 {
	slices.Sort(ends)
	return ends[len(ends)-need]
}
