package admin

import (
	"context"
	"fmt"
	"sync"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
)

// AllGroups returns the IDs of the cluster's groups.
func (n Nodes) AllGroups() []wire.GroupID {
	all := make([]wire.GroupID, max(n.Groups, 1))
	for i := range all {
		all[i] = wire.GroupID(i + 1)
	}
	return all
}

// EachGroup dials addr once and calls fn for each of the groups, with bounded concurrency. It stops at the first error.
func (n Nodes) EachGroup(ctx context.Context, addr string, groups []wire.GroupID,
	fn func(ctx context.Context, at int, node *client.Node) error) error {
	dialing, cancel := await.WithIdleTimeout(ctx, askLimit)
	defer cancel()
	node, err := n.Dial(dialing, addr, 0)
	if err != nil {
		return err
	}
	defer node.Close()
	return EachOf(ctx, len(groups), maxConcurrentQueries,
		func(ctx context.Context, at int) error { return fn(ctx, at, node) })
}

// maxConcurrentQueries limits the number of requests in flight to one node.
const maxConcurrentQueries = 32

// EachOf calls fn for each index from 0 to n-1, running at most atOnce calls concurrently. It stops at the first error.
func EachOf(ctx context.Context, n, atOnce int, fn func(ctx context.Context, at int) error) error {
	if n == 1 {
		return fn(ctx, 0)
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	next := make(chan int)
	var wait sync.WaitGroup
	for range min(n, atOnce) {
		wait.Go(func() {
			for at := range next {
				if err := fn(ctx, at); err != nil {
					fail(err)
				}
			}
		})
	}
	for at := 0; at < n && ctx.Err() == nil; at++ {
		next <- at
	}
	close(next)
	wait.Wait()
	return context.Cause(ctx)
}

// StatusesOf queries the node at Addrs[i] for its status in each of the groups. If the query for groups[k] fails,
// errs[k] holds the error.
func (n Nodes) StatusesOf(ctx context.Context, i int, groups []wire.GroupID) (all []engine.Status, errs []error) {
	all, errs = make([]engine.Status, len(groups)), make([]error, len(groups))
	failed := func(err error) error { return fmt.Errorf("cluster: status of %s: %w", n.Addrs[i], err) }
	err := n.EachGroup(ctx, n.Addrs[i], groups, func(ctx context.Context, at int, node *client.Node) error {
		ctx, cancel := await.WithIdleTimeout(ctx, askLimit)
		defer cancel()
		if err := (&Conn{Session: node}).Ask(ctx, groups[at], "status", &all[at]); err != nil {
			errs[at] = failed(err)
		}
		return nil // keep going, because the other groups may still respond
	})
	for k := range errs {
		if err != nil && errs[k] == nil && all[k].Node == 0 {
			errs[k] = failed(err)
		}
	}
	return all, errs
}

// GroupStatuses concurrently queries all nodes for their status in each of the groups. all[k][i] is the status of the
// node at Addrs[i] in groups[k], and errs[k][i] is the error if that query failed.
func (n Nodes) GroupStatuses(ctx context.Context, groups []wire.GroupID) (all [][]engine.Status, errs [][]error) {
	all, errs = make([][]engine.Status, len(groups)), make([][]error, len(groups))
	for k := range all {
		all[k], errs[k] = make([]engine.Status, len(n.Addrs)), make([]error, len(n.Addrs))
	}
	await.Each(n.Addrs, func(i int, _ string) error {
		of, why := n.StatusesOf(ctx, i, groups)
		for k := range of {
			all[k][i], errs[k][i] = of[k], why[k]
		}
		return nil
	})
	return all, errs
}
