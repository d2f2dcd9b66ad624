package engine

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/recovery"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
)

// The engine establishes the cluster UUID in three steps: the leader proposes it, the applier learns it from the log,
// and each node polls its peers' identities until all of them have it. Package identity decides which peers to accept.

// homeFile is the name of the file in the data directory that shows whether the directory is a copy.
const homeFile = "home"

// handshaker is a transport that performs the identity handshake with peers.
type handshaker interface {
	// Life returns the run ID, a random number that identifies this process run. It returns 0 if the handshake is
	// disabled.
	Life() uint64
	// Discard drops all frames that are queued for sending.
	Discard()
}

// openIdentity loads or creates the node's identity. The log must already be open. It does nothing if the transport has
// no identity handshake.
func (n *Node) openIdentity() error {
	net, ok := n.net.(handshaker)
	if !ok || net.Life() == 0 {
		return nil
	}
	fsys := n.c.dirFS()
	if err := fsys.MkdirAll(n.c.Dir); err != nil {
		return fmt.Errorf("engine: make directory: %w", err)
	}
	pc := n.c.paxos(1)
	var initialMembers []wire.NodeID
	if n.c.Unattended && !n.c.Join {
		initialMembers = pc.Nodes
	}
	c := identity.Config{
		Node: n.c.Node, Joining: n.c.Join, RecoveryQuorum: min(pc.HealQuorum(), len(pc.Nodes)-1), FS: fsys,
		File:           filepath.Join(n.c.Dir, recovery.IdentityFile),
		InitialMembers: initialMembers, Member: n.isMember, ReadReplicas: n.hasReadReplicas,
		StartRecovery: n.startRecovery, Descriptor: n.descriptor, Loading: true,
	}
	c.Cluster = clusterView{n}
	if n.c.Join { // A joining node always has a peer, even if its Config.Members lists none.
		c.RecoveryQuorum = max(c.RecoveryQuorum, 1)
	}
	if n.c.FS == nil {
		c.Home = filepath.Join(n.c.Dir, homeFile)
	}
	if n.driver != nil {
		c.Random = n.driver.c.Salt
	}
	reg, err := identity.Open(c, net.Life(), n.c.Bootstrap)
	n.registry.Store(reg)
	return err
}

// unconfirmed returns the reason why the node waits for its peers before it takes part, or "" if it does not wait.
func (n *Node) unconfirmed() string {
	if reg := n.registry.Load(); reg != nil {
		return reg.Waits()
	}
	return ""
}

// ErrStandingDamaged is returned when the node's identity file, named "standing" in the data directory, is corrupt.
var ErrStandingDamaged = identity.ErrDamaged

// CheckStanding verifies the identity file, named "standing", in a data directory. It returns nil if the file is valid
// or absent. Otherwise a node cannot start on the directory.
func CheckStanding(dir string) error {
	return identity.Check(vfs.OS(), filepath.Join(dir, recovery.IdentityFile))
}

// isMember reports whether a node is known to be a voter in any group. It returns false for a read replica, which has
// no votes to lose and so may restart on an empty directory.
func (n *Node) isMember(id wire.NodeID) bool {
	return n.anyMembership(func(c *wire.Membership) bool { return c.Has(id) })
}

// hasReadReplicas reports whether any group is known to have read replicas.
func (n *Node) hasReadReplicas() bool {
	return n.anyMembership(func(c *wire.Membership) bool { return len(c.ReadReplicas) > 0 })
}

func (n *Node) anyMembership(is func(*wire.Membership) bool) bool {
	for _, g := range n.groups {
		for i, configs := 0, g.loop.Members().Configs; i < len(configs); i++ {
			if is(&configs[i]) {
				return true
			}
		}
	}
	return false
}

// startRecovery is called when this node may have lost votes. It puts every group into recovery before the group
// handles another frame.
//
// It also drops the outgoing messages that are waiting for a sync or a connection. Those messages were created before
// the loss was known, and a peer would mistake them for messages from a healthy member.
func (n *Node) startRecovery(why string) {
	for _, g := range n.groups { // count them first, or the quickest group would clear the marker for all
		if !g.recovering.Swap(true) {
			n.recoveringGroups.Inc()
		}
	}
	for _, g := range n.groups {
		g.loop.VotesLost(why)
	}
	n.links.Discard()
	if net, ok := n.net.(handshaker); ok {
		net.Discard()
	}
}

// recoverAll extends the recovery that one group has started to all groups. Peers do not check whether a recovering node
// runs on an outdated copy, so the other groups would never learn that they have lost votes too.
func (n *Node) recoverAll(why string) {
	if reg := n.registry.Load(); reg == nil || reg.Doubt(why) != nil {
		n.startRecovery(why) // the identity does not hold the reason, but the log's marker will
	}
}

