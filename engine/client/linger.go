package client

import (
	"runtime"
	"time"
)

// When a block completes, its callers usually submit their next commands within microseconds. If the first of those
// commands were sent at once, a few tiny blocks would fill the pipeline, and the other commands would wait a round trip
// behind them. The client therefore lingers: it holds the open block back until as many commands have arrived as have
// just completed, or until commands stop arriving. No timer is involved, and a single caller never waits.

// lingerMax is the size at which a block is always worth sending.
const lingerMax = 256

// returnWithin is how soon after the last completion a command must arrive at an idle client to count as returning.
const returnWithin = 10 * time.Millisecond

// lingers reports whether the open block should wait for more commands. If so, it makes sure that the manager ends the
// wait. mu must be held.
func (c *Client) lingers() bool {
	if c.inFlight == 0 && c.returning > 1 && !c.lingering &&
		(c.peak > lingerMax || Now()-c.completedAt > int64(returnWithin)) {
		// This is a new burst, not the next round of a few callers. Its results may be much larger than the last ones,
		// and would be lost in one block. Sent at once, its first commands reveal their size while the others wait.
		c.returning = 0
	}
	if c.open.count >= min(c.returning, lingerMax) {
		return false
	}
	if !c.lingering {
		c.lingering = true
		c.linger <- struct{}{}
	}
	return true
}

// endLinger yields to the callers for as long as they add commands, and then sends the open block.
func (c *Client) endLinger() {
	c.mu.Lock()
	defer c.mu.Unlock()
	blocks := c.stats.Blocks
	for seen := 0; c.open != nil && c.open.count > seen && c.stats.Blocks == blocks && seen < lingerMax; {
		seen = c.open.count
		c.mu.Unlock()
		runtime.Gosched()
		c.mu.Lock()
	}
	if c.lingering = false; c.open != nil {
		c.returning = 0
		c.flush()
	}
}
