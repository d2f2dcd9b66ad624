// Package remedy tells the operator what to do about a node that cannot run on its data directory. The advice must never
// lose an acknowledged write. What is safe depends on the cluster's current membership, which engine.Situation describes.
package remedy

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"syscall"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/paxbench/paxbench/wire"
)

// ForDir adds a remedy to an error from a command that reads the data directories of stopped nodes.
func ForDir(err error) error {
	switch {
	case errors.Is(err, wal.ErrInUse):
		return fmt.Errorf("%w\n  stop that process first", err)
	case errors.Is(err, wal.ErrNotBootstrapped), errors.Is(err, engine.ErrNoData):
		return fmt.Errorf("%w\n  name the --data-dir of one node", err)
	}
	return err
}

// RecoveryQuorum describes the nodes that a recovering node must hear from; see paxos.Config.HealQuorum.
const RecoveryQuorum = "a majority of the cluster, not counting itself"

// A supervisor keeps a flag until someone removes it, so advice to use one of these flags includes its warning.
const (
	RejoinWarning = "remove --rejoin once the node has started: every start with it suspends the node's vote, so " +
		"the cluster stops if several nodes restart with it"
	AcceptTornWarning = "remove --accept-torn-tail once the node has started: it would also accept later damage, " +
		"which can lose acknowledged writes"

	rejoinRemedy     = "start it once with --rejoin, while " + RecoveryQuorum + ", is running\n  " + RejoinWarning
	acceptTornRemedy = "if the cause was a power loss, that write was never acknowledged: start once with " +
		"--accept-torn-tail\n  " + AcceptTornWarning
)

// JoinAgain is the advice for the first node of a cluster that has grown. Without its data, it knows no other member.
const JoinAgain = "move the directory away, add the members to --peers, and from now on start it with --join --start auto"

// Unfinished is the advice for a log whose last write looks unfinished.
const Unfinished = "the last write looks unfinished, as after a power loss: start the node as it is. Unless it had stopped " +
	"cleanly or runs with --strict-torn-tail, it discards the write, and votes again a few seconds after a majority is up"

// CorruptLog returns advice for a corrupt log.
func CorruptLog(s engine.Situation, dir string) string {
	return fmt.Sprintf("repair it from the other nodes' logs or from a copy ('paxbench wal repair %s --from DIR "+
		"--from DIR'), or %s", dir, LostData(s))
}

// TornTail returns advice for a log with a torn tail, for a node that cannot recover its lost votes from the
// others.
func TornTail(s engine.Situation, dir string) string {
	if s.Alone() || s.Removed || s.ReadReplica {
		return UnrepairedTail(s)
	}
	return fmt.Sprintf("the missing write may have been acknowledged: 'paxbench wal repair %s --from DIR --from DIR' "+
		"looks for it in the other nodes' logs. If that finds nothing: %s", dir, UnrepairedTail(s))
}

// UnrepairedTail returns advice for a torn tail that cannot be repaired from another log.
func UnrepairedTail(s engine.Situation) string {
	switch {
	case s.Alone():
		return acceptTornRemedy + "\n  after any other cause, it may have been acknowledged: " + LostData(s)
	case s.CanRejoin():
		return "start the node as it is: it recovers any lost votes from the other nodes before it votes again"
	case s.Removed, s.ReadReplica:
		return LostData(s)
	case s.CanBeReplaced():
		return "while a majority of all nodes is running, " + Replace(s.Node)
	}
	return acceptTornRemedy
}

// LostData returns advice for a node whose log or snapshot cannot be restored.
func LostData(s engine.Situation) string {
	remedy := "restore a copy of the whole directory: too few other nodes remain to recover or replace this one. If " +
		"there is no copy," +
		" 'paxbench refound' creates a new cluster from the remaining data"
	switch {
	case s.Removed:
		return "leave it as it is: it is no longer a member, and the cluster does not need its data. A new node " +
			"needs an empty directory and an ID that was never used"
	case s.ReadReplica:
		return "move the directory away and start the node like a new one, with --join --start auto: a read " +
			"replica has no votes to lose, and gets the data from the others"
	case s.Alone():
		return "restore a copy of the whole directory: no other member has its data"
	case s.Changed && s.CanBeReplaced() && !s.CanRejoin():
		return "while a majority of all nodes is running, " + Replace(s.Node)
	case s.CanRejoin():
		remedy = rejoinRemedy
	}
	switch {
	case s.Whole:
	case s.Level >= engine.RecoveryLevel:
		if !s.CanRejoin() {
			remedy += "\n  If the cluster has grown since bootstrap, " + JoinAgain
		}
	default:
		remedy += "\n  If members were added or removed since bootstrap ('paxbench members list'), " +
			Replace(s.Node)
	}
	return remedy
}

