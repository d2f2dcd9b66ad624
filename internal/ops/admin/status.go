package admin

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
)

// pollEvery is the interval between polls while waiting for the cluster to change.
const pollEvery = 5 * time.Millisecond

// askLimit is how long a node may stay silent while it is being asked.
const askLimit = 2 * time.Second

// Nodes queries the nodes of a cluster.
type Nodes struct {
	Cluster wire.ClusterID
	Addrs   []string
	TLS     *tls.Config // nil for plain connections
	Groups  int         // the number of groups in the cluster; 0 means 1

	asNode bool
}

// AsNode returns n for a caller whose TLS has a node's certificate.
func AsNode(n Nodes) Nodes {
	n.asNode = true
	return n
}

// Dial connects to the node at addr, which need not be in Addrs.
func (n Nodes) Dial(ctx context.Context, addr string, group wire.GroupID) (*client.Node, error) {
	return client.NodeConfig{Addr: addr, Cluster: n.Cluster, Group: group, TLS: n.TLS, AsNode: n.asNode}.Dial(ctx)
}

func (n Nodes) ask(ctx context.Context, i int, op string, answer any) error {
	ctx, cancel := await.WithIdleTimeout(ctx, askLimit)
	defer cancel()
	node, err := n.Dial(ctx, n.Addrs[i], 0)
	if err == nil {
		defer node.Close()
		err = (&Conn{Session: node}).Ask(ctx, 1, op, answer)
	}
	if err != nil {
		return fmt.Errorf("cluster: %s of %s: %w", op, n.Addrs[i], err)
	}
	return nil
}

// Status returns the status of the node at Addrs[i].
func (n Nodes) Status(ctx context.Context, i int) (engine.Status, error) {
	var s engine.Status
	return s, n.ask(ctx, i, "status", &s)
}

// Metrics returns the metrics of the node at Addrs[i]. If reset is true, the node's histograms start a new interval.
// With several groups, the counters are summed over all groups and the histograms come from group 1.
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

// Statuses queries all nodes concurrently. If the query to Addrs[i] fails, errs[i] holds the error.
func (n Nodes) Statuses(ctx context.Context) (all []engine.Status, errs []error) {
	all = make([]engine.Status, len(n.Addrs))
	return all, await.Each(n.Addrs, func(i int, _ string) (err error) {
		all[i], err = n.Status(ctx, i)
		return err
	})
}

// ErrApart reports that the replicas did not converge in time, because new slots kept arriving or a replica lagged.
var ErrApart = errors.New("cluster: the replicas have not converged on the same slot")

// ConvergedGroups waits until each group has a leader and, in two consecutive polls, every non-auxiliary node has applied
// the same final slot. It returns the statuses of those nodes, in group order. An error names the node that lags.
func (n Nodes) ConvergedGroups(ctx context.Context) ([][]engine.Status, error) {
	all := make([][]engine.Status, max(n.Groups, 1))
	still := make([]bool, len(all)) // whether the group's replicas were equal in the previous poll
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
		if err := await.Sleep(ctx, 4*pollEvery); err != nil {
			return all, fmt.Errorf("%w: %w", ErrApart, errors.Join(why, err))
		}
	}
}

// lagging returns an error that explains why the replicas have not converged, or nil if they have. It ignores slots
// that a follower holds beyond the chosen prefix, because those votes may never be chosen.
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

// CaughtUp waits until node has applied every slot that any node knew to be chosen at the time of the call. An
// auxiliary node applies nothing, so it only has to respond.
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
		late := 0 // the number of groups still behind; only those are polled again
		for k, s := range all {
			if errs[k] != nil || !s.Auxiliary && s.Applied < targets[k] {
				open[late], targets[late], all[late], errs[late] = open[k], targets[k], s, errs[k]
				late++
			}
		}
		if open = open[:late]; late == 0 {
			return nil
		}
		if waited := await.Sleep(ctx, pollEvery); waited != nil {
			if errs[0] != nil {
				return fmt.Errorf("cluster: node %d could not be confirmed as caught up in %d groups: %w", node, late,
					errors.Join(errs[0], waited))
			}
			return fmt.Errorf("cluster: node %d has applied slot %d of %d in group %d: %w", node, all[0].Applied,
				targets[0], open[0], waited)
		}
	}
}
