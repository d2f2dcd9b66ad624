package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/wire"
)

// retries sums up what the clients had to send again, and how often they were turned away.
func retries(targets []load.Target) (resent, busy uint64) {
	for _, t := range targets {
		if own, ok := t.(interface{ Stats() client.Stats }); ok {
			s := own.Stats()
			resent, busy = resent+s.Resends, busy+s.Busy
		}
	}
	return resent, busy
}

// queueBlocks is how many full blocks may wait in a client library: those of the call interface, whose blocks the
// library cuts.
const queueBlocks = 1 << 12

// dialsMax bounds the sessions of one client that are being opened at once.
const dialsMax = 64

// dial opens one session per client of the load, or one per client and group, all clients at once. The sessions of a client share connections.
func dial(ctx context.Context, nodes cluster.Nodes, c load.Config) ([]load.Target, error) {
	config := client.Config{
		Cluster: nodes.Cluster, Addrs: nodes.Addrs, TLS: nodes.TLS, QueueBlocks: queueBlocks,
		// The load cuts its blocks itself; the library must not cut them smaller.
		BlockBytes: wire.BlockBytesMax, BlockCommands: wire.BlockCommandsMax,
	}
	if c.Patience > 0 {
		config.Timeout = c.Patience
	}
	if c.API == load.APICall {
		config.BlockCommands, config.Pipeline = c.BlockCommands, c.Blocks
	}
	groups := max(c.Groups, 1)
	if groups > 1 { // no number of blocks under way bounds them then, but that of operations
		config.QueueBlocks = min(max(c.Inflight, queueBlocks), 1<<20)
	}
	targets := make([]load.Target, c.Targets())
	errs := make([]error, c.Own())
	var wait sync.WaitGroup
	for i := range errs {
		wait.Go(func() {
			own := config
			// Whom it asks first: where every node takes proposals, it stays there.
			first := c.FirstNode(c.Part.First+i, len(nodes.Addrs))
			own.Addrs = slices.Concat(nodes.Addrs[first:], nodes.Addrs[:first])
			if groups > 1 {
				own.Connections = &client.Connections{}
			}
			errs[i] = cluster.EachOf(ctx, groups, dialsMax, func(ctx context.Context, g int) error {
				own := own
				own.Group = wire.GroupID(g + 1)
				cl, err := dialClient(ctx, own)
				if err != nil {
					return fmt.Errorf("bench: client %d: %w", c.Part.First+i+1, err)
				}
				targets[i*groups+g] = load.NewTarget(cl)
				return nil
			})
		})
	}
	wait.Wait()
	if err := cmp.Or(errs...); err != nil { // they are mostly the same
		return nil, errors.Join(err, closeTargets(targets))
	}
	return targets, nil
}

// dialLimit is how long a session may take to be opened.
const dialLimit = 10 * time.Second

// dialClient opens a session. A timeout that is meant for operations need not be long enough for that.
func dialClient(ctx context.Context, c client.Config) (*client.Client, error) {
	for begin := time.Now(); ; {
		cl, err := client.Dial(ctx, c)
		if err == nil || !errors.Is(err, client.ErrTimeout) || time.Since(begin) > dialLimit {
			return cl, err
		}
	}
}

func closeTargets(targets []load.Target) error {
	var wait sync.WaitGroup
	errs := make([]error, len(targets))
	for i, t := range targets {
		if t != nil {
			wait.Go(func() { errs[i] = t.Close() })
		}
	}
	wait.Wait()
	return cmp.Or(errs...)
}