// IsStoreDamage reports whether a store has failed for another reason than a shortage or a denied permission.
func IsStoreDamage(err error) bool {
	return errors.Is(err, engine.ErrStoreFailed) && !slices.ContainsFunc([]error{syscall.ENOSPC, syscall.EDQUOT,
		syscall.EMFILE, syscall.EROFS, fs.ErrPermission}, func(other error) bool { return errors.Is(err, other) })
}

// Store returns advice for a node whose store is damaged or missing.
func Store(s engine.Situation) string {
	switch {
	case s.Removed:
		return LostData(s)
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
		return "if there is no copy, remove the file, and " + LostData(s)
	}
	return "if there is no copy, " + LostData(s)
}

// Replace returns advice to replace a node. This is the remedy for a node that cannot recover its votes.
func Replace(node wire.NodeID) string {
	return fmt.Sprintf("remove it ('paxbench members remove %d') and add a new node with an empty directory and an ID "+
		"that was never used", node)
}

// ForOpen adds a remedy to an error from opening the node's data directory.
func ForOpen(err error, c nodeconfig.NodeConfig) error {
	var identity *wal.IdentityError
	var missing *engine.MissingError
	var groups *engine.GroupsError
	situation := c.Examine
	var hint string
	switch {
	case errors.Is(err, engine.ErrAlone):
		hint = "if this node has never run, or may start over without its data, start it with --start alone; if it " +
			"has data elsewhere, check --data-dir\n  if it was a member of a larger cluster, " + JoinAgain
	case errors.Is(err, wal.ErrInUse):
		hint = "stop the other process, or check --node and --data-dir"
	case errors.Is(err, wal.ErrNotBootstrapped) && c.Join:
		hint = "if this node has never run, start it once with --bootstrap as well\n  if it has, its data is gone: " +
			LostData(situation())
	case errors.Is(err, wal.ErrNotBootstrapped):
		start := "auto"
		if len(c.Peers) == 1 {
			start = "alone"
		}
		hint = "if this node has never run, start it with --start " + start + " each time, or once with --bootstrap\n" +
			"  if it has, its data is gone, and --bootstrap would create a different cluster: " +
			LostData(situation())
	case errors.Is(err, wal.ErrHistory) && c.Unattended:
		hint = "the node has run before, and its log is gone: " + LostData(situation())
	case errors.Is(err, engine.ErrMembersChanged):
		hint = "if --rejoin is only left from an earlier start, remove it instead; if only the store is damaged, " +
			"use --rebuild-store"
	case errors.Is(err, wal.ErrHistory):
		hint = "leave out --bootstrap: the node has run before"
	case errors.As(err, &identity) && identity.Lost():
		hint = "restore the file 'identity' in " + identity.Dir + ", or " + LostData(situation())
	case errors.As(err, &identity):
		hint = "check --node, --cluster-id, --peers, --mode, --quorum, --auxiliary, --join and --data-dir"
		hint += "\n  --peers must keep the IDs from this node's first start, even after the members have changed"
		if len(c.Peers) > 1 {
			hint += "\n  if the flags match the other nodes', this directory was not created for this cluster: " +
				"move the directory away, keep it, and start the node with --start auto"
		}
	case errors.As(err, &groups):
		hint = fmt.Sprintf("start it with --groups %d; to change the number, bootstrap a new cluster and copy the "+
			"data into it", groups.Founded)
	case errors.As(err, new(*wal.TornError)):
		hint = TornTail(situation(), c.Dir)
	case errors.As(err, new(*wal.CorruptError)):
		hint = fmt.Sprintf("'paxbench wal verify %s' shows the damage; the node must not run on this log: %s", c.Dir,
			CorruptLog(situation(), c.Dir))
	case errors.Is(err, engine.ErrStandingDamaged):
		hint = standingFileRemedy(situation())
	case errors.Is(err, syscall.ENOTDIR):
		hint = "check --data-dir: the path or one of its parents is a file"
	case errors.As(err, &missing) && missing.Store != "" && c.Settings.Store == "":
		hint = "to move the state into memory, restore a backup into a new directory"
		if !situation().Alone() {
			hint = "to move this node's state into memory, " + admin.RebuildRemedy
		}
	case errors.Is(err, engine.ErrOutdatedLog):
		hint = LostData(situation())
	case errors.As(err, &missing) && missing.Store != "", IsStoreDamage(err):
		hint = Store(situation())
	case errors.Is(err, engine.ErrStoreLocked):
		hint = "stop the other process; the store is not damaged"
	case errors.Is(err, engine.ErrNoDonor):
		hint = "start a node that has an intact store, and then this one again; if there is none, restore a backup"
	case errors.As(err, &missing):
		hint = "restore the snapshot, or " + LostData(situation())
	default:
		return err
	}
	return fmt.Errorf("%w\n  %s", err, hint)
}
