package engine

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/internal/membership"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/wire"
)

// This file lets an initial member use Config.JoinVia too. Its directory, or else the cluster, supplies Config.Members.

func init() {
	adminapi.ReadRecorded = datadir.ReadRecorded
	adminapi.OwnAddrs = membership.OwnAddrs
}

// detectInitialMember clears Join and sets Members if a node with JoinVia is an initial member. It never makes the node
// bootstrap by itself: an empty one waits for all other initial members, or for all nodes at JoinVia.
func (c *Config) detectInitialMember() error {
	if len(c.JoinVia) == 0 || c.validateJoin() != nil {
		return nil
	}
	logged, hasLog := c.settings().Logged()
	if !hasLog || !c.settings().Used() {
		// After a membership change, the log tells the node who the members are, so it can come back as a joining node.
		v, err := membership.Look(c.joinConfig())
		if err != nil {
			return err
		}
		if v.Slot == 0 && len(v.Members) > 1 && membership.SameAddress(v.Members[c.Node], c.Members[c.Node]) {
			c.forbidBootstrap()
			c.becomeInitial(v.Members)
			return nil
		}
		if v.Members != nil {
			return nil
		}
		if c.mayGoFirst(logged, hasLog) {
			c.goFirst()
			return nil
		}
	}
	if !hasLog {
		return c.detectWithoutLog()
	}
	if logged.Join {
		return nil
	}
	c.becomeInitial(logged.Members)
	return c.findAddrs()
}

// mayGoFirst reports whether a node that no member answers is meant to create the cluster, and has never belonged to one.
func (c *Config) mayGoFirst(logged datadir.Settings, hasLog bool) bool {
	if !c.Unattended || !c.Bootstrap || c.JoinAsReplica {
		return false
	}
	hadPeers := hasLog && !logged.Join && len(logged.Members) > 1
	return !hadPeers && !c.settings().Used()
}

// goFirst makes the node the only initial member of a cluster that Node.createFirst has yet to ask for.
func (c *Config) goFirst() {
	c.Members = map[wire.NodeID]string{c.Node: c.Members[c.Node]}
	c.Join = false
	c.Bootstrap = false
	c.Unattended = false
	c.completeStart()
	c.goesFirst = true
	c.fromCommand().AutoBootstrap = true
	c.fromCommand().Start.AloneVia = c.JoinVia
}

// detectWithoutLog is detectInitialMember for a node that has no log, and that no member answers. An initial member must not
// create a joining node's log, because there may be no membership change from which it could learn the members.
func (c *Config) detectWithoutLog() error {
	ids := c.settings().InitialMembers()
	if len(ids) < 2 || !slices.Contains(ids, c.Node) {
		return nil
	}
	members := map[wire.NodeID]string{}
	for _, id := range ids {
		members[id] = ""
	}
	c.forbidBootstrap()
	c.becomeInitial(members)
	return c.findAddrs()
}

// detectJoinedLog lets an initial member that has recovered through JoinVia start with its original Config again.
func (c *Config) detectJoinedLog() {
	if !c.Join && c.settings().RecoveredAsJoiner() {
		c.Join = true
		c.fromCommand().StartsAlone = c.Unattended && c.Bootstrap
	}
}

// forbidBootstrap keeps the node from bootstrapping without the other initial members.
func (c *Config) forbidBootstrap() {
	c.Bootstrap = false
	c.Unattended = c.requestsCluster && !c.Rejoin
}

// findAddrs completes Members from the directory, or else from the cluster.
func (c *Config) findAddrs() error {
	if c.settings().FillAddrs() {
		return nil
	}
	v, err := membership.Look(c.joinConfig())
	if err != nil {
		return err
	}
	if v.Members == nil {
		return fmt.Errorf("engine: %s does not record the addresses of the initial members %v, and no member answers at "+
			"JoinVia (--join-via): list them in Members (--peers) for one start", c.Dir, c.nodes())
	}
	for id, addr := range c.Members {
		c.Members[id] = cmp.Or(addr, v.Members[id])
	}
	return nil
}

// becomeInitial replaces Members, but keeps the addresses that were given.
func (c *Config) becomeInitial(members map[wire.NodeID]string) {
	for id, addr := range members {
		members[id] = cmp.Or(c.Members[id], addr)
	}
	c.Members = members
	c.Join = false
}

// savePeers lets an initial member start with JoinVia instead of Members later, even while its cluster is down.
func (n *Node) savePeers() {
	c := &n.c
	custom := len(c.JoinVia) == 0 && (c.Transport != nil || c.FS != nil)
	if c.Join || len(c.Members) == 1 || custom {
		return
	}
	if err := c.settings().SavePeers(); err != nil && len(c.JoinVia) > 0 {
		n.log.Warn("cannot save the members' addresses; the next start may need Members (--peers)", "err", err)
	}
}

// checkOwnCluster refuses the directory of a single-node cluster if JoinVia leads to another cluster. The node would seem
// to have joined, but serve its own data.
func (n *Node) checkOwnCluster(members paxos.Memberships) error {
	c := &n.c
	if len(c.JoinVia) == 0 || c.Join || len(members[len(members)-1].Members) > 1 {
		return nil
	}
	v, err := membership.Look(c.joinConfig())
	if err != nil {
		return err
	}
	if uuid := v.UUID; uuid != "" && uuid != n.ClusterUUID() {
		return fmt.Errorf("engine: %s holds a single-node cluster, but JoinVia (--join-via) leads to another cluster, with "+
			"UUID %s: to join that one, start on an empty directory; to keep this one, stop the other's nodes", c.Dir, uuid)
	}
	return nil
}
