package monkey

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

// A mistake is something that the simulated operator did wrong. The operator undoes it only if paxbench's output points
// to it.
type mistake struct {
	node *node
	clue *regexp.Regexp // matches output that would help an operator find the mistake
	undo func()
}

func (s *site) blunder(n *node, clue string, undo func()) {
	s.mistakes = append(s.mistakes, &mistake{n, regexp.MustCompile("(?i)" + clue), undo})
}

// heal repairs the cluster by following the advice printed by the status command and by nodes that have exited. It
// repeats this until the status command exits with 0.
func (s *site) heal() {
	for remedies := 0; ; remedies++ {
		var st status
		healthy := func() bool { return st.code == 0 && s.pending == nil }
		if !s.eventually(func() bool { st = s.status(); return healthy() || s.follow(st) }) || remedies > 30 {
			s.fail(4, "following the advice does not make the cluster healthy\n%s", s.describe())
		}
		if healthy() {
			s.damaged = s.damaged && len(s.mistakes) > 0
			return
		}
	}
}

// follow carries out one piece of advice. It reports whether there was any that the operator could act on.
func (s *site) follow(st status) bool {
	for _, n := range s.those(isDown) {
		if (isMember(n) || n == s.beingAdded()) && (n.process == nil || n.signalled) {
			// First start any node that has never run, or that the operator stopped.
			s.start(n)
			return true
		}
	}
	advice := map[*node]string{}
	everything := st.text
	for _, n := range s.nodes {
		if n.process != nil && !n.signalled && !n.running() {
			_, advice[n], _ = strings.Cut("\n"+n.stderr.String(), "\npaxbench: ")
			everything += advice[n]
			continue
		}
		for _, a := range st.Attention {
			if a.Node == n.id && isMember(n) && !strings.Contains(a.What, "does not answer") {
				advice[n] += a.What + ": " + a.Do + "\n"
			}
		}
		if n.running() && strings.Contains(st.text, " log") {
			// If the status command says to check the logs, read their warnings too.
			everything += strings.Join(warning.FindAllString(n.stderr.String(), -1), "\n")
		}
	}
	for i, m := range s.mistakes {
		if m.clue.MatchString(everything) {
			s.note("# following advice that mentions %q", m.clue.FindString(everything))
			s.mistakes = slices.Delete(s.mistakes, i, i+1)
			m.undo()
			return true
		}
	}
	for _, n := range s.those(isMember) {
		if s.followFor(n, advice[n], st) {
			return true
		}
	}
	return s.followInit(st) || s.pending != nil && st.Leader != 0 && s.resume(patient/3)
}

var (
	warning   = regexp.MustCompile(`(?m)^.*(WARN|ERROR).*$`)
	moveAside = regexp.MustCompile(`move (it|the directory|this directory|its directory|its data directory) (aside|away)`)
)

// followFor carries out the advice for one member.
func (s *site) followFor(n *node, advice string, st status) bool {
	replace := strings.Index(advice, fmt.Sprintf("members remove %d", n.id))
	rejoin := strings.Index(advice, "--rejoin")
	switch {
	case strings.Contains(st.text, fmt.Sprintf("--peers or --peer-addrs on node %d ", n.id)) && s.updatePeers(n):
		s.restart(n)
	case strings.Contains(advice, "start it once with --rebuild-store"),
		strings.Contains(advice, "and then this one again"):
		s.start(n, "--rebuild-store")
	case strings.Contains(advice, "start the node again"):
		s.start(n)
	case strings.Contains(advice, "from now on start it with --join-via"):
		s.stop(syscall.SIGTERM, n)
		s.shell("rm -rf %s", n.dir)
		n.usual = s.joinVia()
		s.start(n)
	case rejoin >= 0 && (replace < 0 || rejoin < replace) && !slices.Contains(n.cmd.Args, "--rejoin"):
		s.stop(syscall.SIGTERM, n)
		s.start(n, "--rejoin")
	case replace >= 0 && st.Leader != 0 && (s.pending == nil || s.changes(n)): // replacing n ends a change to it
		s.note("# following the advice to replace node %d", n.id)
		s.stop(syscall.SIGTERM, n)
		n.signalled = false // keeps site.follow from restarting the node
		if s.change(patient, "remove", fmt.Sprint(n.id)) {
			s.join(patient)
		}
	case replace >= 0 && st.Leader != 0 && strings.Contains(s.refusal, fmt.Sprintf("node %d does not answer", n.id)):
		s.note("# following the advice to remove node %d, without which the pending change is refused", n.id)
		pending := s.pending
		s.stop(syscall.SIGTERM, n)
		n.signalled = false
		if s.change(patient, "remove", fmt.Sprint(n.id)) {
			s.pending = pending
		}
	case moveAside.MatchString(advice):
		s.stop(syscall.SIGTERM, n)
		s.shell("rm -rf %s", n.dir)
		s.start(n)
	default:
		return false
	}
	return true
}

