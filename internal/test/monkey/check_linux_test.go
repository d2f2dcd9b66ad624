package monkey

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// status is the part of the output of 'paxbench status --format json' that the operator reads.
type status struct {
	code      int
	text      string
	Leader    int
	Members   []struct{ Node int }
	Replicas  []struct{ Node int } `json:"read_replicas"`
	Attention []struct {
		Node     int
		What, Do string
	}
}

func (s *site) status() (st status) {
	p := s.quietly(patient, s.at(s.those(isMember), "status", "--format", "json")...)
	err := json.Unmarshal([]byte(p.stdout.String()), &st) // there is no JSON if no node answers
	if p.code() == 0 && (err != nil || len(st.Members) == 0 || !s.hasQuorum()) {
		s.fail(3, "status exits with 0, but lists no members, or a majority is stopped: %s", p.printed())
	}
	st.code, st.text = p.code(), p.stderr.String()
	for _, a := range st.Attention {
		st.text += a.What + ": " + a.Do + "\n"
	}
	return st
}

// describe returns what status says and the end of each node's log, for a failure message.
func (s *site) describe() string {
	st := s.status()
	text := fmt.Sprintf("status exits with %d\n%s", st.code, st.text)
	for _, n := range s.nodes {
		if n.process != nil && !n.signalled {
			text += fmt.Sprintf("log of node %d at %s:\n%s\n", n.id, n.addr, lastLines(n.stderr.String(), 5))
		}
	}
	return strings.TrimSpace(text)
}

// check runs after every step. It connects a new client to each running process, whether or not that is a member, and
// tries to write and read. These requests may fail, but any that succeed must agree with the ledger of acknowledged
// writes.
func (s *site) check() {
	var visits sync.WaitGroup
	for _, n := range s.those(isUp) {
		group := 1 + s.rand.IntN(s.groups)
		visits.Go(func() { _ = s.visit(s.ledger, group, []string{n.addr}, 1200*time.Millisecond) })
	}
	visits.Wait()
	s.stopIfFailed()
	st := s.status()
	if st.code != 0 {
		return
	}
	s.damaged = s.damaged && len(s.mistakes) > 0
	if s.checkWriters(); len(st.Members) < 3 {
		s.visitAll(3, "status exited with 0, but", s.ledger, s.those(isMember))
		return
	}
	n := s.pick(isVoter, isUp)
	if leader := s.pick(isVoter, isUp, func(n *node) bool { return n.id == st.Leader }); leader != nil && s.chance(2) {
		n = leader
	}
	s.note("kill -STOP  # node %d at %s, because status exits with 0; kill -CONT after a write", n.id, n.addr)
	s.must(n.cmd.Process.Signal(syscall.SIGSTOP))
	s.visitAll(3, fmt.Sprintf("status exited with 0, but with node %d paused", n.id), s.ledger, s.those(isMember))
	s.must(n.cmd.Process.Signal(syscall.SIGCONT))
}

// checkWriters checks that the long-running clients can write once the cluster is healthy. It skips a client that was
// given no current member's address.
func (s *site) checkWriters() {
	for _, w := range s.writers {
		canFind := slices.ContainsFunc(s.those(isMember), func(n *node) bool { return slices.Contains(w.addrs, n.addr) })
		before := w.acks.Load()
		if w.ledger == s.ledger && canFind && !s.eventually(func() bool { return w.acks.Load() > before }) {
			s.fail(4, "the cluster is healthy, but a running client of group %d cannot write: %v", w.group, w.err.Load())
		}
	}
}

// finish ends a sequence. The operator makes the cluster healthy, and then restarts its nodes one at a time.
func (s *site) finish() {
	s.heal()
	s.visitAll(4, "the cluster is healthy, but", s.ledger, s.those(isMember))
	s.checkWriters()
	if voters := s.those(isVoter); len(voters) >= 3 {
		for _, n := range voters {
			s.halt(n)
			s.visitAll(3, fmt.Sprintf("status exited with 0, but without node %d", n.id), s.ledger, s.those(isMember))
			s.start(n)
			s.heal()
		}
	}
	s.stop(syscall.SIGTERM, s.nodes...)
	s.stopIfFailed()
}
