package monkey

import (
	"context"
	crand "crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/wal"
)

// setups are the ways in which a sequence creates its cluster.
var setups = []kind{
	{"three", 6, func(s *site) bool { return s.setUp(3) }},
	{"five", 1, func(s *site) bool { return s.setUp(5) }},
	{"alone", 2, (*site).setUpAlone},
	{"release", 2, (*site).setUpRelease},
}

// actions are the steps that follow the setup.
var actions = []kind{
	{"stop", 3, (*site).stopOne},
	{"start", 2, (*site).startOne},
	{"outage", 3, (*site).outage},
	{"swap", 2, (*site).swap},
	{"heal", 2, func(s *site) bool { s.heal(); return true }},
	{"transfer", 1, (*site).transfer},
	{"add", 3, (*site).add},
	{"join", 3, (*site).joinBehindFirewall},
	{"promote", 1, (*site).promote},
	{"remove", 2, (*site).remove},
	{"move", 2, (*site).move},
	{"renew", 2, (*site).renew},
	{"backup", 3, (*site).backUp},
	{"restore", 2, (*site).restore},
	{"refound", 2, (*site).refound},
	{"bootstrap", 2, (*site).bootstrapAgain},
	{"wipe", 4, (*site).wipe},
	{"unmount", 2, (*site).unmount},
	{"lose", 3, (*site).lose},
	{"replace", 0, (*site).replace}, // only for TestLossesAtLength
	{"rot", 4, (*site).damageStore},
	{"clean", 2, (*site).deleteStores},
	{"old", 2, (*site).oldDirectory},
	{"copy", 1, (*site).copyDirectory},
	{"flag", 2, (*site).changeFlag},
	{"address", 2, (*site).wrongAddress},
}

// brief is how long the operator waits for a command that may hang because too many nodes are down.
const brief = 4 * time.Second

func (s *site) pickSettings() {
	s.groups, s.tls = oneOf(s, 1, 1, 3), s.chance(3)
	s.stores = oneOf(s, nil, []string{"memory"}, []string{"disk"}, []string{"disk"}, []string{"disk", "memory"})
	if s.tls {
		s.run(patient, "cert", "--dir", "certs")
	}
}

// initialMembers creates the nodes of a new cluster, without starting them.
func (s *site) initialMembers(count int, usual ...string) (nodes []*node) {
	for id := range count {
		nodes = append(nodes, s.newNode(id+1, usual...))
	}
	for _, n := range nodes {
		n.peers, n.role = nodes, voter
	}
	return nodes
}

// firstStart starts a node as an operator would the first time. It adds --bootstrap, unless the node uses --start.
func (s *site) firstStart(n *node) {
	if slices.Contains(n.usual, "--start") {
		s.start(n)
	} else {
		s.start(n, "--bootstrap")
	}
}

func (s *site) setUp(count int) bool {
	s.pickSettings()
	nodes := s.initialMembers(count, oneOf(s, []string{"--start", "auto"}, nil, nil)...)
	if s.chance(4) {
		s.setWrongFlag(oneOf(s, nodes...))
	}
	for _, n := range nodes {
		s.start(n)
	}
	s.load()
	s.isNew = true
	s.heal()
	s.isNew = false
	if len(s.mistakes) > 0 {
		// The wrong flag is still in place, because no advice pointed to it. Check whether it can cause data loss.
		s.swap()
	}
	return true
}

// setUpAlone grows a single-node cluster to three nodes.
func (s *site) setUpAlone() bool {
	s.pickSettings()
	s.firstStart(s.initialMembers(1, "--start", "alone")[0])
	s.load()
	s.grow()
	return true
}

// grow adds nodes until the cluster has three voters.
func (s *site) grow() {
	for range 3 - len(s.those(isVoter)) {
		s.heal()
		s.join(patient)
	}
	s.heal()
}

// setUpRelease creates a cluster of the last release, and upgrades it node by node, with crashes and one rollback.
func (s *site) setUpRelease() bool {
	nodes := s.initialMembers(3)
	for _, n := range nodes {
		n.binary = s.release
		s.firstStart(n)
	}
	s.load()
	s.heal()
	for i, at := range s.rand.Perm(3) {
		builds := []string{s.tested}
		if i < 2 && s.chance(3) {
			builds = append(builds, s.release, s.tested)
		}
		for _, nodes[at].binary = range builds {
			s.restart(nodes[at])
			s.heal()
			s.check()
		}
		if s.chance(2) {
			nodes[at].usual = []string{"--start", "auto"}
		}
	}
	return true
}

