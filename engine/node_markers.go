package engine

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/paxbench/paxbench/engine/internal/recovery"
	"github.com/paxbench/paxbench/engine/wal/vfs"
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
	fenced, err := n.c.settings().HasMarker(recovery.FenceFile)
	if err != nil {
		return err
	}
	diverged, err := n.c.settings().HasMarker(recovery.DivergedFile)
	if err != nil {
		return err
	}
	why := func(name string) string {
		text, _ := vfs.ReadSmall(n.c.dirFS(), filepath.Join(n.c.Dir, name), 64<<10) // the marker counts without its text
		return strings.TrimSpace(string(text))
	}
	if fenced {
		return n.secondClusterError(why(recovery.FenceFile))
	}
	if diverged && !n.c.Rejoin { // Rejoin discards the data
		return fmt.Errorf("engine: %w, so this data directory may hold wrong data, and the node does not start on it. "+
			"Remove %s only if you know that this node's data is right. The node had stopped with: %s",
			ErrDiverged, filepath.Join(n.c.Dir, recovery.DivergedFile), why(recovery.DivergedFile))
	}
	return nil
}
