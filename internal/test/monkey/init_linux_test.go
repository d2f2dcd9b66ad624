package monkey

import (
	"slices"
	"strings"
	"syscall"
)

// followInit creates a new cluster if status says so. The operator may interrupt the command.
func (s *site) followInit(st status) bool {
	if !s.isNew || !strings.Contains(st.text, "paxbench init") {
		return false
	}
	s.run(s.orInterrupt(brief), s.at(s.those(isMember), "init")...)
	return true
}

// awaitsInit reports whether a running node has found its directory empty, and no cluster.
func (s *site) awaitsInit(n *node) bool {
	return strings.Contains(s.quietly(patient, s.at([]*node{n}, "status")...).printed(), "no cluster yet")
}

// unmount starts all members without their volumes, and without a flag that asks for a cluster. They must serve nothing,
// not even after one volume is back and the operator runs init.
func (s *site) unmount() bool {
	s.heal()
	members := s.those(isMember)
	if len(s.mistakes) > 0 || len(s.those(isVoter)) < 3 || len(s.those(isUp)) > len(members) {
		return false
	}
	s.stop(syscall.SIGKILL, s.nodes...)
	for _, n := range members {
		if i := slices.Index(n.usual, "--start"); i >= 0 {
			n.usual = slices.Delete(slices.Clone(n.usual), i, i+2)
		}
		s.shell("mv %s %[1]s.unmounted", n.dir)
		s.start(n)
	}
	mount := func(n *node) {
		s.stop(syscall.SIGKILL, n)
		s.shell("rm -rf %s; mv %[1]s.unmounted %[1]s", n.dir)
	}
	expectNoService := func() {
		s.check()
		if st := s.status(); st.Leader != 0 {
			s.fail(3, "nodes without their volumes have a leader\n%s", s.describe())
		}
	}
	expectNoService()
	first := s.pick(isVoter)
	mount(first)
	s.start(first)
	s.run(brief, s.at(members, "init")...)
	expectNoService()
	s.stop(syscall.SIGKILL, s.nodes...)
	for _, n := range members {
		if n != first {
			mount(n)
		}
	}
	s.heal()
	return true
}
