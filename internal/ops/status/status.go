// Package status judges a running cluster for the status command: it collects the nodes' health reports, and lists
// what needs attention. A new finding is a case in one of the functions that Status.findings calls.
package status

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// The overall states of a cluster.
const (
	StateOK        = "ok"
	StateAttention = "attention"
	StateNoWrites  = "no_writes"
)

// Status is the JSON output of the status command. Fields may be added, but never renamed or removed.
type Status struct {
	SchemaVersion int            `json:"schema_version"`
	Time          time.Time      `json:"time"`
	Cluster       wire.ClusterID `json:"cluster"`
	State         string         `json:"state"` // "ok", "attention" or "no_writes"
	// 0 if there is no leader; in basic mode, one of the proposers
	Leader       wire.NodeID `json:"leader"`
	Epoch        wire.Ballot `json:"epoch"`                   // the leader's ballot
	Members      []Member    `json:"members"`                 // sorted by node ID
	ReadReplicas []Member    `json:"read_replicas,omitempty"` // nodes that do not vote
	Attention    []Finding   `json:"attention,omitempty"`     // most severe first
	Notes        []string    `json:"notes,omitempty"`         // information that requires no action
	// Repairs lists what nodes have done to their data, until the operator has dealt with it. It does not affect State.
	Repairs []Finding `json:"repairs,omitempty"`
	// Groups is nil if the cluster has a single group. Otherwise Leader and Epoch describe group 1.
	Groups *Groups `json:"groups,omitempty"`

	// MayStopOne reports whether the cluster keeps accepting writes if any one node is stopped now. It is false for a
	// cluster of one or two members, even if State is "ok".
	MayStopOne bool     `json:"may_stop_one"`
	Unchecked  []string `json:"unchecked,omitempty"` // what could not be checked, and why

	tls       string          // the --tls value to use in suggested commands
	surveyed  []admin.Replica // the members, as the survey has found them
	seen      *inspection
	unsettled bool // a problem may be transient, so it is worth asking the nodes again
}

// Member is the observed state of one member.
type Member struct {
	Node    wire.NodeID `json:"node"`
	Addr    string      `json:"addr"`
	Answers bool        `json:"answers"`
	Error   string      `json:"error,omitempty"` // why the node did not answer
	// Lag is the number of chosen slots that the node has not applied. With several groups it is the maximum over all
	// groups.
	Lag wire.Slot `json:"lag"`
	// LagSeconds is the time since the oldest slot that the node lacks was chosen, as the leader measures it.
	LagSeconds float64         `json:"lag_seconds,omitempty"`
	Leads      int             `json:"leads,omitempty"`  // number of groups that the node leads, if there are several
	Status     *engine.Status  `json:"status,omitempty"` // as reported by the node
	Links      []adminapi.Link `json:"links,omitempty"`  // the node's connections with its peers
	Memory     adminapi.Memory `json:"memory,omitzero"`  // the use of the memory budget

	Resources     []adminapi.Resource `json:"resources,omitempty"`      // the memory and the disk space that are left
	RefusesGrowth bool                `json:"refuses_growth,omitempty"` // see adminapi.Report

	Store adminapi.Store `json:"store,omitzero"` // the size of the node's state

	refuses   bool // the node is running but rejected our connection
	outdated  bool // the node runs a release that this build cannot work with
	foreign   bool // the node's cluster UUID is not the cluster's
	auxiliary bool
	groups    *engine.GroupsStatus
	report    *adminapi.Report // nil if reportErr is set, or if the node does not answer
	reportErr error
}

// Groups summarizes the groups of a multi-group cluster.
type Groups struct {
	Count      int            `json:"count"`
	Leaderless []wire.GroupID `json:"leaderless"` // groups without a leader, whose keys cannot be written
	// Unfinished lists the groups that have a different membership than most groups, because a membership change was
	// interrupted.
	Unfinished []wire.GroupID `json:"unfinished"`
	Fewer      []wire.NodeID  `json:"fewer,omitempty"` // nodes that were bootstrapped with fewer groups than the others
}

// recheckDelay is longer than a leader needs to notice that it has lost its majority, or a follower to notice that it
// has lost its leader.
const recheckDelay = time.Second

// Cluster returns the status of the cluster. tls is the value of --tls, as a word for the shell, for suggested commands.
//
// If the leader or a majority is unreachable, or a group has no leader among the members, it waits and asks again,
// because the remaining nodes may not have noticed a failure yet.
func Cluster(ctx context.Context, nodes admin.Nodes, tls string) (*Status, error) {
	v := admin.Surveyor{Nodes: nodes}
	survey, err := v.Survey(ctx)
	if err != nil {
		return nil, err
	}
	leader, answers := survey.Leader()
	doubtful := leader != 0 && (!answers || !majority(&survey.Found))
	if doubtful || ledFromOutside(survey.Members) || len(leaderless(survey.Members)) > 0 {
		survey.Conns.Close()
		_ = await.Sleep(ctx, recheckDelay) // the survey reports a cancellation
		if survey, err = v.Survey(ctx); err != nil {
			return nil, err
		}
	}
	defer survey.Conns.Close()
	return inspect(ctx, survey, nodes.Cluster, adminTLS(nodes, tls)), nil
}

