package own

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/internal/machine"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// queueBlocks is the number of full blocks that may queue in a client. It matters for the call API, where the client
// library builds the blocks.
const queueBlocks = 1 << 12

// dialsMax is the maximum number of sessions that one client opens concurrently.
const dialsMax = 64

// ownFiles is the number of file descriptors that this process and each node need besides one for each client.
const ownFiles = 64

// dial concurrently opens one session for each combination of load client and group. The sessions of one client share
// their connections. routes holds the addresses for the clients at each of c.Places.
func dial(ctx context.Context, nodes admin.Nodes, routes map[int][]string, c load.Config) ([]load.Target, error) {
	config := client.Config{
		Cluster: nodes.Cluster, Addrs: nodes.Addrs, TLS: nodes.TLS, QueueBlocks: queueBlocks,
		// The load builds its own blocks, and the library must not split them.
		BlockBytes: wire.BlockBytesMax, BlockCommands: wire.BlockCommandsMax,
		Timeout: cmp.Or(c.Patience, runner.DefaultTimeout),
	}
	if c.API == load.APICall {
		config.BlockCommands, config.Pipeline = c.BlockCommands, c.Blocks
	}
	groups := max(c.Groups, 1)
	if groups > 1 { // with several groups, only the operation limit bounds the blocks in flight
		config.QueueBlocks = min(max(c.Inflight, queueBlocks), 1<<20)
	}
	if limit := machine.FileLimit(); c.Own()+ownFiles > limit {
		return nil, fmt.Errorf("bench: %d clients need about %d open files, but the limit is %d: "+
			"raise it (ulimit -n), or use fewer --clients", c.Own(), c.Own()+ownFiles, limit)
	}
	targets := make([]load.Target, c.Targets())
	errs := make([]error, c.Own())
	var wait sync.WaitGroup
	for i := range errs {
		wait.Go(func() {
			own := config
			// Choose the node that the client contacts first. In modes where any node can propose, the client stays
			// with that node.
			first := c.FirstNode(c.Part.First+i, len(nodes.Addrs))
			addrs := nodes.Addrs
			if place := c.Place(c.Part.First + i); place != 0 {
				addrs = routes[place]
			}
			own.Addrs = slices.Concat(addrs[first:], addrs[:first])
			pinForDuel(&c, &own)
			if groups > 1 {
				own.Connections = &client.Connections{}
			}
			errs[i] = admin.EachOf(ctx, groups, dialsMax, func(ctx context.Context, g int) error {
				own := own
				own.Group = wire.GroupID(g + 1)
				cl, err := dialClient(ctx, own)
				if errors.Is(err, client.ErrTimeout) && own.Timeout < runner.DefaultTimeout {
					err = fmt.Errorf("%w within %s; if a write takes that long, raise --timeout", err, own.Timeout)
				}
				if err != nil {
					return fmt.Errorf("bench: client %d: %w", c.Part.First+i+1, err)
				}
				targets[i*groups+g] = load.NewTarget(cl)
				return nil
			})
		})
	}
	wait.Wait()
	if err := cmp.Or(errs...); err != nil { // report only the first error; the others are usually the same
		return nil, errors.Join(err, load.Close(targets))
	}
	return targets, nil
}

// dialLimit is how long dialClient keeps retrying.
const dialLimit = 10 * time.Second

// dialClient opens a session. It retries after a timeout, because the per-operation timeout may be too short for
// opening a session.
func dialClient(ctx context.Context, c client.Config) (*client.Client, error) {
	for begin := time.Now(); ; {
		cl, err := client.Dial(ctx, c)
		if err == nil || !errors.Is(err, client.ErrTimeout) || time.Since(begin) > dialLimit {
			return cl, err
		}
	}
}
