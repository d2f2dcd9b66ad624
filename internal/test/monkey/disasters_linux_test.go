package monkey

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"
)

// A backup holds the bytes of the last backup file, and the acknowledged writes that it must contain.
type backup struct {
	content []byte
	writes  []write
}

// backUp takes a backup through a random running node, overwriting the previous backup file. If the command succeeds,
// backUp verifies the file by restoring it into a separate node. If the command fails, the previous file must be
// intact.
func (s *site) backUp() bool {
	target := s.pick(isUp)
	if target == nil {
		return false
	}
	if s.saved != nil && s.chance(2) {
		s.shell("ln -f backup yesterday")
	}
	writes, limit := s.ledger.all(), brief
	healthy := isMember(target) && s.status().code == 0
	if healthy {
		limit = patient
	}
	interrupt := s.orInterrupt(limit)
	p := s.run(interrupt, s.at([]*node{target}, "backup", "-o", "backup")...)
	if healthy && interrupt == limit && p.code() != 0 {
		s.fail(4, "the cluster is healthy, but backup fails: %s", p.printed())
	}
	content, _ := os.ReadFile(s.path("backup"))
	if s.saved != nil && bytes.Equal(content, s.saved.content) && p.code() != 0 || s.saved == nil && p.code() != 0 {
		return true
	}
	if p.code() > 0 {
		s.fail(1, "backup failed, but changed the previous backup from %d to %d bytes", len(s.saved.content), len(content))
	}
	s.saved = &backup{content, writes} // the file has changed, so the backup finished even if the command was killed
	n := s.newNode(s.lastID + 1)
	if p := s.run(patient, "restore", "backup", "--to", n.dir, "--node", fmt.Sprint(n.id)); p.code() != 0 {
		s.fail(1, "the backup cannot be restored: %s", p.printed())
	}
	s.start(n)
	s.visitAll(1, "the backup was restored, but", &ledger{writes: writes}, []*node{n})
	s.stop(syscall.SIGKILL, n)
	s.nodes = s.nodes[:len(s.nodes)-1]
	return true
}

// disaster kills all nodes, and removes all but the voters from the site. It returns the voters.
func (s *site) disaster() (voters []*node) {
	s.stop(syscall.SIGKILL, s.nodes...)
	s.nodes = s.those(isVoter)
	for _, n := range s.nodes {
		if n.wrong = nil; s.tls {
			s.issue(n)
		}
	}
	return s.nodes
}

// reuse creates the three initial members of a new cluster, each at the address of the old voter with the same ID.
// Their directories are empty, with one exception: if forgotten is not 0, the node with that ID keeps its old
// directory.
func (s *site) reuse(old []*node, forgotten int, usual ...string) []*node {
	s.nodes, s.lastID = nil, 0
	nodes := s.initialMembers(3, usual...)
	for _, o := range old {
		if o.id <= len(nodes) {
			nodes[o.id-1].addr = o.addr
		}
		if o.id == forgotten {
			nodes[o.id-1].dir, nodes[o.id-1].store = o.dir, o.store
		}
	}
	return nodes
}

// bootstrapAgain abandons the data and creates a new cluster at the same addresses. The operator may overlook one old
// directory.
func (s *site) bootstrapAgain() bool {
	if s.heal(); len(s.mistakes) > 0 {
		return false
	}
	old := s.disaster()
	s.newHistory(nil)
	forgotten := oneOf(s, 0, 1, 2, 3)
	if !slices.ContainsFunc(old, func(n *node) bool { return n.id == forgotten && len(n.peers) == 3 }) {
		forgotten = 0
	}
	nodes := s.reuse(old, forgotten, oneOf(s, []string{"--start", "auto"}, nil)...)
	for _, n := range nodes {
		if n.id != forgotten {
			s.start(n, "--bootstrap")
		}
	}
	s.load()
	if forgotten != 0 {
		s.damaged = true
		s.start(nodes[forgotten-1])
		s.visitAll(4, "two of three nodes were bootstrapped again, but", s.ledger, nodes)
		oneOf(s, s.backUp, s.refound, s.startOne)() // take one more action before the operator notices the old node
	} else {
		s.heal()
	}
	return true
}

