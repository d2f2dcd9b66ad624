package membership

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/wire"
)

// A node that cannot join tells a member so once per announceEvery. The members forget it after announceValid.
const (
	announceEvery = time.Second
	announceValid = 10 * time.Second
)

// Waiting holds the nodes that have recently said that they cannot join. The zero value is ready for concurrent use.
type Waiting struct {
	mu    sync.Mutex
	nodes map[wire.NodeID]announcement // at most wire.NodesMax
}

type announcement struct {
	adminapi.Joiner
	at time.Time
}

// Note records an announcement.
func (w *Waiting) Note(j adminapi.Joiner, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.expire(now)
	if w.nodes == nil {
		w.nodes = map[wire.NodeID]announcement{}
	}
	delete(w.nodes, j.Node)
	if len(w.nodes) < wire.NodesMax {
		w.nodes[j.Node] = announcement{j, now}
	}
}

// List returns the nodes in ascending order.
func (w *Waiting) List(now time.Time) (all []adminapi.Joiner) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.expire(now)
	for _, id := range slices.Sorted(maps.Keys(w.nodes)) {
		all = append(all, w.nodes[id].Joiner)
	}
	return all
}

func (w *Waiting) expire(now time.Time) {
	maps.DeleteFunc(w.nodes, func(_ wire.NodeID, a announcement) bool { return now.Sub(a.at) > announceValid })
}
