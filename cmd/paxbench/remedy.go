package main

import (
	"errors"
	"fmt"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/wire"
)

// explainDir adds a remedy to an error from a command that reads the data directories of stopped nodes.
func explainDir(err error) error {
	switch {
	case errors.Is(err, wal.ErrInUse):
		return fmt.Errorf("%w\n  end that process first", err)
	case errors.Is(err, wal.ErrNotBootstrapped), errors.Is(err, engine.ErrNoData):
		return fmt.Errorf("%w\n  name the --data-dir of one node", err)
	}
	return err
}

// The functions below return advice for a node that cannot run on its data directory. The advice must never lose an
// acknowledged write. What is safe depends on the cluster's current membership, which engine.Situation describes.

// corruptLogRemedy returns advice for a corrupt log.
func corruptLogRemedy(s engine.Situation, dir string) string {
	return fmt.Sprintf("mend it from the other nodes' logs, or from a copy ('paxbench wal repair %s --from DIR --from DIR'), or %s", dir, lostDataRemedy(s))
}

// tornTailRemedy returns advice for a log with a torn tail, for a node that cannot recover its lost votes from the
// others.
func tornTailRemedy(s engine.Situation, dir string) string {
	if s.Alone() || s.Removed || s.ReadReplica {
		return unrepairedTailRemedy(s)
	}
	return fmt.Sprintf("what is missing may have been acknowledged: 'paxbench wal repair %s --from DIR --from DIR' looks for it in the other nodes' logs. If that finds nothing: %s", dir, unrepairedTailRemedy(s))
}

// unrepairedTailRemedy returns advice for a torn tail that cannot be repaired from another log.
func unrepairedTailRemedy(s engine.Situation) string {
	switch {
	case s.Alone():
		return "after a power loss nobody was told of that write: start once with --accept-torn-tail. Else it may have been acknowledged: " + lostDataRemedy(s)
	case s.CanRejoin():
		return "start the node as it is: the others tell it what it may have forgotten before it votes"
	case s.Removed, s.ReadReplica:
		return lostDataRemedy(s)
	case s.CanBeReplaced():
		return "while a majority of all nodes runs, " + replaceRemedy(s.Node)
	}
	return "after a power loss nobody was told of it, and --accept-torn-tail cuts it"
}

// lostDataRemedy returns advice for a node whose log or snapshot cannot be restored.
func lostDataRemedy(s engine.Situation) string {
	remedy := "bring back a copy of the whole directory: without this node too few are left to heal or to replace it. If there is no copy," +
		" 'paxbench refound' makes a new cluster out of what is left"
	switch {
	case s.Removed:
		return "leave it as it is: it is no member, and the cluster needs nothing of it. A new node has an empty directory, and an id above all that were used"
	case s.ReadReplica:
		return "move the directory away and start the node as for the first time, with --join --bootstrap: a read replica has no votes to forget, and gets the data from the others"
	case s.Alone():
		return "bring back a copy of the whole directory: no other member has its data"
	case s.Changed && s.CanBeReplaced():
		return "while a majority of all nodes runs, " + replaceRemedy(s.Node)
	case s.CanRejoin():
		remedy = "start it once with --rejoin: one node at a time, while a majority of all nodes runs"
	}
	if !s.Whole {
		remedy += "\n  If members were added or removed since the founding ('paxbench members list'), " + replaceRemedy(s.Node)
	}
	return remedy
}

// standingFileRemedy returns advice for a node whose only damage is in its "standing" file, which holds its cluster
// UUID and start count.
func standingFileRemedy(s engine.Situation) string {
	switch {
	case s.Alone():
		return "if there is no copy, remove the file: the node is alone in its cluster"
	case s.CanRejoin():
		return "if there is no copy, remove the file, and " + lostDataRemedy(s)
	}
	return "if there is no copy, " + lostDataRemedy(s)
}

// replaceRemedy returns advice to replace a node. This is the remedy for a node that has lost its votes in a cluster
// whose membership has changed.
func replaceRemedy(node wire.NodeID) string {
	return fmt.Sprintf("remove it ('paxbench members remove %d') and add a new node, with an empty directory and an id above all that were used", node)
}
