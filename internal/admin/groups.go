package admin

import (
	"context"
	"encoding/json"
	"errors"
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
	dialing, cancel := context.WithTimeout(ctx, askLimit)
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
		ctx, cancel := context.WithTimeout(ctx, askLimit)
		defer cancel()
		text, err := node.AdminOf(ctx, groups[at], "status")
		if err == nil {
			err = json.Unmarshal(text, &all[at])
		}
		if err != nil {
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
	var wait sync.WaitGroup
	for i := range n.Addrs {
		wait.Go(func() {
			of, why := n.StatusesOf(ctx, i, groups)
			for k := range of {
				all[k][i], errs[k][i] = of[k], why[k]
			}
		})
	}
	wait.Wait()
	return all, errs
}

// Leaders waits until every group has a leader that a majority follows, and returns the leaders in group order. It is
// meant for clusters created by Start.
func (n Nodes) Leaders(ctx context.Context) ([]wire.NodeID, error) {
	if n.Groups <= 1 { // only the status of one group describes the modes without a leader
		leader, err := n.Leader(ctx)
		return []wire.NodeID{leader}, err
	}
	return n.awaitLeaders(ctx, 0, len(n.Addrs)/2+1, func() error { return nil })
}

// LedWithout calls remove, which must take down node gone, and waits until the remaining nodes lead all groups. It is
// meant for clusters created by Start.
func (n Nodes) LedWithout(ctx context.Context, gone wire.NodeID, remove func() error) error {
	_, err := n.awaitLeaders(ctx, gone, 1, remove)
	return err
}

// awaitLeaders connects to every node except without, and calls begin. It then waits until each group has a node that
// claims to lead it, and that at least followers nodes name as the leader. Addrs must be ordered by node ID.
func (n Nodes) awaitLeaders(ctx context.Context, without wire.NodeID, followers int,
	begin func() error) ([]wire.NodeID, error) {
	var conns Conns
	defer func() { conns.Close() }()
	for i, addr := range n.Addrs {
		if wire.NodeID(i+1) != without {
			node, err := n.Dial(ctx, addr, 0)
			if err != nil {
				return nil, err
			}
			conns = append(conns, &Conn{Session: node})
		}
	}
	if err := begin(); err != nil {
		return nil, err
	}
	for {
		all, errs := make([]engine.GroupsStatus, len(conns)), make([]error, len(conns))
		asking, cancel := context.WithTimeout(ctx, askLimit)
		var wait sync.WaitGroup
		for i, c := range conns {
			wait.Go(func() { errs[i] = c.Ask(asking, 1, "groups", &all[i]) })
		}
		wait.Wait()
		cancel()
		leaders, missing := groupLeaders(all, max(n.Groups, 1), followers)
		if missing == 0 {
			return leaders, nil
		}
		if waited := await.Sleep(ctx, pollEvery); waited != nil {
			return leaders, fmt.Errorf("cluster: %d of %d groups have no leader: %w", missing, len(leaders),
				errors.Join(append(errs, waited)...))
		}
	}
}

// groupLeaders returns the leader of each group, or 0, and the number of groups without one.
func groupLeaders(all []engine.GroupsStatus, groups, followers int) (leaders []wire.NodeID, missing int) {
	leaders = make([]wire.NodeID, groups)
	for g := range leaders {
		named := func(s engine.GroupsStatus, id wire.NodeID) bool { return g < len(s.Leaders) && s.Leaders[g] == id }
		for _, s := range all {
			n := 0
			for _, other := range all {
				if named(other, s.Node) {
					n++
				}
			}
			if named(s, s.Node) && n >= followers {
				leaders[g] = s.Node
			}
		}
		if leaders[g] == 0 {
			missing++
		}
	}
	return leaders, missing
}
