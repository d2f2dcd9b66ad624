package membership

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/duty"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/wire"
)

// Addresses is the node's address book. The methods are documented at AddressBook.
type Addresses interface {
	Addr(wire.GroupID, wire.NodeID) string
	Dialed(wire.Member) string
	Answers(wire.NodeID) bool
}

// Sponsor is a member's part in adding another node: it checks that node's links, and reports it while it waits.
type Sponsor struct {
	n       *duty.Node
	own     *Joiner
	addrs   Addresses
	waiting Waiting

	mu      sync.Mutex    // held during a check, so that groups that make the same change share one
	checked []wire.Member // the voters and the candidate of the last check
	refusal string
	endedAt time.Time
}

// NewSponsor returns the sponsor of the node whose own request is given.
func NewSponsor(own *Joiner, addrs Addresses) *Sponsor {
	return &Sponsor{n: own.n, own: own, addrs: addrs}
}

// OtherVoters returns the voters of g besides this node, with their present addresses.
func (s *Sponsor) OtherVoters(g *duty.Group) (voters []wire.Member) {
	for _, v := range g.Loop.Members().Newest().Members {
		if v.Node != s.n.ID {
			voters = append(voters, wire.Member{Node: v.Node, Addr: s.addrs.Addr(g.ID, v.Node)})
		}
	}
	return voters
}

// Note records that a node cannot join.
func (s *Sponsor) Note(j adminapi.Joiner) { s.waiting.Note(j, time.Now()) }

// Waits reports whether a node has recently said that it cannot join.
func (s *Sponsor) Waits(id wire.NodeID) bool {
	return slices.ContainsFunc(s.waiting.List(time.Now()), func(j adminapi.Joiner) bool { return j.Node == id })
}

// CheckReach returns why m must not become a voter, or "".
func (s *Sponsor) CheckReach(m wire.Member, voters []wire.Member) string {
	asked := time.Now()
	nodes := append(slices.Clone(voters), m)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.endedAt.After(asked) && slices.Equal(s.checked, nodes) {
		return s.refusal
	}
	ctx, cancel := s.n.Within(time.Minute)
	defer cancel()
	checker := Checker{Cluster: s.own.Cluster, TLS: s.own.TLS, Running: s.addrs.Answers, Addr: s.addrs.Dialed}
	s.refusal = ""
	if err := checker.Check(ctx, m, voters); err != nil {
		s.refusal = err.Error()
	}
	s.checked = nodes
	s.endedAt = time.Now()
	return s.refusal
}

// List returns the nodes that are waiting to be added or promoted.
func (s *Sponsor) List() (all []adminapi.Joiner) {
	add := func(j adminapi.Joiner) {
		if !slices.ContainsFunc(all, func(other adminapi.Joiner) bool { return other.Node == j.Node }) {
			all = append(all, j)
		}
	}
	waiting := s.waiting.List(time.Now())
	if err := s.own.obstacle.Load(); err != nil && !errors.Is(err, api.ErrMembers) {
		waiting = append(waiting, adminapi.Joiner{Node: s.n.ID, Addr: s.own.Self.Addr, Reason: err.Error()})
	}
	for _, j := range waiting {
		if !s.n.Members().Newest().Used(j.Node) {
			add(j)
		}
	}
	for _, g := range s.n.Groups {
		if ch := g.Loop.Changing(); ch != nil {
			if id := max(ch.Add.Node, ch.Promote); id != 0 {
				add(adminapi.Joiner{Node: id, Addr: cmp.Or(ch.Add.Addr, s.addrs.Addr(g.ID, id)),
					Reason: "the leader is waiting for it to answer and catch up"})
			}
		}
	}
	return all
}