func (s *site) stopOne() bool {
	n := s.pick(isMember, isUp)
	if n != nil {
		s.halt(n)
	}
	return n != nil
}

// startOne starts any stopped node, even one that has been removed.
func (s *site) startOne() bool {
	n := s.pick(isDown)
	if n != nil {
		s.start(n)
	}
	return n != nil
}

// outage kills all nodes, and starts some of the members again in a random order. Sometimes it cuts their power instead.
func (s *site) outage() bool {
	if s.chance(2) && s.powerLoss() {
		return true
	}
	s.stop(syscall.SIGKILL, s.nodes...)
	s.startSome()
	return true
}

// powerLoss cuts the power of a healthy cluster during large writes. If all machines return, the operator only starts
// the nodes again.
func (s *site) powerLoss() bool {
	if s.heal(); len(s.mistakes) > 0 || slices.ContainsFunc(s.nodes, func(n *node) bool { return n.binary != s.builds.tested }) {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), patient)
	defer cancel()
	c, err := s.dial(ctx, s.ledger, 1, addrs(s.those(isMember)))
	s.must(err)
	defer c.Close()
	value, written := make([]byte, 300_000), make(chan struct{}, 1)
	_, _ = crand.Read(value)
	var writers sync.WaitGroup
	defer writers.Wait()
	for range 8 {
		writers.Go(func() {
			for ctx.Err() == nil {
				_, _ = c.Do(ctx, kv.AppendPut(nil, []byte("large"), value))
				select {
				case written <- struct{}{}:
				default:
				}
			}
		})
	}
	<-written
	members := s.those(isMember)
	s.stop(syscall.SIGKILL, s.nodes...)
	cancel()
	for _, n := range members { // a kill keeps the page cache, so add the later sectors of one more write
		s.note("# the power fails while node %d writes", n.id)
		log, err := wal.Inspect(filepath.Join(s.path(n.dir), "wal"), nil)
		s.must(err)
		f, err := os.OpenFile(log.Verdict.File, os.O_WRONLY, 0)
		s.must(err)
		if at := log.Verdict.Offset + 512; at%4096 != 0 {
			_, err = f.WriteAt(value[:4096-at%4096], at)
		}
		s.must(errors.Join(err, f.Close()))
	}
	if voters := s.those(isVoter); len(voters) >= 3 && s.chance(2) {
		s.goOnWithout(oneOf(s, voters...))
	}
	for _, n := range s.those(isMember, isDown) {
		s.start(n)
	}
	if !s.eventually(func() bool { return s.status().code == 0 }) {
		s.fail(4, "the cluster needs an operator after a power loss\n%s", s.describe())
	}
	return true
}

// goOnWithout starts all members but one after a power loss, and follows the advice of status until they have a leader.
func (s *site) goOnWithout(dead *node) {
	const flag = "--accept-torn-tail"
	s.note("# node %d stays dead for now", dead.id)
	for _, n := range s.those(isMember) {
		if n != dead {
			s.start(n)
		}
	}
	led := func() bool {
		st := s.status()
		for _, a := range st.Attention {
			n := s.pick(isVoter, isUp, func(n *node) bool { return n.id == a.Node })
			if n != nil && strings.Contains(a.Do, "paxbench serve "+flag) && !slices.Contains(n.cmd.Args, flag) {
				s.stop(syscall.SIGTERM, n)
				s.start(n, flag)
			}
		}
		return st.Leader != 0
	}
	if !s.eventually(led) {
		s.fail(4, "following the advice gives no leader after a power loss\n%s", s.describe())
	}
}

func (s *site) startSome() {
	for range 1 + s.rand.IntN(len(s.those(isMember))) {
		if n := s.pick(isMember, isDown); n != nil {
			s.start(n)
		}
	}
}

