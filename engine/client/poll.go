package client

import (
	"cmp"
	"slices"
	"time"

	"github.com/paxbench/paxbench/internal/adminapi"
)

// This file decides which node to believe when nodes report different cluster UUIDs. adminapi.Census has the rule.
//
//   - A client that has no cluster UUID yet picks the cluster that most nodes belong to.
//   - A client that has a cluster UUID sends requests only to nodes with the same UUID.
//   - The client fails with ErrFoundedAnew when another cluster answers and its own cluster has no majority left.
//   - Behind a load balancer, the client cannot tell that, so its requests time out.

// poll holds the latest answer of each node during a search for the leader.
type poll struct {
	answers []answer // in the order in which the nodes first answered
	failed  []string // addresses at which a connection has failed

	// since and round are the time and the round at which the poll started. A long search starts new polls, so that
	// nodes that have stopped answering no longer count.
	since int64
	round int

	// waiting is the connection to a leader that the client will use, unless most nodes are in another cluster.
	waiting      *contact
	waitingSince int64 // when the search first had such a leader in waiting, or 0
}

// answer is a node's handshake reply, with the connection on which it arrived.
type answer struct {
	*Welcome
	from *contact
}

// add records an answer in place of the same node's previous one. Behind a load balancer, nodes of different clusters
// can have the same address and ID.
func (p *poll) add(from *contact, w *Welcome) {
	a := answer{w, from}
	i := slices.IndexFunc(p.answers, func(b answer) bool {
		sameNode := b.Node == w.Node && b.Founding == w.Founding
		sameConn := b.from == from // the node may have learned its UUID meanwhile
		return sameConn || b.from.addr == from.addr && sameNode
	})
	if i >= 0 {
		p.answers[i] = a
	} else if len(p.answers) < reportedMax {
		p.answers = append(p.answers, a)
	}
}

func (p *poll) fail(addr string) {
	if !slices.Contains(p.failed, addr) {
		p.failed = append(p.failed, addr)
	}
}

// heardFrom reports whether every one of the addresses has answered or failed.
func (p *poll) heardFrom(addrs []string) bool {
	return !slices.ContainsFunc(addrs, func(addr string) bool {
		return !slices.Contains(p.failed, addr) &&
			!slices.ContainsFunc(p.answers, func(a answer) bool { return a.from.addr == addr })
	})
}

func (p *poll) census() (all adminapi.Census) {
	for _, a := range p.answers {
		all = append(all, a.counted())
	}
	return all
}

func (w *Welcome) counted() adminapi.CensusAnswer {
	return adminapi.CensusAnswer{Node: w.Node, UUID: w.Founding, Members: w.Members}
}

func (w *Welcome) belongsTo(uuid string) bool { return w.Founding == uuid }

func (w *Welcome) excludes(other *Welcome) bool { return w.counted().Excludes(other.counted()) }

// decide ends the search if the answers so far reveal the leader or a follower to use instead, or show that the
// client's cluster is gone. It reports whether it did.
func (s *search) decide() bool {
	p, uuid, current := &s.poll, s.uuid, s.current
	p.waiting = nil
	for _, a := range p.answers {
		relay := !a.from.closed && s.settlesFor(a)
		switch {
		case !relay && (a.from.closed || a.from == current || a.Leader != a.Node):
		case uuid != "" && !a.belongsTo(uuid), uuid == "" && p.census().Outvoted(a.counted()):
		case !relay && current != nil && current.welcome.Node == a.Node && current.welcome.Founding == a.Founding &&
			(s.state == stateConfirmed || s.now-s.since < int64(s.answerTimeout())+s.uploadTime):
			// This is a second connection to a slow leader. Switching would only make the client resend everything.
		case uuid == "" && !s.heardEnough(a.Welcome):
			p.waiting = cmp.Or(p.waiting, a.from)
		case relay:
			s.relayThrough(a.from)
			return true
		default:
			s.end(a.from)
			return true
		}
	}
	over := s.now-p.since > int64(min(s.c.Timeout/3, pollMax)) && s.round > p.round+1
	if uuid != "" && (s.displaced(uuid) || over && !s.book.hidesNodes() && s.superseded(uuid)) {
		s.do(effectClusterChanged, nil)
		return true
	}
	if over {
		*p = poll{since: s.now, round: s.round, waitingSince: p.waitingSince}
	}
	return false
}

// pollMax is the longest time that a client waits for a majority of its own cluster while another cluster answers.
const pollMax = 2 * time.Second

// heardEnough reports whether a client that has no cluster UUID yet has enough answers to trust the leader that sent w.
// If not, it contacts the nodes that might belong to a different cluster. It waits for them as long as a
// working node may take to answer.
func (s *search) heardEnough(w *Welcome) bool {
	p, addrs := &s.poll, s.book.given
	if slices.ContainsFunc(p.answers, func(a answer) bool { return a.excludes(w) }) {
		addrs = s.book.all()
	} else if 2*p.census().Votes(w.Founding, w.Members) > len(addrs) {
		return true
	} else if s.finding != nil && s.finding.vetted && s.finding.welcome.Founding == w.Founding {
		return true
	}
	p.waitingSince = cmp.Or(p.waitingSince, s.now)
	if p.heardFrom(addrs) || s.now-p.waitingSince > int64(min(s.answerTimeout(), s.c.Timeout/4)) {
		return true
	}
	for _, a := range addrs {
		s.askOne(a)
	}
	return false
}

// displaced reports whether most member addresses of the client's cluster are now answered by nodes of other clusters.
func (s *search) displaced(uuid string) bool {
	taken := 0
	for _, addr := range s.book.members {
		if !s.book.mayBalance(addr) && slices.ContainsFunc(s.poll.answers, func(a answer) bool {
			return a.from.addr == addr && a.Founding != "" && a.Founding != uuid
		}) {
			taken++
		}
	}
	return 2*taken > len(s.book.members)
}

// superseded reports whether the client's cluster has no majority left while another cluster is working. The other
// cluster counts as working if a majority of it answers. One node's claim to be its leader counts only if no node of
// the client's cluster answers, because in modes basic and fast every node makes that claim.
func (s *search) superseded(uuid string) bool {
	p, all, own := &s.poll, s.poll.census(), false
	for _, a := range p.answers {
		if a.belongsTo(uuid) && all.HasMajority(uuid, a.Members) {
			return false
		}
		own = own || a.belongsTo(uuid)
	}
	return slices.ContainsFunc(p.answers, func(a answer) bool {
		leads := a.Leader == a.Node
		return !a.belongsTo(uuid) && (leads && !own || (leads || a.Founding != "") && all.HasMajority(a.Founding, a.Members))
	})
}

// boundUUID returns the UUID of the cluster that the client must stay with. It is empty until Dial has succeeded and a
// node has reported the UUID. mu must be held.
func (c *Client) boundUUID() string {
	if !c.isReady() {
		return ""
	}
	return c.clusterUUID
}

// join binds the client to the cluster of the node that sent w. It returns false if the client is already bound to
// another cluster. mu must be held.
func (c *Client) join(w *Welcome) bool {
	switch {
	case w.Founding == c.clusterUUID && w.Founding != "":
	case !c.isReady():
		c.clusterUUID, c.openID = w.Founding, 0 // also forget the request for a session that went to the previous node
	case c.clusterUUID == "":
		c.clusterUUID = w.Founding
		c.unproven = true
	default:
		return false
	}
	c.members, c.advertised, c.groups = w.Members, w.Members, w.Groups
	return true
}
