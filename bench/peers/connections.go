package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/bench/peers/node"
	"github.com/paxbench/paxbench/bench/peers/peer"
)

// measureRemote is like measure, but runs the load in this process, over one connection per operation in flight. The
// usage includes this process.
func (k *cluster) measureRemote(ctx context.Context, l peer.Load, warmup, length time.Duration) (r peer.Result,
	used usage, err error) {
	var addrs []string
	for _, p := range k.ports {
		addrs = append(addrs, p.Addr)
	}
	clients, err := k.config.Engine.Dial(addrs, l.Outstanding)
	if err != nil {
		return r, used, fmt.Errorf("opening %d connections: %w", l.Outstanding, err)
	}
	defer func() { err = errors.Join(err, clients.Close()) }()
	for _, l.Length = range []time.Duration{warmup, length} {
		if l.Length == 0 {
			continue
		}
		own := node.ReadCounters()
		r, used, err = k.account(ctx, l, func() (peer.Result, error) { return peer.Run(clients, l, k.base) })
		if err != nil {
			break
		}
		used.Counters = used.Plus(node.ReadCounters().Minus(own))
	}
	return r, used, err
}
