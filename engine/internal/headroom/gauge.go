// Package headroom keeps a node from running out of memory or disk space. One rule covers both:
//
//   - A Gauge compares what is free with a reserve, which the node needs to keep working. It warns well before that.
//   - Each node derives the size to which its state may grow, and tells the other Voters when that is near.
//   - The leader puts the size that a quorum can hold into the log, as the store's ceiling; see NextCeiling.
//
// While all nodes have ample room, nothing is sent or proposed.
package headroom

import (
	"log/slog"
	"math"

	"github.com/paxbench/paxbench/internal/adminapi"
)

// Unlimited is the room of a resource that cannot be measured. Adding a state's size to it does not overflow.
const Unlimited = math.MaxInt64 / 4

// A Reading is one measurement of a resource, in bytes.
type Reading struct {
	Size    int64
	Free    int64
	Reserve int64 // the state must not grow into this much free space
	Warning int64 // the resource is scarce below this much free space; at least Reserve
	Slack   int64 // how far Free must rise above Reserve before the state may grow again
}

// growthCost is how much of a resource a byte of new state may take. An error only changes how fast the ceiling
// approaches its final value, because the resource is measured again.
const growthCost = 2

// A Gauge follows one resource.
type Gauge struct {
	adminapi.Resource
	slack int64
}

// Update takes a new reading, and logs a change of the condition.
func (g *Gauge) Update(r Reading, log *slog.Logger) {
	below := func(threshold, slack int64, already bool) bool {
		return r.Free < threshold || already && r.Free < threshold+slack
	}
	was := g.Resource
	g.Resource = adminapi.Resource{Name: g.Name, Size: r.Size, Free: max(r.Free, 0), Reserve: r.Reserve,
		Warning: r.Warning, Scarce: below(r.Warning, r.Warning/4, was.Scarce), Full: below(r.Reserve, r.Slack, was.Full)}
	g.slack = r.Slack
	if g.Scarce == was.Scarce && g.Full == was.Full {
		return
	}
	log = log.With("resource", g.Name, "free_mib", g.Free>>20, "size_mib", g.Size>>20, "reserve_mib", g.Reserve>>20)
	switch {
	case g.Full:
		log.Warn("this node has only its reserve of "+g.Noun()+" left", "do", g.Remedy())
	case g.Scarce:
		log.Warn("this node is running short of "+g.Noun(), "do", g.Remedy())
	default:
		log.Info("this node has enough " + g.Noun() + " again")
	}
}

// Room returns how much the state may grow. It includes the slack, so that the reserve is reached in a few steps.
func (g *Gauge) Room() int64 {
	switch {
	case g.Size == 0:
		return Unlimited
	case g.Full:
		return 0
	}
	return (g.Free - g.Reserve + g.slack) / growthCost
}
