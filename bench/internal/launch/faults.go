package launch

import (
	"context"

	"github.com/paxbench/paxbench/bench/internal/fault"
	"github.com/paxbench/paxbench/bench/proxy"
	"github.com/paxbench/paxbench/wire"
)

// Faults returns the handle through which faults are injected into c.
func Faults(c *Cluster) fault.Cluster { return faults{c} }

type faults struct{ c *Cluster }

func (f faults) Node(id wire.NodeID) fault.Node { return f.c.Member(id) }
func (f faults) Mesh() *proxy.Mesh              { return f.c.mesh }

func (f faults) Leader(ctx context.Context) (wire.NodeID, error) {
	id, err := f.c.Nodes().Leader(ctx)
	if err != nil {
		return 0, err
	}
	return f.c.placeOf(id), nil
}

func (f faults) CaughtUp(ctx context.Context, id wire.NodeID) error {
	return f.c.Nodes().CaughtUp(ctx, id)
}
