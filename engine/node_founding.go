package engine

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// The shell's part in the cluster's founding: the leader proposes the founding's number, the applier learns it from the log, and peers are asked
// for their standing until all of them have the number. Package standing decides which peers count.

// standingFile is the name of a node's standing in its data directory.
const standingFile = "standing"

// acquainted is a transport that exchanges standings with peers.
type acquainted interface {
	// Life is a number that tells this process from others; 0: standings are not exchanged.
	Life() uint64
	// Discard drops the frames that wait for a connection.
	Discard()
}

// openStanding reads the node's standing, or makes one, after the log was opened. Only a transport that exchanges standings needs it.
func (n *Node) openStanding() error {
	net, ok := n.net.(acquainted)
	if !ok || net.Life() == 0 {
		return nil
	}
	fsys := n.c.FS
	if fsys == nil {
		fsys = vfs.OS()
	}
	if err := fsys.MkdirAll(n.c.Dir); err != nil {
		return fmt.Errorf("engine: make directory: %w", err)
	}
	pc := n.c.paxos(1)
	var founders []wire.NodeID
	if n.c.Unattended && !n.c.Join {
		founders = pc.Nodes
	}
	c := identity.Config{
		Node: n.c.Node, Joining: n.c.Join, Heals: min(pc.HealQuorum(), len(pc.Nodes)-1), FS: fsys, File: filepath.Join(n.c.Dir, standingFile),
		Founders: founders, Member: n.isMember, ReadReplicas: n.hasReadReplicas, Doubt: n.doubt,
	}
	if n.driver != nil {
		c.Random = n.driver.c.Salt
	}
	book, err := identity.Open(c, net.Life(), n.c.Bootstrap)
	n.standing.Store(book)
	return err
}

// ErrStandingDamaged: the file with the node's standing, beside its log, is damaged.
var ErrStandingDamaged = identity.ErrDamaged

// CheckStanding reports what is wrong with the standing in a data directory, if there is one: a node does not start on it then.
func CheckStanding(dir string) error {
	return identity.Check(vfs.OS(), filepath.Join(dir, standingFile))
}

// isMember reports whether a node votes in any group, as far as is known here. A read replica does not: it may begin anew on an empty directory.
func (n *Node) isMember(id wire.NodeID) bool {
	return n.anyMembership(func(c *wire.Membership) bool { return c.Has(id) })
}

// hasReadReplicas reports whether any group has read replicas, as far as is known here.
func (n *Node) hasReadReplicas() bool {
	return n.anyMembership(func(c *wire.Membership) bool { return len(c.ReadReplicas) > 0 })
}

func (n *Node) anyMembership(is func(*wire.Membership) bool) bool {
	for _, g := range n.groups {
		for i, configs := 0, g.members.Load().configs; i < len(configs); i++ {
			if is(&configs[i]) {
				return true
			}
		}
	}
	return false
}

// doubt makes every group's replica suspect before it handles another frame. Messages that were built earlier, and wait for the disk or a
// connection, don't leave any more: the peer that knows of the loss is about to be connected, and would believe that a member sent them.
func (n *Node) doubt(why string) {
	for _, g := range n.groups {
		g.doubts.Inc()
		g.mailbox.PutUrgent(event{kind: eventDoubt, why: why})
	}
	if net, ok := n.net.(acquainted); ok {
		net.Discard()
	}
}

// tell returns the standing that a peer is told.
func (n *Node) tell(peer wire.NodeID, asker transport.Standing) transport.Standing {
	return n.standing.Load().Tell(peer, asker)
}

// admit decides whether frames may pass between this node and a peer.
func (n *Node) admit(peer wire.NodeID, s transport.Standing) error {
	return n.standing.Load().Admit(peer, s)
}

// tellSuspect tells peers, when they ask, whether this node is suspect.
func (n *Node) tellSuspect() {
	if book := n.standing.Load(); book != nil {
		if err := book.SetSuspect(n.suspects.Load() > 0); err != nil {
			n.log.Warn("the end of a suspicion is not on the disk: after a restart the node is healed again", "err", err)
		}
	}
}

func idsOf(configs []wire.Membership) (ids []wire.NodeID) {
	for _, c := range configs {
		for _, m := range c.Members {
			ids = append(ids, m.Node)
		}
	}
	return ids
}

// How often peers are asked for their standing until all have the founding's number. Those that were refused are asked less often.
const (
	usherPause   = 100 * time.Millisecond
	usherRefused = 50 // pauses
	usherLimit   = time.Second
)

// usher asks peers for their standing until the cluster is closed. A leader has to know that every member has the founding's number, and
// connections that are older than the number have to be examined again.
func (n *Node) usher() {
	ticker := time.NewTicker(usherPause)
	defer ticker.Stop()
	for round := 1; ; round++ {
		select {
		case <-ticker.C:
		case <-n.stopping:
			return
		}
		if n.inquire(round, n.question, n.tcp.Part) {
			return
		}
	}
}

// inquire is one round of usher. It asks the peers whose standing may have changed, and disconnects those that no longer count. It reports
// whether the cluster is closed, so that there is nothing left to ask.
func (n *Node) inquire(round int, ask func(wire.NodeID) (transport.Standing, error), part func(wire.NodeID)) (closed bool) {
	book := n.standing.Load()
	if book.RetrySave() {
		return true
	}
	for _, id := range book.Unsure(idsOf(n.Group(1).members.Load().configs), round%usherRefused == 0) {
		s, err := ask(id)
		if err != nil {
			continue
		}
		if err := book.Judge(id, s); err != nil && err != identity.ErrWait {
			part(id)
		}
	}
	return false
}

// question asks a peer for its standing.
func (n *Node) question(id wire.NodeID) (transport.Standing, error) {
	ctx, cancel := n.within(usherLimit)
	defer cancel()
	return n.tcp.Ask(ctx, id)
}

// foundingText returns the founding's number for people and clients; empty: none was chosen yet.
func (n *Node) foundingText() string {
	if book := n.standing.Load(); book != nil {
		if f := book.Own().Founding; f != 0 {
			return fmt.Sprintf("%016x", f)
		}
	}
	return ""
}
