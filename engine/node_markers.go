package engine

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/remedy"
)

// A marker is a file that keeps a node from starting on its data directory, and says why. The node might not find the
// reason again after a restart, and would then serve wrong data.

func (n *Node) writeMarker(name, why string) {
	if err := n.c.settings().WriteMarker(name, why+"\n"); err != nil {
		n.log.Error("cannot record that this node must not be started again", "err", err)
	}
}

// checkMarkers returns an error if the data directory has a marker.
func (n *Node) checkMarkers() error {
	fenced, err := n.c.settings().HasMarker(datadir.FenceFile)
	if err != nil {
		return err
	}
	diverged, err := n.c.settings().HasMarker(datadir.DivergedFile)
	if err != nil {
		return err
	}
	outvoted, err := n.c.settings().HasMarker(datadir.OutvotedFile)
	if err != nil {
		return err
	}
	why := func(name string) string {
		text, _ := vfs.ReadSmall(n.c.dirFS(), filepath.Join(n.c.Dir, name), 64<<10) // the marker counts without its text
		return strings.TrimSpace(string(text))
	}
	if fenced {
		return n.secondClusterError(why(datadir.FenceFile))
	}
	if outvoted {
		return n.outvotedError(why(datadir.OutvotedFile), remedy.Situation(Examine(n.c)))
	}
	if diverged && !n.c.Rejoin { // Rejoin discards the data
		return fmt.Errorf("engine: %w, so this data directory may hold wrong data, and the node does not start on it. "+
			"Remove %s only if you know that this node's data is right. The node had stopped with: %s",
			ErrDiverged, filepath.Join(n.c.Dir, datadir.DivergedFile), why(datadir.DivergedFile))
	}
	return nil
}

// outvotedError explains why a node stops or does not start, and what its operator can do.
func (n *Node) outvotedError(why string, s remedy.Situation) error {
	err := fmt.Errorf("engine: %w, and this node is outvoted: %s. Its data is kept, because the majority may be wrong. If this "+
		"node's build was faulty, run the right one, and remove %s: the node then replays its log since its last snapshot or "+
		"commit, and compares its state again. If its state is the right one, stop all nodes, and run 'paxbench refound --from "+
		"%s --to NEWDIR', which loses every write since this node stopped. Otherwise discard this node's state as follows",
		ErrDiverged, why, filepath.Join(n.c.Dir, datadir.OutvotedFile), n.c.Dir)
	return remedy.For(remedy.Case{Cause: remedy.WrongData, Situation: s}).Wrap(err)
}
