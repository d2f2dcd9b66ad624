package cluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/wire"
)

// pollEvery is the pause between two looks at a cluster that is expected to change.
const pollEvery = 5 * time.Millisecond

// engine.Status.Role of a node that takes itself for the leader, and, in modes without one, of a node that takes proposals.
const (
	roleLeader   = "leader"
	roleProposer = "proposer"
)

// askLimit bounds one question to one node.
const askLimit = 2 * time.Second

// Nodes are nodes that can be asked: a cluster of ours, or one that runs elsewhere.
type Nodes struct {
	Cluster wire.ClusterID
	Addrs   []string
	TLS     *tls.Config // nil: plain connections
	Groups  int         // of the cluster; 0 is 1
}

// Dial connects to the node at an address, which need not be among Addrs.
func (n Nodes) Dial(ctx context.Context, addr string, group wire.GroupID) (*client.Node, error) {
	return client.NodeConfig{Addr: addr, Cluster: n.Cluster, Group: group, TLS: n.TLS}.Dial(ctx)
}

// Nodes are the cluster's.
func (c *Cluster) Nodes() Nodes {
	return Nodes{Cluster: c.id, Addrs: c.Addrs(), TLS: c.tls, Groups: c.config.Settings.Groups}
}

func (n Nodes) ask(ctx context.Context, i int, op string, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	node, err := n.Dial(ctx, n.Addrs[i], 0)
	if err != nil {
		return fmt.Errorf("cluster: %s of %s: %w", op, n.Addrs[i], err)
	}
	defer node.Close()
	text, err := node.Admin(ctx, op)
	if err != nil {
		return fmt.Errorf("cluster: %s of %s: %w", op, n.Addrs[i], err)
	}
	if err := json.Unmarshal(text, answer); err != nil {
		return fmt.Errorf("cluster: %s of %s: %w", op, n.Addrs[i], err)
	}
	return nil
}

// Status asks node number i, from 0.
func (n Nodes) Status(ctx context.Context, i int) (engine.Status, error) {
	var s engine.Status
	return s, n.ask(ctx, i, "status", &s)
}

// Metrics asks node number i, from 0; reset begins a new interval of its histograms. Of several groups it gives the sum of all counts, and the
// histograms of group 1.
func (n Nodes) Metrics(ctx context.Context, i int, reset bool) (engine.Metrics, error) {
	op := "metrics"
	switch {
	case n.Groups > 1 && reset:
		op = "metrics?groups=all&reset=1"
	case n.Groups > 1:
		op = "metrics?groups=all"
	case reset:
		op = "metrics?reset=1"
	}
	var m engine.Metrics
	return m, n.ask(ctx, i, op, &m)
}

// Statuses asks all nodes at once. errs[i] says why there is no answer of node number i.
func (n Nodes) Statuses(ctx context.Context) (all []engine.Status, errs []error) {
	all, errs = make([]engine.Status, len(n.Addrs)), make([]error, len(n.Addrs))
	var wait sync.WaitGroup
	for i := range n.Addrs {
		wait.Go(func() { all[i], errs[i] = n.Status(ctx, i) })
	}
	wait.Wait()
	return all, errs
}

// Leader waits until a node leads that a majority takes for the leader, and gives it.
func (n Nodes) Leader(ctx context.Context) (wire.NodeID, error) {
	var why error
	for {
		all, errs := n.Statuses(ctx)
		if leader := leaderOf(all, errs); leader != 0 {
			return leader, nil
		}
		if ctx.Err() == nil {
			why = errors.Join(errs...) // the errors of a wait that was cut short say only that
		}
		if err := pause(ctx, pollEvery); err != nil {
			return 0, fmt.Errorf("cluster: no leader: %w", errors.Join(why, err))
		}
	}
}

// leaderOf is the node that says it leads, at the highest ballot, and that a majority of all follows; 0 if there
// is none. A deposed leader may say so too, for a while: it has no majority behind it. In a mode where every node proposes it is
// the first that does, if a majority does; with a distinguished proposer, that one.
func leaderOf(all []engine.Status, errs []error) wire.NodeID {
	followers := map[wire.NodeID]int{}
	for i, s := range all {
		if errs[i] == nil && s.Leader != 0 {
			followers[s.Leader]++
		}
	}
	var best engine.Status
	var proposers []wire.NodeID
	for i, s := range all {
		if errs[i] == nil && s.Role == roleProposer {
			proposers = append(proposers, s.Node)
		}
		if errs[i] == nil && s.Role == roleLeader && 2*followers[s.Node] > len(all) && s.Ballot > best.Ballot {
			best = s
		}
	}
	for _, p := range proposers {
		if 2*len(proposers) > len(all) || 2*followers[p] > len(all) {
			return p
		}
	}
	return best.Node
}

