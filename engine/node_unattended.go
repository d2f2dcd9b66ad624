package engine

import (
	"context"
	"net"

	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/internal/netutil"
	"github.com/paxbench/paxbench/internal/offline"
	"github.com/paxbench/paxbench/internal/remedy"
)

// rejoinsAfter reports whether a node that has failed to open with err tries again, as with Config.Rejoin.
func (n *Node) rejoinsAfter(err error) bool {
	c := &n.c
	if !c.startsByItself() || c.Rejoin || c.AcceptTornTail {
		return false
	}
	if !datadir.IsLoss(err) && offline.Cause(err) != remedy.Diverged { // an outvoted node has another cause
		return false
	}
	l := datadir.Loader{Settings: *c.settings(), PeerAddrs: c.PeerAddrs, TLS: c.TLS, Greeter: c.greeter()}
	return l.MayRejoinUnattended(netutil.Expand(context.Background(), c.JoinVia))
}

// greeter returns the transport if it is a simulator's, which can ask the peers without TCP. Otherwise it returns nil.
func (c *Config) greeter() datadir.Greeter {
	g, _ := c.Transport.(datadir.Greeter)
	return g
}

// rejoinConfig returns the configuration for the second attempt, once rejoinsAfter has allowed it.
func (n *Node) rejoinConfig(given Config, err error) Config {
	n.log.Warn("this node's data is unusable, and its cluster runs without it: it rejoins", "err", err)
	given.Rejoin = true
	given.Bootstrap = false
	return given
}

// keptListener lets Config.Listener outlive a first attempt to open the node, which has accepted no connection.
type keptListener struct {
	net.Listener
	keep bool
}

func (l *keptListener) Close() error {
	if l.keep {
		return nil
	}
	return l.Listener.Close()
}
