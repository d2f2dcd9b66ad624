package datadir

import (
	"errors"
	"fmt"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/remedy"
)

// Unless Config.Bootstrap or Config.Rejoin says otherwise, the contents of the data directory decide how a node with the
// TCP transport starts:
//
//	a log                        normal restart, with the usual checks
//	nothing                      new or wiped; package identity finds out which before any frame is accepted
//	other data, but no log       the log was lost, so start as with Rejoin

// ErrAlone is returned by Open when a single-node cluster is started with Config.Unattended on an empty data directory.
// No peer exists that could tell a new node from one that has lost its data.
var ErrAlone = remedy.NewSentinel(remedy.EmptyAlone,
	"the data directory is empty, and a single node cannot tell whether it is new or has lost its data")

// OpenLog opens or creates the log, and checks and stores the descriptor. The caller must close the log.
func (l *Loader) OpenLog() (*wal.Log, error) {
	descriptor, err := l.compareDescriptor()
	if err != nil {
		return nil, err
	}
	log, err := l.chooseStart()
	if err != nil {
		return nil, err
	}
	if err := l.storeDescriptor(descriptor); err != nil {
		_ = log.Close() // the first error is the one to report
		return nil, err
	}
	l.log = log
	return log, nil
}

// chooseStart decides whether this start is a normal restart, a bootstrap or a rejoin, and opens the log accordingly.
func (l *Loader) chooseStart() (*wal.Log, error) {
	if !l.Unattended {
		return l.openAs(l.Bootstrap, l.Rejoin)
	}
	alone := l.Bootstrap || l.AwaitsInit
	log, err := l.openAs(false, false)
	if !errors.Is(err, wal.ErrNotBootstrapped) {
		return log, err
	}
	if len(l.Members) == 1 && !alone && !l.Join {
		return nil, fmt.Errorf("engine: %s: %w", l.Dir, ErrAlone)
	}
	log, err = l.openAs(true, false)
	if errors.Is(err, wal.ErrHistory) && Examine(l.Settings).CanRejoin() {
		return l.openAs(false, true)
	}
	return log, err
}

func (l *Loader) openAs(bootstrap, rejoin bool) (*wal.Log, error) {
	l.Bootstrap, l.Rejoin = bootstrap, rejoin
	if err := l.checkGroups(); err != nil {
		return nil, err
	}
	if err := l.checkFresh(); err != nil {
		return nil, err
	}
	if rejoin {
		if err := l.rejoin(); err != nil {
			return nil, err
		}
	}
	wc := l.walConfig()
	wc.Heals = func() bool { return l.situation().CanRejoin() }
	// A clean stop or a snapshot may prove that the write was complete.
	wc.Discards = func(v wal.Verdict) bool { return !l.StrictTornTail && l.notedLength < v.LSN }
	log, err := wal.Open(wc)
	if err == nil {
		l.Bootstrap = log.Made() // Made is false if an interrupted bootstrap had already created the log
	}
	return log, err
}

// checkGroups rejects a directory that has a different fixed number of groups. It must run before rejoin moves any
// files.
func (l *Loader) checkGroups() error {
	if !l.GroupsFixed {
		return nil
	}
	id, ok := wal.Whose(l.FS, l.WALDir())
	if was := groupsOf(id.Protocol); ok && id.Cluster == l.Cluster && id.Node == l.Node && was != l.Groups {
		return &api.GroupsError{Dir: l.Dir, Founded: was, Wanted: l.Groups}
	}
	return nil
}
