package engine

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/remedy"
)

// ErrStandingDamaged is returned when the node's identity file, named "standing" in the data directory, is corrupt.
var ErrStandingDamaged = identity.ErrDamaged

// CheckStanding verifies the identity file, named "standing", in a data directory. It returns nil if the file is valid
// or absent. Otherwise a node cannot start on the directory.
func CheckStanding(dir string) error {
	return identity.Check(vfs.OS(), filepath.Join(dir, datadir.IdentityFile))
}

// ClusterUUID returns the cluster's UUID in hexadecimal. A restored cluster has a new one. It is "" if none has been
// chosen yet, and always with a custom Transport.
func (n *Node) ClusterUUID() string {
	if uuid, _ := n.admission.UUID(); uuid != 0 {
		return fmt.Sprintf("%016x", uuid)
	}
	return ""
}

// ErrSecondCluster stops a node that should be a member of an existing cluster, but has started a cluster of its own
// with the same ID. From then on, Open returns the same error for that data directory.
var ErrSecondCluster = errors.New("this node runs a second cluster under the same cluster id")

func (n *Node) secondClusterError(why string) error {
	c := remedy.Case{Cause: remedy.SecondCluster, Path: filepath.Join(n.c.Dir, datadir.FenceFile)}
	c.Node = n.c.Node
	return remedy.For(c).Wrap(fmt.Errorf("engine: %w: %s. The other cluster lacks the writes that this node has "+
		"acknowledged on its own", ErrSecondCluster, why))
}
