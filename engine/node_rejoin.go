package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// rejoinWhy is the reason for suspicion if a node was told to rejoin although its log is good. The operator may know that the directory is an
// older copy, which the directory itself cannot tell.
const rejoinWhy = "it was told to rejoin"

// rejoinLeast is how many founding members there have to be for one of them to be healed.
const rejoinLeast = 3

// rejoin prepares the data directory for a start without a vote (Config.Rejoin): it puts aside a log that is lost or would be refused.
func (n *Node) rejoin() error {
	wc := n.walConfig()
	fsys := wc.FS
	if fsys == nil {
		fsys = vfs.OS()
	}
	if err := identity.Check(fsys, filepath.Join(n.c.Dir, standingFile)); errors.Is(err, identity.ErrVersion) {
		return err
	}
	for i := range n.c.Groups {
		f, err := snapshot.Latest(n.c.SnapshotFS, n.c.snapDir(), n.c.Cluster, wire.GroupID(i+1))
		if newer := otherVersion(f, err); newer != nil {
			return newer
		}
		if err != nil {
			continue // ruined tells what it means
		}
		if _, err := SnapshotMembers(f); errors.Is(err, errSnapshotVersion) {
			return err
		}
	}
	if s := Examine(n.c); s.Changed {
		return fmt.Errorf("engine: Rejoin (--rejoin): %w: node %d is replaced by a new one, with an id above all that were used (Group.ChangeMembers, 'paxbench members')",
			ErrMembersChanged, n.c.Node)
	}
	why, err := n.ruined(&wc)
	if err != nil || why == "" {
		return err
	}
	n.log.Warn("rejoin: the log is put aside", "reason", why)
	if err := wal.Rejoin(wc, "its log was put aside: "+why); err != nil {
		return err
	}
	return nil
}

// ruined returns why the node cannot start from its log; empty: it can. An error is one that rejoining does not help against.
func (n *Node) ruined(wc *wal.Config) (why string, err error) {
	fsys := wc.FS
	if fsys == nil {
		fsys = vfs.OS()
	}
	trimmed := map[wire.GroupID]wire.Slot{}
	_, err = wal.InspectFS(fsys, wc.Dir, func(e *wal.Entry) error {
		if r := &e.Record; r.Kind == wire.KindRecTrim {
			trimmed[r.Group] = max(trimmed[r.Group], r.Slot)
		}
		return nil
	})
	var version *wal.VersionError
	var corrupt *wal.CorruptError
	var identity *wal.IdentityError
	switch {
	case errors.As(err, &version):
		return "", err
	case errors.As(err, &corrupt), errors.As(err, &identity), errors.Is(err, wal.ErrNotBootstrapped), errors.Is(err, fs.ErrNotExist):
		return err.Error(), nil
	case err != nil:
		return "", err
	}
	for i := range n.c.Groups {
		g := wire.GroupID(i + 1)
		if trimmed[g] == 0 {
			continue
		}
		missing := MissingError{Group: g, Trimmed: trimmed[g]}
		f, err := snapshot.Latest(n.c.SnapshotFS, n.c.snapDir(), n.c.Cluster, g)
		if err == nil {
			missing.Snapshot = f.Meta.Slot
		} else {
			missing.Err = err
		}
		if missing.Trimmed > missing.Snapshot {
			return missing.Error(), nil
		}
	}
	return "", nil
}

// ErrMembersChanged: Config.Rejoin was set although members were changed since the founding. Then the others cannot give a node its vote back.
var ErrMembersChanged = errors.New("the members were changed since the founding")

// ErrLogLost: AcceptTornTail was set for a log that was put aside (Config.Rejoin). An empty log has certainly lost something.
var ErrLogLost = errors.New("AcceptTornTail (--accept-torn-tail) says that the log has lost nothing, and it has")

func errLostAccepted(why string) error {
	return fmt.Errorf("engine: %w (%s): start the node without it; a majority of the others has to give it its vote back", ErrLogLost, why)
}