// swap runs the cluster on one subset of its members, and then on another subset that overlaps with the first as little
// as possible. If the first subset acknowledged writes without a real majority, those writes are then lost, and the
// ledger shows it.
func (s *site) swap() bool {
	if len(s.those(isVoter, isDown)) == 0 {
		leader := s.status().Leader
		if len(s.mistakes) > 0 { // a node with a wrong setting does the most harm as the leader
			leader = s.mistakes[0].node.id
			s.run(brief, s.at(s.those(isMember), "transfer", "--to", fmt.Sprint(leader))...)
		}
		s.stop(syscall.SIGKILL, s.those(isVoter, func(n *node) bool { return n.id != leader })...)
		s.check()
	}
	down := s.those(isVoter, isDown)
	s.stop(syscall.SIGKILL, s.nodes...)
	for _, n := range down {
		s.start(n)
	}
	for !s.hasQuorum() {
		n := s.pick(isVoter, isDown, func(n *node) bool { return n.signalled })
		if n == nil {
			break
		}
		s.start(n)
	}
	return true
}

func (s *site) transfer() bool {
	limit, to := s.orInterrupt(brief), s.pick(isMember)
	p := s.run(limit, s.at(s.those(isMember), "transfer", "--to", fmt.Sprint(to.id),
		"--group", fmt.Sprint(1+s.rand.IntN(s.groups)))...)
	if p.code() == 0 && (isDown(to) || isReplica(to) && s.pending == nil) {
		s.fail(4, "transfer exits with 0, but node %d cannot lead: %s", to.id, p.printed())
	}
	return true
}

// mayChange reports whether the operator would start a membership change now. If so, it sometimes stops a node first.
func (s *site) mayChange() bool {
	if s.pending != nil && s.hasQuorum() {
		s.resume(brief)
	}
	if s.pending != nil || !s.hasQuorum() {
		return false
	}
	if len(s.those(isVoter, isDown)) == 0 && s.chance(2) {
		s.halt(s.pick(isVoter))
	}
	return true
}

// join starts a new node and adds it to the cluster. It sometimes skips node IDs, to test gaps.
func (s *site) join(limit time.Duration, flags ...string) {
	known := s.those(isVoter)
	n := s.newNode(s.lastID+oneOf(s, 1, 1, 3), oneOf(s, []string{"--join", "--start", "auto"}, []string{"--join"})...)
	n.peers = append(known, n)
	s.firstStart(n)
	s.change(limit, append([]string{"add", peersFlag([]*node{n})}, flags...)...)
}

func (s *site) add() bool {
	if len(s.those(isMember)) >= 5 || !s.mayChange() {
		return false
	}
	s.join(s.orInterrupt(brief), oneOf(s, nil, nil, []string{"--replica"})...)
	return true
}

func (s *site) promote() bool {
	if len(s.those(isMember)) < 5 && s.pick(isReplica) == nil && s.mayChange() {
		s.join(brief, "--replica")
	}
	n := s.pick(isReplica, isUp)
	if n != nil && s.mayChange() {
		s.change(s.orInterrupt(brief), "promote", fmt.Sprint(n.id))
	}
	return true
}

// remove removes a member, after adding one if there would otherwise be fewer than three voters.
func (s *site) remove() bool {
	n := s.pick(isMember)
	if !s.mayChange() {
		return false
	}
	if isVoter(n) && len(s.those(isVoter)) <= 3 {
		s.join(brief)
	}
	if s.pending == nil && (!isVoter(n) || len(s.those(isVoter)) > 3) {
		if s.change(s.orInterrupt(brief), "remove", fmt.Sprint(n.id)) && s.chance(2) {
			s.halt(n)
		}
	}
	return true
}

// move gives a member a new address. It needs a healthy cluster, because the moved node is unreachable meanwhile.
func (s *site) move() bool {
	if s.heal(); len(s.mistakes) > 0 {
		return false
	}
	n := s.pick(isMember)
	s.halt(n)
	before := *n
	for _, other := range s.nodes { // the others keep the old address in their --peers
		if i := slices.Index(other.peers, n); i >= 0 && other != n {
			other.peers = slices.Clone(other.peers)
			other.peers[i] = &before
		}
	}
	n.addr = s.newAddr()
	s.start(n)
	if s.change(s.orInterrupt(brief), "move", peersFlag([]*node{n})) && s.chance(2) {
		s.run(brief, s.at(s.those(isMember), "transfer", "--to", fmt.Sprint(n.id))...)
	}
	return true
}

