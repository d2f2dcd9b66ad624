package identity

import (
	"fmt"

	"github.com/paxbench/paxbench/internal/remedy"
)

// Waits returns why this node does not take part in its cluster yet and what to do, or "" if its directory is accepted.
func (b *Registry) Waits() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	why, cause := b.waits()
	if why == "" {
		return ""
	}
	return why + "; " + remedy.For(remedy.Case{Cause: cause, Path: b.c.Home}).String()
}

func (b *Registry) waits() (string, remedy.Cause) {
	switch {
	case b.c.Descriptor != nil && b.c.Descriptor.tooOld != "":
		return b.c.Descriptor.tooOld, remedy.OldBuild
	case b.copied:
		v := b.c.Cluster.View()
		ids, _ := b.witnesses(&v)
		return fmt.Sprintf("this node's data directory is a copy, which may lack votes: %d other members must confirm it, "+
			"and %d have", v.Witnesses, len(ids)), remedy.AwaitsWitnesses
	case b.uncounted:
		return "the disk is full, so this node cannot record its start", remedy.AwaitsSpace
	case b.uninvited():
		return "this node's data directory is empty: it is waiting to be added", remedy.AwaitsInvitation
	case b.awaitsInit():
		return b.waitsForInit()
	case b.unverified():
		return b.waitsUnverified()
	}
	return "", remedy.Unknown
}

// waitsForInit is waits for a node that may not create a cluster by itself.
func (b *Registry) waitsForInit() (string, remedy.Cause) {
	if b.heardAny(showsCluster) {
		return "this node's data directory is empty, but a member of an existing cluster has dialed it", remedy.AwaitsOwnCluster
	}
	if missing := b.missing(); len(missing) > 0 {
		return fmt.Sprintf("this node's data directory is empty, and it has found no cluster: it is waiting for nodes %v to "+
			"report whether they have data", missing), remedy.AwaitsInitOrMembers
	}
	return "there is no cluster yet: the data directories of all initial members are empty", remedy.AwaitsInit
}

// waitsUnverified is waits for a node that has yet to vote. Its directory is empty, or holds a restored backup.
func (b *Registry) waitsUnverified() (string, remedy.Cause) {
	subject := "this node's data directory is empty"
	cause := remedy.AwaitsMembers
	if a := b.c.Descriptor; a != nil && a.Stored.Restored {
		subject = "this node was restored from a backup"
		cause = remedy.AwaitsRestored
	}
	switch missing := b.missing(); {
	case len(missing) > 0:
		return fmt.Sprintf("%s: it is waiting for nodes %v to report whether they have data", subject, missing), cause
	case b.knowsOfData(b.c.InitialMembers != nil):
		return fmt.Sprintf("%s, but the cluster has data: %d other nodes must respond before it votes", subject,
			b.c.RecoveryQuorum), remedy.AwaitsQuorum
	case len(b.heard) > 0 && !b.heardAny(hasData) && !b.mayBootstrap():
		return fmt.Sprintf("%s, and it takes %d nodes to bootstrap the cluster", subject, b.c.RecoveryQuorum), cause
	}
	return "", remedy.Unknown
}
