package operate

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/internal/admin"
	"github.com/paxbench/paxbench/internal/health"
	"github.com/paxbench/paxbench/wire"
)

// This file collects the nodes' health reports. status_cluster.go, status_links.go and status_states.go judge them.

// An inspection holds the health reports that the status command has collected from members, read replicas and
// --targets.
type inspection struct {
	nodes  map[string]*inspected // by address
	states []health.Comparison   // by group, starting with group 1
}

// inspected is the latest answer from one address.
type inspected struct {
	client.Welcome
	report *health.Report // nil if err is set, or if the node's build has no health report
	err    error
}

const (
	// settleTime is how long the status command keeps polling while a problem may be transient. A node may still be
	// connecting or applying its log, or the replicas may not have hashed their states at a common slot yet.
	settleTime  = 2 * time.Second
	settlePause = 50 * time.Millisecond // doubles after each round

	reportTimeout = 3 * time.Second // a node waits up to a second for its peers and its state machines
)

// inspect asks the nodes for their health reports and returns the diagnosis.
func (c *statusConfig) inspect(ctx context.Context, found *admin.Found) *StatusAnswer {
	c.seen = &inspection{states: make([]health.Comparison, found.Groups)}
	deadline := time.Now().Add(settleTime)
	for pause := settlePause; ; pause *= 2 {
		c.seen.round(ctx, c.nodes, found)
		s := diagnose(c, found)
		if !s.unsettled || s.State == stateNoWrites || pause > settlePause && time.Now().Add(pause).After(deadline) {
			return s
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return s
		}
	}
}

// round requests a health report from every node that has answered so far. The first round also tries the remaining
// addresses in --targets.
func (in *inspection) round(ctx context.Context, nodes admin.Nodes, found *admin.Found) {
	ask := map[string]bool{}
	if in.nodes == nil {
		in.nodes = map[string]*inspected{}
		for _, addr := range nodes.Addrs {
			ask[addr] = true
		}
	}
	for _, m := range found.All() {
		ask[m.Addr] = m.Err == nil
	}
	var wait sync.WaitGroup
	samples := map[string]*[][]health.Sample{}
	for addr, wanted := range ask {
		if !wanted {
			continue
		}
		n, byGroup := &inspected{}, new([][]health.Sample)
		in.nodes[addr], samples[addr] = n, byGroup
		wait.Go(func() { *byGroup, n.err = n.ask(ctx, nodes, addr) })
	}
	wait.Wait()
	uuid := in.uuid(found)
	for _, m := range found.All() {
		if m.Err != nil || m.Auxiliary || in.nodes[m.Addr].foreign(uuid) {
			continue
		}
		for g, some := range *samples[m.Addr] {
			if g < len(in.states) {
				in.states[g].Add(m.Node, some)
			}
		}
	}
}

// ask stores the identity and health report of the node at addr in n. It returns the node's state hashes, indexed by
// group.
func (n *inspected) ask(ctx context.Context, nodes admin.Nodes, addr string) (samples [][]health.Sample, err error) {
	conn, err := nodes.Dial(ctx, addr, 0)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	if n.Welcome, err = conn.Welcome(ctx); err != nil {
		return nil, err
	}
	text, err := conn.Admin(ctx, health.Op)
	if errors.Is(err, client.ErrInvalid) {
		return currentSamples(ctx, conn, n.Groups), nil
	}
	var r health.Report
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	if err != nil {
		return nil, err
	}
	n.report = &r
	for _, g := range r.Groups {
		samples = append(samples, g.Samples)
	}
	return samples, nil
}

// currentSamples returns each group's current state hash, for a node whose build is too old to send a health report. If
// ctx ends, it returns the groups that it has read so far.
func currentSamples(ctx context.Context, conn *client.Node, groups int) (samples [][]health.Sample) {
	for g := range wire.GroupID(groups) {
		var s engine.Status
		if text, err := conn.AdminOf(ctx, g+1, "status"); err != nil || json.Unmarshal(text, &s) != nil {
			break
		}
		samples = append(samples, nil)
		if hash, err := strconv.ParseUint(s.StateHash, 16, 64); err == nil {
			samples[g] = []health.Sample{{Slot: s.Applied, Hash: hash}}
		}
	}
	return samples
}

// uuid returns the cluster UUID that the most members have, or "" if none has one. The leader breaks a tie.
func (in *inspection) uuid(found *admin.Found) (best string) {
	leader, _ := found.Leader()
	votes := map[string]int{}
	for _, m := range found.Members {
		if n := in.nodes[m.Addr]; n != nil && n.Founding != "" {
			if votes[n.Founding] += 2; m.Node == leader {
				votes[n.Founding]++
			}
		}
	}
	for _, uuid := range slices.Sorted(maps.Keys(votes)) {
		if votes[uuid] > votes[best] {
			best = uuid
		}
	}
	return best
}

// foreign reports whether the node has a cluster UUID other than the given one.
func (n *inspected) foreign(uuid string) bool {
	return n.Founding != "" && uuid != "" && n.Founding != uuid
}

// attach gives each member and read replica of s its report.
func (in *inspection) attach(s *StatusAnswer, found *admin.Found) {
	s.seen, s.uuid = in, in.uuid(found)
	for _, list := range [][]StatusMember{s.Members, s.ReadReplicas} {
		for i := range list {
			m := &list[i]
			if n := in.nodes[m.Addr]; m.Answers && n != nil {
				m.report, m.reportErr, m.foreign = n.report, n.err, n.foreign(s.uuid)
				if n.report != nil {
					m.Links, m.Store = n.report.Links, n.report.Store
				}
			}
		}
	}
}

// inspectedNodes returns the members and read replicas that have answered and belong to this cluster.
func (s *StatusAnswer) inspectedNodes() []StatusMember {
	return slices.DeleteFunc(s.all(), func(m StatusMember) bool {
		return s.seen == nil || !m.Answers || m.reportErr != nil || m.foreign
	})
}
