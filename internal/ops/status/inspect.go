package status

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// This file collects the nodes' health reports. cluster.go, links.go and states.go judge them.

// An inspection holds the health reports of the targets, and of the members and read replicas that answer.
type inspection struct {
	uuid   string
	nodes  map[string]*inspected // by address
	states []adminapi.Comparison // by group, starting with group 1
}

// inspected is the latest answer from one address.
type inspected struct {
	*admin.Conn
	report  *adminapi.Report    // nil if err is set
	samples [][]adminapi.Sample // the node's state hashes, by group
	err     error
}

const (
	// settleTime is how long the status command keeps polling while a problem may be transient. A node may still be
	// connecting or applying its log, or the replicas may not have hashed their states at a common slot yet.
	settleTime  = 2 * time.Second
	settlePause = 50 * time.Millisecond // doubles after each round

	reportTimeout = 3 * time.Second // a node waits up to a second for its peers and its state machines
)

// inspect asks the nodes for their health reports and returns the diagnosis.
func inspect(ctx context.Context, survey *admin.Survey, id wire.ClusterID, tls string) *Status {
	in := &inspection{uuid: survey.UUID, nodes: map[string]*inspected{}, states: make([]adminapi.Comparison, survey.Groups)}
	for _, c := range survey.Conns {
		if c.Target {
			in.nodes[c.Addr] = &inspected{Conn: c, err: c.Err}
		}
	}
	for _, m := range survey.All() {
		delete(in.nodes, m.Addr) // findings reports a member that does not answer
	}
	for _, m := range survey.All() {
		if m.Err == nil || m.Err == admin.ErrForeign {
			in.nodes[m.Addr] = &inspected{Conn: survey.Conns.At(m.Addr)}
		}
	}
	deadline := time.Now().Add(settleTime)
	for pause := settlePause; ; pause *= 2 {
		in.round(ctx, &survey.Found)
		s := diagnose(&survey.Found, in, id, tls)
		if !s.unsettled || s.State == StateNoWrites || pause > settlePause && time.Now().Add(pause).After(deadline) {
			return s
		}
		if await.Sleep(ctx, pause) != nil {
			return s
		}
	}
}

// round requests a health report from every node that is connected.
func (in *inspection) round(ctx context.Context, found *admin.Found) {
	var wait sync.WaitGroup
	for _, n := range in.nodes {
		if n.Err == nil {
			wait.Go(func() { n.ask(ctx) })
		}
	}
	wait.Wait()
	for _, m := range found.All() {
		if m.Err != nil || m.Auxiliary {
			continue
		}
		for g, some := range in.nodes[m.Addr].samples {
			if g < len(in.states) {
				in.states[g].Add(m.Node, some)
			}
		}
	}
}

// ask replaces the node's report and samples.
func (n *inspected) ask(ctx context.Context) {
	ctx, cancel := await.WithIdleTimeout(ctx, reportTimeout)
	defer cancel()
	var r adminapi.Report
	n.report, n.samples = nil, nil
	if n.err = n.Ask(ctx, 1, adminapi.Op, &r); n.err != nil {
		return
	}
	n.report = &r
	for _, g := range r.Groups {
		n.samples = append(n.samples, g.Samples)
	}
}

// inspectedNodes returns the members and read replicas that have sent a report and belong to this cluster.
func (s *Status) inspectedNodes() []Member {
	return slices.DeleteFunc(s.all(), func(m Member) bool {
		return m.report == nil || m.foreign
	})
}