// ErrApart: there was no end to what the replicas had to agree on, or one of them lagged.
var ErrApart = errors.New("cluster: the replicas have not come to the same slot")

// Converged waits until one node leads and all that keep the state have applied the same slot, the last one there is, in two looks in a
// row, and gives their statuses. The error says who lags. Of several groups it waits for all, and gives the statuses of group 1.
func (n Nodes) Converged(ctx context.Context) ([]engine.Status, error) {
	all, err := n.ConvergedGroups(ctx)
	return all[0], err
}

// ConvergedGroups is Converged that gives the statuses of all groups, in their order.
func (n Nodes) ConvergedGroups(ctx context.Context) ([][]engine.Status, error) {
	all := make([][]engine.Status, max(n.Groups, 1))
	still := make([]bool, len(all)) // a look has found the replicas equal
	open := n.AllGroups()
	for {
		looks, errs := n.GroupStatuses(ctx, open)
		var why error
		var left []wire.GroupID
		for k, g := range open {
			now, before := looks[k], all[g-1]
			lag := lagging(now, errs[k])
			now = slices.DeleteFunc(now, func(s engine.Status) bool { return s.Auxiliary })
			all[g-1] = now
			if lag == nil && still[g-1] && before[0].Applied == now[0].Applied {
				continue
			}
			still[g-1] = lag == nil
			left = append(left, g)
			if why == nil && lag != nil && len(all) > 1 {
				lag = fmt.Errorf("group %d: %w", g, lag)
			}
			why = cmp.Or(why, lag)
		}
		if open = left; len(open) == 0 {
			return all, nil
		}
		if err := pause(ctx, 4*pollEvery); err != nil {
			return all, fmt.Errorf("%w: %w", ErrApart, errors.Join(why, err))
		}
	}
}

// lagging says why the replicas are not equal, nil if they are. What a follower holds above the chosen prefix does not
// count: it may be a vote that never was chosen and never will be.
func lagging(all []engine.Status, errs []error) error {
	if err := errors.Join(errs...); err != nil {
		return err
	}
	leader := leaderOf(all, errs)
	if leader == 0 {
		return errors.New("no leader")
	}
	last := wire.Slot(0)
	for _, s := range all {
		last = max(last, s.Applied, s.Chosen)
		if s.Node == leader {
			last = max(last, s.LastSlot)
		}
	}
	for _, s := range all {
		if s.Applied != last && !s.Auxiliary {
			return fmt.Errorf("node %d has applied slot %d of %d", s.Node, s.Applied, last)
		}
	}
	return nil
}

// CaughtUp waits until node has applied everything that any node had learned when it was asked; an auxiliary node, which applies nothing, until
// it answers.
func (n Nodes) CaughtUp(ctx context.Context, node wire.NodeID) error {
	open := n.AllGroups()
	targets := make([]wire.Slot, len(open))
	looks, errs := n.GroupStatuses(ctx, open)
	for k := range looks {
		for i, s := range looks[k] {
			if errs[k][i] == nil {
				targets[k] = max(targets[k], s.Chosen)
			}
		}
	}
	for {
		all, errs := n.StatusesOf(ctx, int(node-1), open)
		late := 0 // only these are asked again
		for k, s := range all {
			if errs[k] != nil || !s.Auxiliary && s.Applied < targets[k] {
				open[late], targets[late], all[late], errs[late] = open[k], targets[k], s, errs[k]
				late++
			}
		}
		if open = open[:late]; late == 0 {
			return nil
		}
		if waited := pause(ctx, pollEvery); waited != nil {
			if errs[0] != nil {
				return fmt.Errorf("cluster: node %d was not seen to catch up in %d groups: %w", node, late, errors.Join(errs[0], waited))
			}
			return fmt.Errorf("cluster: node %d has applied slot %d of %d in group %d: %w", node, all[0].Applied, targets[0], open[0], waited)
		}
	}
}

// pause waits for d or for the end of ctx.
func pause(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
