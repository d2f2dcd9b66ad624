package datadir

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/offline"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// An unattended node gives up a damaged log by itself, but only once a recovery quorum of intact members has answered.
// Otherwise several logs may be damaged, and an operator needs each in its place to repair the others (F24).

const (
	leaderWait = 3 * time.Second // the damaged node may have been the leader a moment ago
	leaderPoll = 100 * time.Millisecond
)

// IsLoss reports whether err says that a node's log or snapshots are damaged or outdated. A damaged store does not count,
// because RebuildStore replaces it and keeps the votes.
func IsLoss(err error) bool {
	switch offline.Cause(err) {
	case remedy.IdentityGone, remedy.CorruptLog, remedy.UnusableLog, remedy.SnapshotGone:
		return true
	}
	return false
}

// MayRejoinUnattended reports whether the node may start as with Rejoin, although no operator has asked for that. It
// asks the peers that the directory and the settings name, and those at the addresses in seeds.
func (l *Loader) MayRejoinUnattended(seeds []string) bool {
	if _, err := identity.ReadDescriptor(l.DirFS(), l.Dir); err != nil {
		return false
	}
	dir := scanDir(l.Settings)
	c := remedy.Case{Situation: remedy.Situation(dir.situation(l.Settings)),
		Flags: remedy.Flags{Unattended: true, FixedMembers: !l.Changeable()}}
	if !c.RecoversUnattended() {
		return false
	}
	if l.Greeter != nil {
		seeds = append(seeds, l.Greeter.JoinVia()...)
	}
	return l.awaitWelcomes(append(l.peerAddrs(dir), seeds...), l.haveRecoveryQuorum)
}

// haveRecoveryQuorum reports whether the intact peers form a recovery quorum of the members that each of them names.
func (l *Loader) haveRecoveryQuorum(peers []peerWelcome) bool {
	intact := map[wire.NodeID]peerWelcome{}
	for _, w := range peers {
		if plant.Is(plant.LogSetAsideEarly) && w.Leader != 0 && w.Leader != l.Node {
			return true
		}
		if w.intact() && w.Leader != l.Node && w.Node != l.Node {
			intact[w.Node] = w
		}
	}
	informed := false // a joining node that has yet to learn the members names only itself
	for _, w := range intact {
		_, namesLeader := w.Members[w.Leader]
		informed = informed || namesLeader
		missing := paxos.Config{Nodes: slices.Collect(maps.Keys(w.Members)), Quorums: l.Quorums}.HealQuorum()
		for id := range w.Members {
			if _, ok := intact[id]; ok {
				missing--
			}
		}
		if missing > 0 {
			return false
		}
	}
	return informed
}

// intact reports whether the peer leads or follows a leader, and could answer a recovery request.
func (w peerWelcome) intact() bool {
	active := w.Leader == w.Node || w.Forwards
	return active && !w.Recovering && w.Short == ""
}

// A Greeter is a simulated transport that stands in for client connections to the peers.
type Greeter interface {
	// Hello returns the engine.Welcome, in JSON, with which the node at addr answers a client of group 1.
	Hello(addr string) ([]byte, error)
	// JoinVia stands in for Config.JoinVia, which needs TCP.
	JoinVia() []string
}

// awaitWelcomes polls the peers at addrs until the answers of one round are enough, and reports whether they were. Two
// addresses may lead to the same peer. A simulation gets one round, because no time passes while its node starts.
func (l *Loader) awaitWelcomes(addrs []string, enough func([]peerWelcome) bool) bool {
	for end := time.Now().Add(leaderWait); ; time.Sleep(leaderPoll) {
		var answering []string
		var answers []peerWelcome
		for i := 0; i < len(addrs); i++ {
			addr := addrs[i]
			w, err := l.welcomeOf(addr)
			if err != nil {
				continue
			}
			answering = append(answering, addr)
			answers = append(answers, w)
			addrs = l.withMembers(addrs, w)
			if enough(answers) {
				return true
			}
		}
		addrs = answering
		if l.Greeter != nil || len(addrs) == 0 || time.Now().After(end) {
			return false
		}
	}
}

// withMembers adds the addresses of the members that w names, because a damaged log may not know them all.
func (l *Loader) withMembers(addrs []string, w peerWelcome) []string {
	for _, id := range slices.Sorted(maps.Keys(w.Members)) {
		if addr := cmp.Or(l.PeerAddrs[id], w.Members[id]); id != l.Node && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// welcomeOf returns the answer of the node at addr, if that node has this node's cluster UUID.
func (l *Loader) welcomeOf(addr string) (peerWelcome, error) {
	if l.Greeter == nil {
		peer := donors{Loader: l, addrs: []string{addr}}
		defer peer.close()
		err := peer.connect()
		return peer.welcome, err
	}
	text, err := l.Greeter.Hello(addr)
	if err != nil {
		return peerWelcome{}, err
	}
	return l.parseWelcome(text)
}
