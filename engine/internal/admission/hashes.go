package admission

import (
	"maps"
	"sync"

	"github.com/paxbench/paxbench/internal/adminapi/health"
	"github.com/paxbench/paxbench/internal/base/feature"
	"github.com/paxbench/paxbench/wire"
)

// Nodes send each other the hashes that 'paxbench status' compares, so that a metric shows a divergence. They only report
// it, because a program may return different results on purpose.

// An idle group sends its hashes once in idleHashEvery rounds, for peers that have restarted. So does a group with a
// Hasher, whose hash may be costly.
const idleHashEvery = 12

// hashes holds the latest samples of a group's replicas, including this node's.
type hashes struct {
	sentAt wire.Slot // the applied slot when Step last sent the samples

	mu      sync.Mutex
	samples map[wire.NodeID][]health.Sample
	differs map[wire.NodeID]bool // the replicas that differed from this node's when they were last compared
}

// exchangeHashes sends the samples of each group that is due in this round to its other replicas.
func (a *Controller) exchangeHashes(round int) {
	if a.c.Auxiliary || a.EntryLevel() < feature.HashExchange { // older builds would misread the frames
		return
	}
	for i, g := range a.groups {
		at := g.Applied()
		if at == 0 { // a node without data only assumes its level
			continue
		}
		if at != g.hashes.sentAt && !g.Hasher() || (round+i)%idleHashEvery == 0 {
			g.hashes.sentAt = at
			g.Sample(func(samples []health.Sample) { a.sendHashes(g, samples) })
		}
	}
}

func (a *Controller) sendHashes(g *group, samples []health.Sample) {
	if len(samples) == 0 {
		return
	}
	a.compareHashes(g, a.c.Node, samples)
	data := wire.AppendHashes(nil, samples)
	for _, m := range g.Members().Newest().All() {
		if m.Node != a.c.Node {
			a.send(m.Node, wire.Message{Kind: wire.KindHashes, Group: g.id, Data: data})
		}
	}
}

// compareHashes records the samples of a node, and compares this node's samples with each peer's.
func (a *Controller) compareHashes(g *group, from wire.NodeID, samples []health.Sample) {
	h := &g.hashes
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.samples == nil {
		h.samples = map[wire.NodeID][]health.Sample{}
		h.differs = map[wire.NodeID]bool{}
	}
	h.samples[from] = samples
	members := g.Members()
	maps.DeleteFunc(h.differs, func(id wire.NodeID, _ bool) bool { return !members.Hears(id) })
	for _, id := range members.Senders {
		switch slot, differ := health.Differ(h.samples[a.c.Node], h.samples[id]); {
		case differ && !h.differs[id]:
			h.differs[id] = true
			a.c.Log.Error("the state or the results of a peer differ from this node's: run 'paxbench status'",
				"group", uint32(g.id), "peer", uint32(id), "slot", uint64(slot))
		case !differ && slot != 0:
			delete(h.differs, id)
		}
	}
}

// Divergent returns the number of replicas on other nodes whose hashes differ from this node's.
func (a *Controller) Divergent() (n int) {
	for _, g := range a.groups {
		g.hashes.mu.Lock()
		n += len(g.hashes.differs)
		g.hashes.mu.Unlock()
	}
	return n
}
