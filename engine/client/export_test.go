package client

import (
	"net"

	"github.com/paxbench/paxbench/engine/transport"
)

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

// ForgetClusterUUID leaves the client as if it had dialed before the cluster chose its UUID.
func (c *Client) ForgetClusterUUID() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clusterUUID = ""
}

// Pipe returns a listener in memory, and makes the client dial it.
func (c *Config) Pipe() net.Listener {
	p := &pipes{}
	l, _ := p.listen("tcp", "127.0.0.1:0")
	c.dialer, c.Addrs = p, []string{l.Addr().String()}
	return l
}

// RunCallers makes b.N calls, one at a time on each client.
var RunCallers = runCallers
