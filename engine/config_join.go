package engine

import (
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/internal/membership"
	"github.com/paxbench/paxbench/wire"
)

// HasJoined reports whether dir is the data directory of a node that was started with Config.Join or Config.JoinVia.
func HasJoined(dir string) bool { return (&datadir.Settings{Dir: dir}).Joined() }

// completeJoin sets the fields that a joining node may leave out.
func (c *Config) completeJoin() {
	c.JoinVia = slices.Clone(c.JoinVia)
	if len(c.JoinVia) > 0 {
		c.Join = true
	}
	// With other members or Bootstrap, the same Config could bootstrap a second cluster on an empty directory.
	if !c.Join && len(c.Members) <= 1 && !c.Bootstrap {
		c.Join = c.settings().Joined()
	}
	if c.Join && len(c.Members) == 0 {
		c.Members = map[wire.NodeID]string{c.Node: c.Listen}
		if c.Listener != nil {
			c.Members[c.Node] = c.Listener.Addr().String()
		}
	}
}

func (c *Config) validateJoin() error {
	if len(c.JoinVia) == 0 {
		return nil
	}
	if c.Transport != nil {
		return errors.New("engine: JoinVia needs the TCP transport: set Join instead, and call Group.EnsureMembers on a member")
	}
	for _, addr := range c.JoinVia {
		if _, _, err := net.SplitHostPort(addr); err != nil {
			return fmt.Errorf("engine: JoinVia: %w", err)
		}
	}
	own := c.Members[c.Node]
	if host, port, _ := net.SplitHostPort(own); host == "" || port == "0" || net.ParseIP(host).IsUnspecified() {
		return fmt.Errorf("engine: the members cannot dial this node at %q: list node %d with its address in Members (--peers)",
			own, c.Node)
	}
	return nil
}

func (c *Config) joinConfig() membership.Config {
	return membership.Config{
		Cluster: c.Cluster, Self: wire.Member{Node: c.Node, Addr: c.Members[c.Node]},
		ReadReplica: c.JoinAsReplica, Via: c.JoinVia, PeerAddrs: c.PeerAddrs, TLS: c.TLS,
	}
}
