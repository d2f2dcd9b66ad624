package paxos

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/paxbench/paxbench/bench/peers/peer"
	"github.com/paxbench/paxbench/engine/client"
)

// connections is a set of clients, each with its own connection and session, and with one operation in flight.
type connections struct {
	clients []*client.Client
	turn    int
}

// dialers is the number of clients that connect at the same time.
const dialers = 8

func dialConnections(addrs []string, n int) (peer.Proposer, error) {
	c := &connections{clients: make([]*client.Client, n)}
	var errs [dialers]error
	var all sync.WaitGroup
	for d := range dialers {
		all.Go(func() {
			for i := d; i < n && errs[d] == nil; i += dialers {
				c.clients[i], errs[d] = client.Dial(context.Background(),
					client.Config{Cluster: cluster, Addrs: addrs, Timeout: clientTimeout})
			}
		})
	}
	all.Wait()
	if err := cmp.Or(errs[:]...); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// Propose implements peer.Proposer. An operation keeps the client that it first used.
func (c *connections) Propose(o *peer.Op) {
	if o.Adapter == nil {
		c.turn = (c.turn + 1) % len(c.clients)
		o.Adapter = c.clients[c.turn]
	}
	if err := o.Adapter.(*client.Client).Go(o.Payload, (*opDone)(o)); err != nil {
		o.Complete(peer.Now(), err)
	}
}

func (c *connections) Close() (err error) {
	for _, cl := range c.clients {
		if cl != nil {
			err = errors.Join(err, cl.Close())
		}
	}
	return err
}