// updatePeers puts the current addresses of moved nodes into a node's --peers. It reports whether any has changed.
func (s *site) updatePeers(n *node) bool {
	before := peersFlag(n.peers)
	n.peers = slices.Clone(n.peers)
	for i, peer := range n.peers {
		if j := slices.IndexFunc(s.nodes, func(m *node) bool { return m.id == peer.id && isMember(m) }); j >= 0 {
			n.peers[i] = s.nodes[j]
		}
	}
	return peersFlag(n.peers) != before
}

// change runs a members command and reports whether the change is finished. If not, it keeps the command in s.pending,
// to be retried later.
func (s *site) change(limit time.Duration, args ...string) bool {
	s.pending = append([]string{"members"}, args...)
	return s.resume(limit)
}

// resume runs the unfinished members command in s.pending, and reports whether the change is now finished. It also
// updates the nodes' roles from the cluster's member list.
func (s *site) resume(limit time.Duration) bool {
	p := s.run(limit, s.at(s.those(isMember), s.pending...)...)
	if s.refusal = p.printed(); strings.Contains(p.printed(), "--start alone") {
		s.heedAlone()
	}
	if n := s.beingAdded(); n != nil && strings.Contains(p.printed(), "--join (Config.Join) on an empty data") {
		s.note("# following the advice to empty node %d", n.id)
		s.stop(syscall.SIGTERM, n)
		s.shell("rm -rf %s", n.dir)
		s.firstStart(n)
	}
	if p.code() != 0 && (p.signalled || !refused.MatchString(p.printed())) {
		return false
	}
	return s.eventually(func() bool {
		st := s.status()
		if st.Leader == 0 {
			return !s.hasQuorum()
		}
		for _, n := range s.nodes {
			listed := struct{ Node int }{n.id}
			switch {
			case !isMember(n) && n != s.newest(n.id): // a duplicate, or a node of an earlier cluster
			case slices.Contains(st.Members, listed):
				n.role = voter
			case slices.Contains(st.Replicas, listed):
				n.role = replica
			default:
				n.role = outsider
			}
		}
		s.pending = nil
		return true
	}) && s.pending == nil
}

// changes reports whether the pending command is about node n.
func (s *site) changes(n *node) bool {
	return slices.Contains(s.pending, peersFlag([]*node{n})) || slices.Contains(s.pending, fmt.Sprint(n.id))
}

// beingAdded returns the node that the pending command adds, or nil if there is none.
func (s *site) beingAdded() *node {
	for _, n := range s.nodes {
		if !isMember(n) && slices.Contains(s.pending, peersFlag([]*node{n})) {
			return n
		}
	}
	return nil
}

// refused matches the output of a members command that will not succeed when it is repeated.
var refused = regexp.MustCompile(`already|not a member|no member|not a read replica|was removed|used before`)

// newest returns the member that has the given ID. If no member has it, newest returns the most recently created node
// with that ID.
func (s *site) newest(id int) *node {
	nodes := s.those(func(n *node) bool { return n.id == id })
	if i := slices.IndexFunc(nodes, isMember); i >= 0 {
		return nodes[i]
	}
	return nodes[len(nodes)-1]
}

// heedAlone switches nodes from --start alone to --start auto, as paxbench advises once a cluster has grown.
func (s *site) heedAlone() {
	for _, n := range s.those(func(n *node) bool { return slices.Contains(n.usual, "alone") }) {
		s.note("# following the advice to use --start auto on node %d", n.id)
		n.usual = []string{"--start", "auto"}
	}
}