// renew replaces a node's certificate, sometimes with another node's.
func (s *site) renew() bool {
	if !s.tls {
		return false
	}
	n, other := s.pick(isMember), s.pick(isMember)
	if n == other || len(s.mistakes) > 0 {
		s.issue(n)
		return true
	}
	s.shell("cp certs/node-%d.crt certs/node-%d.crt; cp certs/node-%[1]d.key certs/node-%[2]d.key", other.id, n.id)
	s.blunder(n, "certificate", func() {
		if s.issue(n); !n.running() {
			s.start(n)
		}
	})
	if peer := s.pick(isVoter, isUp, func(p *node) bool { return p != n }); peer != nil {
		s.restart(peer) // restart a peer, so that its new connection meets the new certificate
	}
	return true
}

// mayDamage reports whether the caller may destroy a member's data now. If so, it marks the site as damaged, because
// the cluster is only guaranteed to survive one such loss at a time.
func (s *site) mayDamage() bool {
	if s.damaged || len(s.those(isVoter)) < 3 {
		return false
	}
	s.damaged = true
	return true
}

// wipe empties a member's directory, sometimes while all nodes are down. It then starts the node with either its usual
// command or the command of its first start.
func (s *site) wipe() bool {
	if !s.mayDamage() {
		return false
	}
	members := s.those(isMember)
	// Favor the oldest and the newest member, which are the special cases.
	n := oneOf(s, members[0], members[len(members)-1], s.pick(isMember))
	outage := s.chance(2)
	down := s.those(isMember, isDown)
	if s.halt(n); outage {
		s.stop(syscall.SIGKILL, s.nodes...)
	}
	s.shell("rm -rf %s", n.dir)
	if s.chance(2) && len(n.peers) > 1 {
		// Never bootstrap a node that lists only itself, because that would deliberately create a new cluster.
		s.firstStart(n)
	} else {
		s.start(n)
	}
	if outage { // Start the nodes that were down before the outage first, because they are the most out of date.
		for _, other := range down {
			if other != n {
				s.start(other)
			}
		}
		s.check()
		s.startSome()
	}
	return true
}

func isOnDisk(n *node) bool { return n.store == "disk" }

// damageStore damages the store of a stopped member, and starts the member. If 'wal verify' finds the damage, the
// operator sometimes follows its advice at once, and is interrupted. Otherwise the node must find the damage itself.
func (s *site) damageStore() bool {
	if s.heal(); len(s.mistakes) > 0 {
		return false
	}
	n := s.pick(isMember, isOnDisk)
	if n == nil || !s.mayDamage() {
		return false
	}
	s.halt(n)
	files := fmt.Sprintf("find %s/state -type f -size +0 ! -path '*.lost*'", n.dir)
	one := files + fmt.Sprintf(" | sort | awk '{f[NR]=$0} END {print f[%d %% NR + 1]}'", s.rand.IntN(1000))
	s.shell("%s", oneOf(s, "rm -r "+n.dir+"/state", "rm -f $("+one+")", "f=$("+one+"); truncate -s $(($(wc -c <$f) / 2)) $f",
		"for f in $("+files+"); do printf rot | dd of=$f bs=1 seek=$(($(wc -c <$f) / 3)) conv=notrunc; done"))
	if p := s.run(patient, "wal", "verify", n.dir); strings.Contains(p.printed(), "--rebuild-store") && s.chance(2) {
		s.launch(n, "--rebuild-store")
		n.exitsWithin(s.orInterrupt(100 * time.Millisecond))
		s.halt(n)
	}
	s.start(n)
	// The scrub may take a few seconds. Until then the node looks healthy, and a second loss would be one too many.
	s.check()
	if s.halt(n); s.run(patient, "wal", "verify", n.dir).code() != 0 {
		s.start(n, "--rebuild-store")
	} else {
		s.start(n)
	}
	return true
}

