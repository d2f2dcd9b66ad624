package launch

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/ops/members"
	"github.com/paxbench/paxbench/wire"
)

// A new node takes the place of the one that it replaces: its address, its links and its number in faults. Its ID must be
// higher than all before, and the others must know its proxy in advance. In the nth replacement, it therefore gets the
// number of its place plus n times the size of the cluster.

// placeOf returns the ID of the first node in the place of node id.
func (c *Cluster) placeOf(id wire.NodeID) wire.NodeID { return (id-1)%wire.NodeID(len(c.members)) + 1 }

// ids yields every ID that a node may get, with its place.
func (c *Cluster) ids() iter.Seq2[wire.NodeID, wire.NodeID] {
	return func(yield func(id, place wire.NodeID) bool) {
		for i := range wire.NodeID(len(c.members) * (1 + c.config.Replacements)) {
			if !yield(i+1, c.placeOf(i+1)) {
				return
			}
		}
	}
}

// changeLimit is how long a change of the members may take in one group, including the transfer of its state.
const changeLimit = 2 * time.Minute

func (c *Cluster) operator(group wire.GroupID) *members.Cluster {
	return &members.Cluster{Surveyor: admin.Surveyor{Nodes: c.Nodes()}, Group: group, Timeout: changeLimit, Ensure: true}
}

// Replace implements fault.Replacer.
func (f faults) Replace(ctx context.Context, place wire.NodeID) (wire.NodeID, error) {
	c, m := f.c, f.c.Member(place)
	change := func(format string, args ...any) error {
		_, err := c.operator(0).Change(ctx, fmt.Sprintf(format, args...), func(string, ...any) {})
		return err
	}
	if err := change("remove %d", m.Node()); err != nil {
		return 0, err
	}
	c.replaced++
	m.id.Store(uint32(int(place) + c.replaced*len(c.members)))
	m.mu.Lock()
	m.booted = false
	m.mu.Unlock()
	if err := m.Start(ctx); err != nil {
		return 0, err
	}
	return m.Node(), change("add %d=%s", m.Node(), m.advertisedAddr())
}

// Lead transfers the leadership of all groups to Config.Prefer, which would take a while by itself.
func Lead(ctx context.Context, c *Cluster) error {
	const atOnce = 16
	return admin.EachOf(ctx, max(c.config.Settings.Groups, 1), atOnce, func(ctx context.Context, i int) error {
		_, err := c.operator(wire.GroupID(i+1)).Transfer(ctx, c.config.Prefer)
		return err
	})
}
