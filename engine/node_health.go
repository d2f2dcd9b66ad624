package engine

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/internal/adminapi/health"
	"github.com/paxbench/paxbench/internal/base/doubt"
	"github.com/paxbench/paxbench/internal/base/hidden"
	"github.com/paxbench/paxbench/wire"
)

// linkCheckTimeout is how long a health report waits for a peer to answer on a new connection.
const linkCheckTimeout = time.Second

// health checks the node's links and samples its state hashes. It takes about a second if a peer or a state machine
// hangs.
func (n *Node) health() *health.Report {
	peers := n.peers()
	r := &health.Report{Run: n.tcp.Life(), Waits: n.admission.Waits(), Links: make([]health.Link, len(peers)),
		Groups: make([]health.Group, len(n.groups)), Store: n.storeReport(), Memory: n.memoryReport()}
	ctx, cancel := n.within(linkCheckTimeout)
	defer cancel()
	var wait sync.WaitGroup
	for i, id := range peers {
		wait.Go(func() {
			s := n.tcp.CheckLink(ctx, id)
			r.Links[i] = health.Link{Peer: id, Addr: s.Addr, Reason: s.Reason, Inbound: s.Inbound, Absent: health.IsAbsent(s.Err)}
			if s.Err != nil {
				r.Links[i].Error = strings.ReplaceAll(s.Err.Error(), "transport: ", "")
			}
		})
	}
	verdict := doubt.Intact
	for i, g := range n.groups {
		of, p := &r.Groups[i], g.loop.Members()
		of.Members, of.Changing = p.Newest().Slot, len(p.Configs) > 1 || g.loop.Changing() != nil
		// Only voters count, because a read replica always reports that the membership has changed.
		r.Changed = r.Changed || p.Changed && p.Newest().Has(n.c.Node)
		r.NeedsAll = r.NeedsAll || g.loop.Situation().NeedsAll
		verdict = max(verdict, g.loop.Verdict())
		g.addQuorums(&r.Quorums)
		if g.store != nil { // so that the report does not call a node ready whose files were just deleted
			g.applier.Scrub(g.store.Missing, false)
		}
		wait.Add(1)
		g.applier.ReadState(func(st *apply.State, busy string) {
			defer wait.Done()
			if of.Busy = busy; st != nil && !n.c.auxiliary() {
				wait.Add(1)
				g.applier.Samples(func(samples []health.Sample) {
					of.Samples = samples
					wait.Done()
				})
			}
		})
	}
	wait.Wait()
	r.Verdict = verdict.String()
	r.NeedsPeers = n.admission.NeedsPeers()
	r.Resources = n.headroom.report()
	r.RefusesGrowth = n.groupsAtCeiling() > 0
	r.Repairs = n.repairs.Found()
	r.Unsaved = slices.ContainsFunc(n.groups, func(g *Group) bool { return g.applier.StoreLost() != nil })
	lags := n.lags()
	for i, id := range peers {
		r.Links[i].Lag = lags[id]
	}
	for _, m := range n.admission.Mismatches() {
		if i := slices.Index(peers, m.Peer); i >= 0 && m.Setting == identity.Origin {
			r.Links[i].Origin = m.Own
		}
	}
	if settings := hidden.Get(&n.c.command).Settings; settings != nil {
		r.Settings = settings()
	}
	r.NoMembers = len(n.groups[0].loop.Members().Newest().Members) == 0
	r.Start = hidden.In(&n.c).Start
	r.Build = n.admission.BuildReport()
	r.Dialer = n.admission.Dialer()
	r.Joining = n.listJoiners()
	if err := n.Ready(); err != nil {
		r.NotReady = err.Error()
	}
	return r
}

// addQuorums adds the group's configurations, and the result of a removal that is not chosen yet. An addition that is not
// chosen yet needs no entry: it waits for its node, which then supplies the one more vote that a quorum may need.
func (g *Group) addQuorums(all *health.Quorums) {
	add := func(m *wire.Membership, without wire.NodeID) {
		var voters []wire.NodeID
		for _, member := range m.Members {
			if member.Node != without {
				voters = append(voters, member.Node)
			}
		}
		q := g.node.c.Quorums.Of(len(voters))
		all.Add(health.Quorum{Voters: voters, Needed: max(q.Prepare, q.Accept)})
	}
	members := g.loop.Members()
	for i := range members.Configs {
		add(&members.Configs[i], 0)
	}
	if change := g.loop.Changing(); change != nil {
		add(members.Newest(), change.Remove)
	}
}

// peers returns the other members and read replicas of all groups, in ascending order.
func (n *Node) peers() []wire.NodeID {
	var ids []wire.NodeID
	for _, g := range n.groups {
		ids = append(ids, g.loop.Members().Replicas()...)
	}
	slices.Sort(ids)
	return slices.DeleteFunc(slices.Compact(ids), func(id wire.NodeID) bool { return id == n.c.Node })
}

// lags returns how far each peer is behind in the groups that this node leads.
func (n *Node) lags() map[wire.NodeID]health.Lag {
	lags := make(map[wire.NodeID]health.Lag)
	for _, g := range n.groups {
		for _, l := range g.loop.Lags() {
			lags[l.Node] = lags[l.Node].Max(health.Lag{Slots: l.Slots, Seconds: float64(l.Ticks) * n.c.Tick.Seconds()})
		}
	}
	return lags
}

// measurePeers appends the metrics from which an alert can tell that a node or a link is missing.
func (n *Node) measurePeers(m *measurements) {
	peers, unreachable := n.peers(), 0
	for _, id := range peers {
		if n.tcp != nil && n.tcp.PeerAddr(id) == "" {
			unreachable++
		}
	}
	m.gauge("peers_expected", float64(len(peers)), "Other members and read replicas that this node knows of.")
	m.gauge("peers_unreachable", float64(unreachable),
		"Other members and read replicas to which this node has no connection.")
	lags := n.lags()
	for _, id := range peers {
		*m = append(*m, Measurement{Name: "peer_lag_seconds", Label: "peer", LabelValue: fmt.Sprint(uint32(id)),
			Value: lags[id].Seconds,
			Help:  "Time since the oldest slot that a peer lacks was chosen, in the groups that this node leads."})
	}
}