// majority reports whether more than half of the members answer.
func majority(found *admin.Found) bool {
	answer := 0
	for _, m := range found.Members {
		if m.Err == nil {
			answer++
		}
	}
	return 2*answer > len(found.Members)
}

// adminTLS returns the --tls value for a suggested membership command. It returns a placeholder if the user's own
// certificate lacks the admin role.
func adminTLS(nodes admin.Nodes, tls string) string {
	if nodes.TLS == nil {
		return ""
	}
	if who, err := certs.Own(nodes.TLS); err != nil || who.Role != certs.Admin {
		return "ADMIN-CERTIFICATE"
	}
	return tls
}

// diagnose derives the cluster's state from its members' answers and their health reports. seen may be nil.
func diagnose(found *admin.Found, seen *inspection, id wire.ClusterID, tls string) *Status {
	s := &Status{SchemaVersion: 1, Time: time.Now(), Cluster: id, Notes: found.Notes, tls: tls, seen: seen}
	s.surveyed = found.Members
	leader, reached := found.Leader()
	s.Leader = leader
	chosen := wire.Slot(0)
	for i := range found.Members {
		m := &found.Members[i]
		if m.Err != nil {
			continue
		}
		if m.Status.Leader == leader {
			s.Epoch = max(s.Epoch, m.Status.Ballot)
		}
		if m.Node == leader {
			chosen = m.Status.Chosen
		}
	}
	if leader == 0 {
		s.Epoch = 0
	}
	all := found.All()
	for i := range all {
		m := &all[i]
		member := Member{Node: m.Node, Addr: m.Addr, foreign: m.Err == admin.ErrForeign, auxiliary: m.Auxiliary}
		if member.foreign { // show what the node says of itself
			m.Status, m.Groups, m.Err = seen.nodes[m.Addr].Status, seen.nodes[m.Addr].Each, nil
		}
		if member.Answers = m.Err == nil; member.Answers && seen != nil {
			n := seen.nodes[m.Addr]
			if member.report, member.reportErr = n.report, n.err; n.report != nil {
				member.Memory = n.report.Memory
				member.Resources = n.report.Resources
				member.RefusesGrowth = n.report.RefusesGrowth
				member.Links, member.Store = n.report.Links, n.report.Store
			}
		}
		if m.Err != nil {
			member.Error = m.Why()
			member.refuses = errors.As(m.Err, new(*transport.DeniedError)) || errors.Is(m.Err, transport.ErrNoTLS)
			member.outdated = errors.Is(m.Err, admin.ErrOldRelease)
		} else {
			member.Status, member.Lag = &m.Status, lag(&m.Status, leader, chosen)
		}
		if g := m.Groups; g != nil {
			member.groups, member.Lag, member.Leads = g, max(member.Lag, g.Lag), leads(g)
		}
		if l := seen.lagOf(m.Node); member.Answers && l.Seconds >= lagShown {
			member.Lag, member.LagSeconds = max(member.Lag, l.Slots), l.Seconds
		}
		if i < len(found.Members) {
			s.Members = append(s.Members, member)
		} else {
			s.ReadReplicas = append(s.ReadReplicas, member)
		}
	}
	s.Groups = summarizeGroups(found.Members)
	s.Attention = s.findings(reached)
	s.Notes = append(s.Notes, s.dropNotes()...)
	s.Notes = slices.Concat(s.Notes, s.slowDisks(), s.handovers(), s.compactionNotes(), s.builds(), s.settingNotes(),
		s.cpuLimits(), admin.AloneWarnings(all), s.unlistedVoterNotes())
	s.Repairs = s.repairs()
	s.State = StateOK
	switch {
	case leader == 0, s.refuses(), s.noMajority() != "", s.Groups != nil && len(s.Groups.Leaderless) > 0:
		s.State = StateNoWrites
	case len(s.Attention) > 0:
		s.State = StateAttention
	}
	s.MayStopOne = s.State == StateOK && len(s.Members) > smallCluster
	return s
}

// lagShown is the lag in seconds from which the leader's measurement counts. Below it, slots are only on their way.
const lagShown = 1

// lagOf returns the lag that the leaders have measured for a node. Unlike the node itself, they know of every chosen slot.
func (o *inspection) lagOf(id wire.NodeID) (lag adminapi.Lag) {
	if o == nil {
		return lag
	}
	for _, n := range o.nodes {
		if n.report == nil {
			continue
		}
		for _, l := range n.report.Links {
			if l.Peer == id {
				lag = lag.Max(l.Lag)
			}
		}
	}
	return lag
}

// lag returns the number of chosen slots that a member has not applied. The nodes are queried at different moments
// while the log grows, so lag prefers the highest chosen slot that the member itself knows of. It uses the leader's
// figure, chosen, if the member does not follow the leader or has heard of none.
func lag(s *engine.Status, leader wire.NodeID, chosen wire.Slot) wire.Slot {
	known := s.Heard
	if known == 0 || leader != 0 && s.Leader != leader {
		known = max(known, chosen)
	}
	if s.Auxiliary || known < s.Applied {
		return 0
	}
	return known - s.Applied
}