// identityFor returns the identity that this node presents to a peer in the handshake.
func (n *Node) identityFor(peer wire.NodeID, asker transport.Standing) transport.Standing {
	return n.registry.Load().IdentityFor(peer, asker)
}

// admit returns an error if this node must not exchange frames with the peer.
func (n *Node) admit(peer wire.NodeID, s transport.Standing) error {
	defer n.notePeerNews()
	return n.registry.Load().Admit(peer, s)
}

// publishRecovering updates the flag in the node's identity that shows peers whether it is recovering.
func (n *Node) publishRecovering() {
	n.publishing.Lock()
	defer n.publishing.Unlock()
	if reg := n.registry.Load(); reg != nil {
		if err := reg.SetRecovering(n.recoveringGroups.Load() > 0); err != nil {
			n.log.Warn("cannot save that recovery is complete: the node will recover again after a restart", "err", err)
		}
	}
}

// noteCaughtUp tells the node's identity when no group is recovering any more. A group that changes from one kind of
// recovery to the other leaves tornTailGroups last, so that count is read first.
func (n *Node) noteCaughtUp() {
	if reg := n.registry.Load(); reg != nil && n.tornTailGroups.Load() == 0 && n.recoveringGroups.Load() == 0 {
		reg.CaughtUp()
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

// Timing of pollIdentities. Rejected peers are polled less often than the others.
const (
	identityPollInterval = 100 * time.Millisecond
	refusedPollEvery     = 50 // a rejected peer is polled once in this many intervals
	quietPolls           = 20 // after this many rounds with nothing to do, only one round runs in this many intervals
	identityPollTimeout  = time.Second
)

// pollIdentities periodically fetches the identities of peers whose last handshake may be outdated. Until the cluster
// UUID is confirmed, this serves two purposes. It tells the leader when every member has stored the UUID, and it finds
// peers from another cluster that connected before the UUID was chosen. Afterwards, it polls only peers that are
// joining or whose role has changed. It slows down while there are none, to save wakeups on an idle node.
func (n *Node) pollIdentities() {
	reg := n.registry.Load()
	timer := time.NewTimer(identityPollInterval)
	defer timer.Stop()
	quiet := 0 // consecutive rounds with nothing to do
	ask := func(id wire.NodeID) (transport.Standing, error) {
		quiet = 0
		return n.askIdentity(id)
	}
	for round := 1; ; round++ {
		var news chan struct{}
		if quiet >= quietPolls {
			timer.Reset(quietPolls * identityPollInterval)
			news = n.peerNews
		}
		select {
		case <-timer.C:
		case <-news:
			quiet = 0
		case <-n.stopping:
			return
		}
		timer.Reset(identityPollInterval)
		if quiet++; reg.Own().Flags&transport.Closed == 0 || reg.Waits() != "" {
			quiet = 0
		}
		n.pollIdentitiesOnce(round, ask, n.tcp.Part)
		if round == refusedPollEvery && reg.Copied() {
			n.log.Warn(reg.Waits())
		}
	}
}

// notePeerNews returns pollIdentities to its full rate after a handshake or a change of the members.
func (n *Node) notePeerNews() { await.Offer(n.peerNews, struct{}{}) }

// pollIdentitiesOnce runs one round of pollIdentities. It queries the peers whose identity may have changed and
// disconnects those that are no longer acceptable.
func (n *Node) pollIdentitiesOnce(round int, ask func(wire.NodeID) (transport.Standing, error),
	part func(wire.NodeID)) {
	reg := n.registry.Load()
	reg.Review(ask, part)
	if reg.RetrySave() {
		return
	}
	for _, id := range reg.PeersToPoll(idsOf(n.Group(1).loop.Members().Configs), round%refusedPollEvery == 0) {
		s, err := ask(id)
		if err != nil {
			continue
		}
		if err := reg.Check(id, s); err != nil && err != identity.ErrWait {
			part(id)
		}
	}
}

// askIdentity requests a peer's identity.
func (n *Node) askIdentity(id wire.NodeID) (transport.Standing, error) {
	ctx, cancel := n.within(identityPollTimeout)
	defer cancel()
	return n.tcp.Ask(ctx, id)
}

// ClusterUUID returns the cluster's UUID in hexadecimal. A restored cluster has a new one. It is "" if none has been
// chosen yet, and always with a custom Transport.
func (n *Node) ClusterUUID() string {
	if reg := n.registry.Load(); reg != nil {
		if f := reg.Own().Founding; f != 0 {
			return fmt.Sprintf("%016x", f)
		}
	}
	return ""
}
