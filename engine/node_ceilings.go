package engine

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/paxbench/paxbench/engine/internal/headroom"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/base/feature"
	"github.com/paxbench/paxbench/wire"
)

// ceilings exchanges capacities with the other voters, and sets the ceilings of the stores that this node leads.
type ceilings struct {
	n        *Node
	voters   headroom.Voters
	throttle headroom.Throttle

	// The caller of step owns these fields.
	groups   []groupCeiling
	purgers  []receiptPurger
	refusing bool // as last logged
}

// groupCeiling is the state of one group. It implements CommandDone.
type groupCeiling struct {
	proposing  atomic.Bool
	executed   atomic.Bool // the last command was not turned away
	proposedAt int64
	replaced   int64 // the ceiling at that time
}

func (c *groupCeiling) CommandDone(r *CommandResult) {
	c.executed.Store(r.Err == nil)
	c.proposing.Store(false)
}

// ceilingRetry is the pause after a command that has not changed the ceiling, in nanoseconds.
const ceilingRetry = int64(250 * time.Millisecond)

// step takes this node's report.
func (c *ceilings) step(own headroom.Report) {
	n := c.n
	if n.c.auxiliary() || !slices.ContainsFunc(n.groups, (*Group).bounded) {
		return
	}
	now := n.leaseTime()
	hasCeiling := slices.ContainsFunc(n.groups, func(g *Group) bool { return g.applier.Ceiling() != 0 })
	own.Asks = own.Asks || hasCeiling || own.Capacity != headroom.Unlimited
	needed := own.Asks || c.voters.Asked(now)
	if !needed || n.admission.LevelsAbove(identity.Levels{}).Level < feature.Shortage {
		c.throttle.Lift()
		return
	}
	voters, quorum := n.votersWithState()
	if !slices.Contains(voters, n.c.Node) {
		c.throttle.Lift()
		return
	}
	c.voters.Receive(n.c.Node, own, now)
	for _, id := range voters {
		if id != n.c.Node {
			m := wire.Message{Kind: wire.KindCapacity, Group: 1, From: n.c.Node, Data: own.Append(nil)}
			n.net.Send(id, m.Encode(n.c.Cluster))
		}
	}
	inMemory, onDisk := n.stateSizes()
	quorum = c.voters.Needed(voters, quorum, inMemory+onDisk, now)
	room := c.voters.Capacity(voters, quorum, now).Room(inMemory + onDisk)
	c.throttle.Step(room.High, c.voters.Draining(voters, quorum, now), int64(n.wal.Stats().Bytes))
	c.logChange(room)
	// In the modes that have no leader, the first running voter proposes.
	first := voters[slices.IndexFunc(voters, func(id wire.NodeID) bool { return c.voters.Running(id, now) })]
	c.propose(room, n.c.Mode != paxos.ModeMulti && first == n.c.Node, now)
}

// bounded reports whether the group's store can have a ceiling. A node without data only assumes its level.
func (g *Group) bounded() bool { return g.applier.Bounded() && g.applier.Applied() > 0 }

// votersWithState returns the voters that are not auxiliary, and how many voters the cluster needs. The first group stands
// for all of them.
func (n *Node) votersWithState() (voters []wire.NodeID, quorum int) {
	members := n.groups[0].loop.Members().Newest().Members
	for _, m := range members {
		if !slices.Contains(n.c.Auxiliary, m.Node) {
			voters = append(voters, m.Node)
		}
	}
	q := n.c.Quorums.Of(len(members))
	return voters, max(q.Prepare, q.Accept)
}

func (c *ceilings) logChange(room headroom.Range) {
	switch {
	case !c.refusing && room.High <= 0:
		c.refusing = true
		c.n.log.Error("the store refuses writes that would grow it, because too many nodes are short of memory or disk space",
			"do", "delete keys and run 'paxbench kv compact', or add what 'paxbench status' says is short")
	case c.refusing && room.Low > 0:
		c.refusing = false
		c.n.log.Info("the store may grow again")
	}
}

// propose corrects the ceilings of the groups that this node leads, or of all groups, and purges their old receipts.
// Each gets the whole room, because the throttle bounds what they take together.
func (c *ceilings) propose(room headroom.Range, all bool, now int64) {
	n := c.n
	if c.groups == nil {
		c.groups = make([]groupCeiling, len(n.groups))
		c.purgers = make([]receiptPurger, len(n.groups))
	}
	purges := n.admission.LevelsAbove(identity.Levels{}).Level >= feature.ReceiptExpiry
	for i, g := range n.groups {
		proposes := all || n.c.Mode == paxos.ModeMulti && g.ledHere()
		if !proposes || !g.applier.Bounded() {
			continue
		}
		c.groups[i].propose(g, room, now)
		if purges {
			c.purgers[i].step(g, now)
		}
	}
}

func (c *groupCeiling) propose(g *Group, room headroom.Range, now int64) {
	ceiling := int64(g.applier.Ceiling())
	next := headroom.NextCeiling(ceiling, int64(g.applier.StateSize().Bytes), room)
	waits := c.executed.Load() && ceiling == c.replaced && now-c.proposedAt < ceilingRetry
	if next == ceiling || waits || c.proposing.Swap(true) {
		return
	}
	if g.Go(upkeep.AppendCeiling(nil, uint64(next)), c) != nil {
		c.proposing.Store(false)
		return
	}
	c.replaced = ceiling
	c.proposedAt = now
}

// receive handles a Capacity frame. It keeps no reference to f.
func (c *ceilings) receive(f *wire.Buffer) error {
	var m wire.Message
	if err := wire.DecodeMessage(f, &m); err != nil {
		return err
	}
	r, err := headroom.Decode(m.Data)
	if err == nil && c.n.groups[0].loop.Members().Hears(m.From) {
		c.voters.Receive(m.From, r, c.n.leaseTime())
	}
	return err
}

// groupsAtCeiling returns the number of groups that refuse to grow.
func (n *Node) groupsAtCeiling() (count int) {
	for _, g := range n.groups {
		if ceiling := g.applier.Ceiling(); ceiling != 0 && g.applier.StateSize().Bytes >= ceiling&^upkeep.Strict {
			count++
		}
	}
	return count
}
