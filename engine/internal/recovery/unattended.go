package recovery

import (
	"errors"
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
	addrs := append(l.peerAddrs(dir), seeds...)
	for end := time.Now().Add(leaderWait); len(addrs) > 0 && time.Now().Before(end); time.Sleep(leaderPoll) {
		var answering []string
		for _, addr := range addrs {
			peer := donors{Loader: l, addrs: []string{addr}}
			err := peer.connect()
			peer.close()
			if err != nil {
				continue
			}
			if leader := peer.welcome.Leader; leader != 0 && leader != l.Node {
				return true
			}
			answering = append(answering, addr)
		}
		addrs = answering
	}
	return false
}
