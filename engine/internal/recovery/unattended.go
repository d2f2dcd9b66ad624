package recovery

import (
	"errors"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal"
)

// An unattended node gives up a damaged log by itself, but only while its cluster has a leader without it. Otherwise
// several logs may be damaged, and an operator needs each in its place to repair the others (F24).

const (
	leaderWait = 3 * time.Second // the damaged node may have been the leader a moment ago
	leaderPoll = 100 * time.Millisecond
)

// IsLoss reports whether err says that a node's log or snapshots are damaged or outdated. A damaged store does not count,
// because RebuildStore replaces it and keeps the votes.
func IsLoss(err error) bool {
	if e, ok := errors.AsType[*wal.IdentityError](err); ok {
		return e.Lost()
	}
	if e, ok := errors.AsType[*api.MissingError](err); ok {
		return e.Store == "" || errors.Is(err, ErrOutdatedLog)
	}
	return errors.As(err, new(*wal.CorruptError))
}

// MayRejoinUnattended reports whether the node may start as with Rejoin, although no operator has asked for that. It
// asks the peers that the directory and the settings name, and those at the addresses in seeds.
func (l *Loader) MayRejoinUnattended(seeds []string) bool {
	stored, err := identity.ReadDescriptor(l.DirFS(), l.Dir)
	if err != nil || stored.Level < paxos.RecoveryLevel || !l.Changeable() {
		return false
	}
	dir := scanDir(l.Settings)
	if !dir.situation(l.Settings).CanRejoin() {
		return false
	}
	return l.awaitWelcomes(append(l.peerAddrs(dir), seeds...), l.othersHaveLeader)
}

// othersHaveLeader reports whether one of the peers names a leader other than this node.
func (l *Loader) othersHaveLeader(peers []peerWelcome) bool {
	return slices.ContainsFunc(peers, func(w peerWelcome) bool { return w.Leader != 0 && w.Leader != l.Node })
}

// A Greeter is a simulated transport that stands in for client connections to the peers.
type Greeter interface {
	// Hello returns the engine.Welcome, in JSON, with which the node at addr answers a client of group 1.
	Hello(addr string) ([]byte, error)
}

// awaitWelcomes polls the peers at addrs until the answers of one round are enough, and reports whether they were. Two
// addresses may lead to the same peer. A simulation gets one round, because no time passes while its node starts.
func (l *Loader) awaitWelcomes(addrs []string, enough func([]peerWelcome) bool) bool {
	for end := time.Now().Add(leaderWait); ; time.Sleep(leaderPoll) {
		var answering []string
		var answers []peerWelcome
		for _, addr := range addrs {
			w, err := l.welcomeOf(addr)
			if err != nil {
				continue
			}
			answering = append(answering, addr)
			answers = append(answers, w)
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
