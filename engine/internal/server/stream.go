package server

import "runtime"

// The client of a subscription or a backup would give up on "busy", so the next part of such a stream waits for memory.

// builders holds an element for each response that is being built. A response is charged only when it is sent, so any
// number of them could otherwise find the same room.
type builders chan struct{}

// buildersMax is the number of responses of one kind that are built at a time. More would only wait for a core.
func buildersMax() int { return max(runtime.GOMAXPROCS(0), 2) }

// tryRespond calls respond if the node has memory for a response of that size, and reports whether it did.
func (p *Port) tryRespond(b builders, size int, respond func()) bool {
	b <- struct{}{}
	defer func() { <-b }()
	if !p.conn.HasRoom(size) {
		return false
	}
	respond()
	return true
}

// awaitReplyRoom waits for such memory. It returns false if the client has left or the node stops.
func (p *Port) awaitReplyRoom(size int) bool {
	for p.pause() {
		if p.conn.HasRoom(size) {
			return true
		}
	}
	return false
}
