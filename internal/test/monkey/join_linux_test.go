package monkey

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// joinVia returns the flags with which a node finds the cluster by itself.
func (s *site) joinVia() []string {
	return []string{"--start", "auto", "--join-via", strings.Join(addrs(s.those(isVoter)), ",")}
}

// joinBehindFirewall starts a node that adds itself, but cannot reach one follower. It must get no vote, not even from
// 'members add', and status must say why. The operator then repairs the link, sometimes after cancelling the node.
func (s *site) joinBehindFirewall() bool {
	s.heal()
	leader := s.status().Leader
	follower := s.pick(isVoter, func(n *node) bool { return n.id != leader })
	if len(s.mistakes) > 0 || len(s.those(isMember)) >= 5 || follower == nil {
		return false
	}
	n := s.newNode(s.lastID+1, s.joinVia()...)
	n.wrong = []string{"--peer-addrs", fmt.Sprintf("%d=%s", follower.id, s.newAddr())}
	s.start(n)
	// The follower may have become the leader, which gives another reason.
	named := regexp.MustCompile(fmt.Sprintf(`node %d at \S+ is waiting to join: .*(reach|does not answer)`, n.id))
	if !s.eventually(func() bool { return named.MatchString(s.status().text) }) {
		s.fail(3, "status does not say why node %d waits\n%s", n.id, s.describe())
	}
	add := []string{"members", "add", peersFlag([]*node{n}), "--ensure"}
	if s.run(brief, s.at(s.those(isMember), add...)...).code() == 0 {
		s.fail(4, "node %d votes, although it does not reach node %d", n.id, follower.id)
	}
	n.wrong = nil
	if s.chance(2) {
		s.restart(n)
		s.change(patient, add[1:]...)
		return true
	}
	if p := s.run(patient, s.at(s.those(isMember), "members", "remove", fmt.Sprint(n.id))...); p.code() != 0 {
		s.fail(4, "node %d cannot be cancelled: %s", n.id, p.printed())
	}
	s.restart(n)
	out := regexp.MustCompile("removed|used before")
	if !s.eventually(func() bool { return out.MatchString(n.printed()) }) {
		s.fail(4, "node %d does not learn that it was cancelled\n%s", n.id, s.describe())
	}
	s.halt(n)
	s.nodes = slices.DeleteFunc(s.nodes, func(other *node) bool { return other == n }) // it would join a later cluster
	return true
}