// deleteStores deletes the store of one running member, or of all. The members must save their state and stop.
func (s *site) deleteStores() bool {
	if s.heal(); len(s.mistakes) > 0 || s.pick(isMember, isOnDisk) == nil {
		return false
	}
	nodes := oneOf(s, s.those(isMember, isOnDisk), []*node{s.pick(isMember, isOnDisk)})
	for _, n := range nodes {
		s.shell("mv %s/state trash; rm -rf trash", n.dir)
	}
	if st := s.status(); st.code == 0 {
		s.fail(3, "status exits with 0 although a store was deleted")
	}
	for _, n := range nodes {
		if !n.exitsWithin(patient) {
			s.fail(4, "node %d keeps running without its store: %s", n.id, lastLines(n.printed(), 5))
		}
	}
	s.heal()
	return true
}

// oldDirectory starts a member on a copy of its directory from before its latest start.
func (s *site) oldDirectory() bool {
	if s.heal(); s.damaged || len(s.mistakes) > 0 {
		return false
	}
	n := s.pick(isMember)
	s.halt(n)
	s.shell("rm -rf old; cp -a %s old", n.dir)
	s.start(n)
	if s.heal(); !isMember(n) || !s.mayDamage() {
		return true
	}
	s.halt(s.pick(isVoter))
	s.check()
	s.halt(n)
	if s.chance(2) {
		s.stop(syscall.SIGKILL, s.nodes...)
	}
	s.shell("rm -rf %s; mv old %[1]s", n.dir)
	s.start(n)
	s.startSome()
	return true
}

// copyDirectory copies a member's data directory. It then either runs a second node on the copy, or replaces another
// member's directory with it.
func (s *site) copyDirectory() bool {
	n, other := s.pick(isMember, isUp), s.pick(isMember)
	if n == nil || len(s.mistakes) > 0 {
		return false
	}
	s.halt(n)
	if n != other && s.chance(2) && s.mayDamage() {
		s.halt(other)
		s.shell("rm -rf aside; mv %s aside; cp -a %s %[1]s", other.dir, n.dir)
		s.start(other)
		s.blunder(other, fmt.Sprintf(`%s.*node %d\b`, other.dir, n.id), func() {
			s.halt(other)
			s.shell("rm -rf %s; mv aside %[1]s", other.dir)
			s.start(other)
		})
		s.start(n)
		return true
	}
	twin := s.newNode(n.id, n.usual...)
	twin.peers, twin.store, twin.wrong = n.peers, n.store, []string{"--listen", twin.addr}
	s.shell("cp -a %s %s", n.dir, twin.dir)
	s.start(n)
	s.start(twin)
	s.check()
	s.halt(twin)
	s.nodes = s.nodes[:len(s.nodes)-1]
	return true
}

// setWrongFlag gives a node a setting that the others do not have.
func (s *site) setWrongFlag(n *node) {
	wrong := oneOf(s,
		[]string{"quorum", "--quorum", fmt.Sprintf("p1=%d,p2=1", len(s.those(isVoter)))},
		[]string{"quorum", "--quorum", fmt.Sprintf("p1=%d,p2=1", len(s.those(isVoter)))},
		[]string{"mode", "--mode", oneOf(s, "basic", "fast")},
		[]string{"lease", "--lease", "200ms"},
		[]string{"state.machine|--sm", "--sm", "null"},
		[]string{"groups", "--groups", "2"},
		[]string{"auxiliary", "--auxiliary", "3"},
		[]string{"cluster.id|(another|different) cluster|cluster 0*8\\b", "--cluster-id", "8"},
	)
	n.wrong = wrong[1:]
	s.blunder(n, wrong[0], func() {
		n.wrong = nil
		s.restart(n)
	})
}

func (s *site) changeFlag() bool {
	if len(s.mistakes) > 0 {
		return false
	}
	n := s.pick(isMember)
	s.setWrongFlag(n)
	s.restart(n)
	return true
}

// wrongAddress gives one member a wrong address for another: a third node's address, or one where nothing listens.
func (s *site) wrongAddress() bool {
	n, peer := s.pick(isVoter), s.pick(isVoter)
	if n == peer || len(s.mistakes) > 0 {
		return false
	}
	addr := s.newAddr()
	if third := s.pick(isMember); third != n && third != peer {
		addr = third.addr
	}
	n.wrong = []string{"--peer-addrs", fmt.Sprintf("%d=%s", peer.id, addr)}
	s.blunder(n, regexp.QuoteMeta(addr)+".*(--peer|address)", func() {
		n.wrong = nil
		s.restart(n)
	})
	s.restart(n)
	return true
}
