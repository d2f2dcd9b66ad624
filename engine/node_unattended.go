package engine

import (
	"errors"
	"net"

	"github.com/paxbench/paxbench/engine/internal/recovery"
)

// rejoinsAfter reports whether a node that has failed to open with err tries again, as with Config.Rejoin.
func (n *Node) rejoinsAfter(err error) bool {
	c := &n.c
	if !c.Unattended || c.Rejoin || c.AcceptTornTail || !recovery.IsLoss(err) && !errors.Is(err, ErrDiverged) {
		return false
	}
	l := recovery.Loader{Settings: *c.settings(), PeerAddrs: c.PeerAddrs, TLS: c.TLS}
	return l.MayRejoinUnattended(c.JoinVia)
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
