package operate

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"syscall"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/admin"
	"github.com/paxbench/paxbench/wire"
)

// explainDir adds a remedy to an error from a command that reads the data directories of stopped nodes.
func explainDir(err error) error {
	switch {
	case errors.Is(err, wal.ErrInUse):
		return fmt.Errorf("%w\n  stop that process first", err)
	case errors.Is(err, wal.ErrNotBootstrapped), errors.Is(err, engine.ErrNoData):
		return fmt.Errorf("%w\n  name the --data-dir of one node", err)
	}
	return err
}

// The functions below return advice for a node that cannot run on its data directory. The advice must never lose an
// acknowledged write. What is safe depends on the cluster's current membership, which engine.Situation describes.

// recoveryQuorum describes the nodes that a recovering node must hear from; see paxos.Config.HealQuorum.
const recoveryQuorum = "a majority of the cluster, not counting itself"

// A supervisor keeps a flag until someone removes it, so advice to use one of these flags includes its warning.
const (
	rejoinWarning = "remove --rejoin once the node has started: every start with it suspends the node's vote, so " +
		"the cluster stops if several nodes restart with it"
	acceptTornWarning = "remove --accept-torn-tail once the node has started: it would also accept later damage, " +
		"which can lose acknowledged writes"

	rejoinRemedy     = "start it once with --rejoin, while " + recoveryQuorum + ", is running\n  " + rejoinWarning
	acceptTornRemedy = "if the cause was a power loss, that write was never acknowledged: start once with " +
		"--accept-torn-tail\n  " + acceptTornWarning
)

// corruptLogRemedy returns advice for a corrupt log.
func corruptLogRemedy(s engine.Situation, dir string) string {
	return fmt.Sprintf("repair it from the other nodes' logs or from a copy ('paxbench wal repair %s --from DIR "+
		"--from DIR'), or %s", dir, lostDataRemedy(s))
}

// tornTailRemedy returns advice for a log with a torn tail, for a node that cannot recover its lost votes from the
// others.
func tornTailRemedy(s engine.Situation, dir string) string {
	if s.Alone() || s.Removed || s.ReadReplica {
		return unrepairedTailRemedy(s)
	}
	return fmt.Sprintf("the missing write may have been acknowledged: 'paxbench wal repair %s --from DIR --from DIR' "+
		"looks for it in the other nodes' logs. If that finds nothing: %s", dir, unrepairedTailRemedy(s))
}

// unrepairedTailRemedy returns advice for a torn tail that cannot be repaired from another log.
func unrepairedTailRemedy(s engine.Situation) string {
	switch {
	case s.Alone():
		return acceptTornRemedy + "\n  after any other cause, it may have been acknowledged: " + lostDataRemedy(s)
	case s.CanRejoin():
		return "start the node as it is: it recovers any lost votes from the other nodes before it votes again"
	case s.Removed, s.ReadReplica:
		return lostDataRemedy(s)
	case s.CanBeReplaced():
		return "while a majority of all nodes is running, " + replaceRemedy(s.Node)
	}
	return acceptTornRemedy
}

// lostDataRemedy returns advice for a node whose log or snapshot cannot be restored.
func lostDataRemedy(s engine.Situation) string {
	remedy := "restore a copy of the whole directory: too few other nodes remain to recover or replace this one. If " +
		"there is no copy," +
		" 'paxbench refound' creates a new cluster from the remaining data"
	switch {
	case s.Removed:
		return "leave it as it is: it is no longer a member, and the cluster does not need its data. A new node " +
			"needs an empty directory and an ID higher than any used before"
	case s.ReadReplica:
		return "move the directory away and start the node like a new one, with --join --start auto: a read " +
			"replica has no votes to lose, and gets the data from the others"
	case s.Alone():
		return "restore a copy of the whole directory: no other member has its data"
	case s.Changed && s.CanBeReplaced():
		return "while a majority of all nodes is running, " + replaceRemedy(s.Node)
	case s.CanRejoin():
		remedy = rejoinRemedy
	}
	if !s.Whole {
		remedy += "\n  If members were added or removed since bootstrap ('paxbench members list'), " +
			replaceRemedy(s.Node)
	}
	return remedy
}

// isStoreDamage reports whether a store has failed for another reason than a shortage or a denied permission.
func isStoreDamage(err error) bool {
	return errors.Is(err, engine.ErrStoreFailed) && !slices.ContainsFunc([]error{syscall.ENOSPC, syscall.EDQUOT,
		syscall.EMFILE, syscall.EROFS, fs.ErrPermission}, func(other error) bool { return errors.Is(err, other) })
}

// storeRemedy returns advice for a node whose store is damaged or missing.
func storeRemedy(s engine.Situation) string {
	switch {
	case s.Removed:
		return lostDataRemedy(s)
	case s.Alone():
		return "put back the store that belongs to this directory, or restore a backup: no other member has its data"
	}
	return "put back the store that belongs to this directory, or " + admin.RebuildRemedy
}

// standingFileRemedy returns advice for a node whose only damage is in its "standing" file, which holds its cluster
// UUID and start count.
func standingFileRemedy(s engine.Situation) string {
	switch {
	case s.Alone():
		return "if there is no copy, remove the file: the node is the only member of its cluster"
	case s.CanRejoin():
		return "if there is no copy, remove the file, and " + lostDataRemedy(s)
	}
	return "if there is no copy, " + lostDataRemedy(s)
}

// replaceRemedy returns advice to replace a node. This is the remedy for a node that has lost its votes in a cluster
// whose membership has changed.
func replaceRemedy(node wire.NodeID) string {
	return fmt.Sprintf("remove it ('paxbench members remove %d') and add a new node with an empty directory and an ID "+
		"higher than any used before", node)
}
