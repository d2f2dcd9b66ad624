package client

import (
	"errors"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
)

// dialBackoff delays redialing a node that has reached its connection limit. Without the delay, rejected clients would
// flood the node with connections that it cannot accept.
type dialBackoff struct {
	until int64
	pause time.Duration
}

// The delay before redialing a node that is at capacity doubles from dialBackoffMin to dialBackoffMax.
const (
	dialBackoffMin = 100 * time.Millisecond
	dialBackoffMax = 2 * time.Second
)

// atCapacity reports whether err means that a node rejected the connection because it cannot serve more clients.
func atCapacity(err error) bool {
	var d *transport.DeniedError
	return errors.As(err, &d) && (d.Reason == transport.RejectTotal || d.Reason == transport.RejectAddress ||
		d.Reason == transport.RejectFiles)
}

// noteAtCapacity delays the next dial to addr if err means that the node cannot serve more clients.
func (s *manager) noteAtCapacity(addr string, err error) {
	if !atCapacity(err) {
		return
	}
	c := s.backoffs[addr]
	c.pause = min(max(2*c.pause, dialBackoffMin), dialBackoffMax)
	c.until = Now() + int64(jitter(c.pause))
	s.backoffs[addr] = c
}

// noteErr records err as the reason why there is no connection to the leader. If the recorded reason is that a node has
// too many clients, other kinds of error do not replace it, because they are less informative. mu must be held.
func (c *Client) noteErr(err error) {
	if atCapacity(err) || !atCapacity(c.lastErr) {
		c.lastErr = err
	}
}
