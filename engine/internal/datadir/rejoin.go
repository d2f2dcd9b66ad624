package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// rejoinWhy is the recovery reason used when Rejoin is set although the log is intact. The operator may know that the
// directory is an outdated copy, which the node cannot detect locally.
const rejoinWhy = "it was told to rejoin"

// rejoin prepares the data directory for Config.Rejoin. If the log is incomplete or corrupt, it moves the log aside.
func (l *Loader) rejoin() error {
	wc := l.walConfig()
	fsys := l.DirFS()
	if err := identity.Check(fsys, filepath.Join(l.Dir, IdentityFile)); errors.Is(err, identity.ErrVersion) {
		return err
	}
	for i := range l.Groups {
		f, err := snapshot.Latest(l.SnapshotFS, l.SnapDir(), l.Cluster, wire.GroupID(i+1))
		if newer := otherVersion(f, err); newer != nil {
			return newer
		}
		if err != nil {
			continue // unusableLog decides whether the missing snapshot matters
		}
		if _, err := SnapshotMembers(f); errors.Is(err, apply.ErrSnapshotVersion) {
			return err
		}
	}
	dir := scanDir(l.Settings)
	if fileutil.Inaccessible(dir.err) {
		return dir.err
	}
	if err := checkRejoin(dir.situation(l.Settings)); err != nil {
		return err
	}
	stored, err := l.rejoinState(dir)
	if err != nil {
		return err
	}
	why, err := l.unusableLog(&wc, stored)
	if err != nil || why == "" {
		return err
	}
	l.Log.Warn("rejoin: moving the log aside", "reason", why)
	return wal.Rejoin(wc, "its log was put aside: "+why)
}

// rejoinState moves diverged data and unusable stores aside, and returns the slots of the usable stores.
func (l *Loader) rejoinState(dir dirScan) (map[wire.GroupID]wire.Slot, error) {
	if dir.paxos.Cluster != l.Cluster || dir.paxos.Self != l.Node {
		return nil, nil // package wal refuses to open or replace another node's log, and says why
	}
	if err := l.discardDiverged(); err != nil {
		return nil, err
	}
	return l.rejoinStores()
}

// checkRejoin returns an error if a node in situation s could never finish its recovery.
func checkRejoin(s api.Situation) error {
	c := remedy.Case{Cause: remedy.CannotRejoin, Situation: remedy.Situation(s)}
	var why error
	switch {
	case c.CanRecover():
		return nil
	case s.Removed:
		why = fmt.Errorf("engine: Rejoin (--rejoin): %w, and node %d was removed", ErrMembersChanged, s.Node)
	case s.NeedsAll:
		why = errors.New("engine: Rejoin (--rejoin) cannot finish with these quorums, because this node alone may have formed one")
	default:
		why = fmt.Errorf("engine: Rejoin in a cluster of %d: too few nodes remain to recover from", len(s.Members))
	}
	return remedy.For(c).Wrap(why)
}

// unusableLog returns the reason why the node cannot start from its log, or "" if it can. It returns an error for
// problems that rejoining would not fix. stored holds the slots of the groups' stores.
func (l *Loader) unusableLog(wc *wal.Config, stored map[wire.GroupID]wire.Slot) (why string, err error) {
	trimmed := map[wire.GroupID]wire.Slot{}
	_, err = inspectTrims(l.DirFS(), wc.Dir, trimmed)
	switch {
	case errors.As(err, new(*wal.VersionError)):
		return "", err
	case errors.As(err, new(*wal.CorruptError)), errors.As(err, new(*wal.IdentityError)),
		errors.Is(err, wal.ErrNotBootstrapped), errors.Is(err, fs.ErrNotExist):
		return err.Error(), nil
	case err != nil:
		return "", err
	}
	for i := range l.Groups {
		g := wire.GroupID(i + 1)
		if trimmed[g] <= stored[g] {
			continue
		}
		missing := api.MissingError{Group: g, Trimmed: trimmed[g]}
		f, err := snapshot.Latest(l.SnapshotFS, l.SnapDir(), l.Cluster, g)
		if err == nil {
			missing.Snapshot = f.Meta.Slot
		} else {
			missing.Err = err
		}
		if missing.Trimmed > missing.Snapshot {
			return missing.Error(), inaccessible(g, skipped(f, err))
		}
	}
	return "", nil
}

// ErrMembersChanged is returned by Open when Config.Rejoin is set on a removed node. It cannot recover its vote, and
// must be replaced.
var ErrMembersChanged = errors.New("the membership has changed since bootstrap")

// ErrLogLost is returned by Open when Config.AcceptTornTail is set after Config.Rejoin has moved the log aside, or on
// a directory that was empty. Such a log has certainly lost data, so the node must recover from its peers.
var ErrLogLost = errors.New("AcceptTornTail (--accept-torn-tail) cannot be used on a log that is known to have lost data")

func errLostAccepted(why string) error {
	return remedy.For(remedy.Case{Cause: remedy.LostAccepted}).Wrap(fmt.Errorf("engine: %w (%s)", ErrLogLost, why))
}