// create runs a restore or refound command to create node n's directory, and returns the last process that it ran. It
// sometimes kills the command midway and starts the node anyway. The node must then either have all the given writes or
// refuse to start. In both cases, create repeats the command.
func (s *site) create(n *node, writes []write, args ...string) *process {
	args = append(args, "--to", n.dir, "--node", fmt.Sprint(n.id))
	p := s.run(s.orInterrupt(patient), args...)
	if !p.signalled {
		return p
	}
	if !slices.Contains(n.usual, "--start") {
		s.start(n)
		serves := n.running() && len(n.peers) == 1 && !s.awaitsInit(n)
		if serves && !strings.Contains(p.printed(), "MAY BE MISSING") {
			s.visitAll(1, "a node started on the result of a killed command, but", &ledger{writes: writes}, []*node{n})
		}
		s.stop(syscall.SIGKILL, n)
	}
	if p = s.run(patient, args...); p.code() != 0 && strings.Contains(p.printed(), "empty") {
		s.shell("rm -rf %s", n.dir)
		p = s.run(patient, args...)
	}
	return p
}

// restore simulates the loss of all disks, and then restores the backup. It either restores every node, as the manual
// says, or restores only one while the others start with their usual commands, as under a supervisor.
func (s *site) restore() bool {
	if s.saved == nil {
		s.heal()
		s.backUp()
	}
	if s.saved == nil {
		return true
	}
	old := s.disaster()
	s.newHistory(s.saved.writes)
	nodes := s.reuse(old, 0, "--start", "auto")
	restore := func(n *node, flags ...string) {
		if p := s.create(n, s.saved.writes, append([]string{"restore", "backup"}, flags...)...); p.code() != 0 {
			s.fail(4, "restore failed: %s", p.printed())
		}
	}
	if s.chance(2) {
		for _, n := range nodes {
			restore(n, "--peers", peersFlag(nodes))
			s.start(n)
		}
		s.load()
		s.heal()
		return true
	}
	first, others := nodes[0], nodes[1:]
	first.peers, first.usual = nodes[:1], nil
	restore(first)
	everywhere := s.chance(3)
	for _, n := range others {
		if n.role = outsider; everywhere {
			restore(n)
		}
		s.start(n)
	}
	s.start(first)
	s.load()
	for range 3 {
		s.check()
	}
	s.stop(syscall.SIGTERM, others...)
	s.grow()
	return true
}

// refound simulates the loss of a majority, and then runs 'paxbench refound' on the surviving nodes' directories.
func (s *site) refound() bool {
	if !s.damaged {
		s.heal()
	}
	if s.pending != nil || len(s.mistakes) > 0 {
		return false
	}
	intact := !s.damaged
	old := slices.Clone(s.disaster())
	s.rand.Shuffle(len(old), func(i, j int) { old[i], old[j] = old[j], old[i] })
	survivors := old[:oneOf(s, 1, len(old)/2+1, len(old)/2+1, len(old))]
	args := []string{"refound", "--yes", "--peers", peersFlag(old)}
	s.nodes = nil
	n := s.newNode(survivors[0].id)
	n.addr, n.role = survivors[0].addr, voter
	time.Sleep(50 * time.Millisecond) // let replies in transit arrive, so that the ledger includes their writes
	writes := s.ledger.all()
	s.newHistory(writes)
	for ; ; survivors = survivors[1:] { // If the command rejects the directories, leave one out and try again.
		if len(survivors) == 0 {
			s.note("# no directory is usable")
			s.nodes = old
			s.newHistory(nil)
			s.reuse(old, 0)
			for _, n := range s.nodes {
				s.firstStart(n)
			}
			break
		}
		from := slices.Clone(args)
		for _, survivor := range survivors {
			from = append(from, "--from", survivor.dir)
		}
		p := s.create(n, writes, from...)
		if intact && p.code() != 0 {
			s.fail(4, "refound refuses the directories of a healthy cluster: %s", p.printed())
		}
		if p.code() == 0 {
			if strings.Contains(p.printed(), "MAY BE MISSING") {
				s.note("# it warns that writes may be missing")
				s.newHistory(nil)
			}
			s.start(n)
			break
		}
	}
	s.load()
	s.grow()
	return true
}
