package client

import "github.com/paxbench/paxbench/engine/transport"

// SetDialer makes the client open its connections with d.
func (c *Config) SetDialer(d transport.Dialer) { c.dialer = d }

// Serving returns the address of the node that serves the client, or "".
func (c *Client) Serving() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.link == nil {
		return ""
	}
	return c.link.addr
}
