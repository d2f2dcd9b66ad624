package headroom

import (
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/duty"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// ceilings exchanges capacities with the other voters, and sets the ceilings of the stores that this node leads.
type ceilings struct {
	n        *duty.Node
	time     func() (int64, bool) // see Config.Time
	voters   Voters
	throttle Throttle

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

func (c *groupCeiling) CommandDone(r *api.CommandResult) {
	c.executed.Store(r.Err == nil)
	c.proposing.Store(false)
}

// ceilingRetry is the pause after a command that has not changed the ceiling, in nanoseconds.
const ceilingRetry = int64(250 * time.Millisecond)

// step takes this node's report.
func (c *ceilings) step(own Report) {
	n := c.n
	if n.IsAuxiliary() || !slices.ContainsFunc(n.Groups, bounded) {
		return
	}
	now := n.Now()
	hasCeiling := slices.ContainsFunc(n.Groups, func(g *duty.Group) bool { return g.Applier.Sizes.Ceiling() != 0 })
	own.Asks = own.Asks || hasCeiling || own.Capacity != Unlimited
	needed := own.Asks || c.voters.Asked(now)
	if !needed {
		c.throttle.Lift()
		return
	}
	voters, quorum := votersWithState(n)
	if !slices.Contains(voters, n.ID) {
		c.throttle.Lift()
		return
	}
	c.voters.Receive(n.ID, own, now)
	for _, id := range voters {
		if id != n.ID {
			n.Send(id, wire.KindCapacity, own.Append(nil))
		}
	}
	inMemory, onDisk := stateSizes(n)
	quorum = c.voters.Needed(voters, quorum, inMemory+onDisk, now)
	room := c.voters.Capacity(voters, quorum, now).Room(inMemory + onDisk)
	c.throttle.Step(room.High, c.voters.Draining(voters, quorum, now), int64(n.WAL.Stats().Bytes))
	c.logChange(room)
	// In the modes that have no leader, the first running voter proposes.
	first := voters[slices.IndexFunc(voters, func(id wire.NodeID) bool { return c.voters.Running(id, now) })]
	c.propose(room, n.Mode != paxos.ModeMulti && first == n.ID, now)
}

// bounded reports whether the group's store can have a ceiling. A node without data has no say in it.
func bounded(g *duty.Group) bool { return g.Applier.Sizes.Bounded() && g.Applier.Applied() > 0 }

// votersWithState returns the voters that are not auxiliary, and how many voters the cluster needs.
func votersWithState(n *duty.Node) (voters []wire.NodeID, quorum int) {
	members := n.Members().Newest().Members
	for _, m := range members {
		if !slices.Contains(n.Auxiliary, m.Node) {
			voters = append(voters, m.Node)
		}
	}
	q := n.Quorums.Of(len(members))
	return voters, max(q.Prepare, q.Accept)
}

func (c *ceilings) logChange(room Range) {
	switch {
	case !c.refusing && room.High <= 0:
		c.refusing = true
		c.n.Log.Error("the store refuses writes that would grow it, because too many nodes are short of memory or disk space",
			"do", "delete keys and run 'paxbench kv compact', or add what 'paxbench status' says is short")
	case c.refusing && room.Low > 0:
		c.refusing = false
		c.n.Log.Info("the store may grow again")
	}
}

// propose corrects the ceilings of the groups that this node leads, or of all groups, and purges their old receipts.
// Each gets the whole room, because the throttle bounds what they take together.
func (c *ceilings) propose(room Range, all bool, now int64) {
	n := c.n
	if c.groups == nil {
		c.groups = make([]groupCeiling, len(n.Groups))
		c.purgers = make([]receiptPurger, len(n.Groups))
	}
	wall, timeKnown := c.time()
	for i, g := range n.Groups {
		leads := n.Mode == paxos.ModeMulti && n.Leads(g)
		proposes := all || leads
		if !proposes || !g.Applier.Sizes.Bounded() {
			continue
		}
		c.groups[i].propose(g, room, now)
		if timeKnown {
			c.purgers[i].step(g, now, wall)
		}
	}
}

func (c *groupCeiling) propose(g *duty.Group, room Range, now int64) {
	ceiling := int64(g.Applier.Sizes.Ceiling())
	next := NextCeiling(ceiling, int64(g.Applier.Sizes.StateSize().Bytes), room)
	waits := c.executed.Load() && ceiling == c.replaced && now-c.proposedAt < ceilingRetry
	if next == ceiling || waits || c.proposing.Swap(true) {
		return
	}
	if g.Propose(upkeep.AppendCeiling(nil, uint64(next)), c) != nil {
		c.proposing.Store(false)
		return
	}
	c.replaced = ceiling
	c.proposedAt = now
}
