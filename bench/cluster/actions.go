package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench/disk"
	"github.com/paxbench/paxbench/bench/proxy"
	"github.com/paxbench/paxbench/wire"
)

// This file implements the actions that inject and heal each kind of fault.

// activeFault is a fault that is being injected.
type activeFault struct {
	*Injected
	i        *Injector
	ctx      context.Context
	loadDone <-chan struct{} // closed when the load has ended, which heals the fault early
	rng      *rand.Rand

	counts []disk.Counts // disk counters at the time of injection, indexed by node ID
}

func (n *activeFault) note(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	n.Notes = append(n.Notes, text)
	n.i.log("%s: %s", n.Fault, text)
}

func (n *activeFault) each(fn func(*Member) error) error { return n.i.forEach(n.Nodes, fn) }

// due returns the time at which the fault should be healed.
func (n *activeFault) due() time.Time { return n.Struck.Add(n.For) }

func (n *activeFault) kill() error   { return n.each((*Member).Kill) }
func (n *activeFault) stop() error   { return n.each((*Member).Stop) }
func (n *activeFault) pause() error  { return n.each((*Member).Pause) }
func (n *activeFault) resume() error { return n.each((*Member).Resume) }
func (n *activeFault) start() error {
	return n.each(func(m *Member) error { return m.Start(n.ctx) })
}

// roll restarts the nodes one at a time, with the leader last.
func (n *activeFault) roll() error {
	order := slices.DeleteFunc(slices.Clone(n.Nodes), func(node wire.NodeID) bool { return node == n.LeaderBefore })
	if slices.Contains(n.Nodes, n.LeaderBefore) {
		order = append(order, n.LeaderBefore)
	}
	for k, node := range order {
		if !sleepUntil(n.ctx, n.Struck.Add(n.For*time.Duration(k)/time.Duration(len(order))), n.loadDone) {
			return nil // all nodes are up, so there is nothing to heal
		}
		m := n.i.Cluster.Member(node)
		if err := m.Stop(); err != nil {
			return err
		}
		if err := m.Start(n.ctx); err != nil {
			return err
		}
		if err := n.i.Cluster.Nodes().CaughtUp(n.ctx, node); err != nil {
			return err
		}
	}
	sleepUntil(n.ctx, n.due(), n.loadDone)
	return nil
}

// hit reports whether the link endpoint end is one of the target nodes.
func (n *activeFault) hit(end int) bool { return slices.Contains(n.Nodes, wire.NodeID(end)) }

// directions calls fn for each path that leaves a target node (dirOut), enters one (dirIn), or both. The flags select
// the other end of the path: nodes for other nodes, and clients for the clients. Paths between two target nodes are
// included only if between is also true.
func (n *activeFault) directions(dir string, nodes, clients, between bool, fn func(p *proxy.Path)) {
	mesh := n.i.Cluster.mesh
	for a := range mesh.Nodes() + 1 {
		for b := range mesh.Nodes() + 1 {
			if a == b || !n.hit(a) || n.hit(b) && !between {
				continue
			}
			if b == proxy.Clients && !clients || b != proxy.Clients && !nodes {
				continue
			}
			if dir != dirIn {
				fn(mesh.Path(a, b))
			}
			if dir != dirOut {
				fn(mesh.Path(b, a))
			}
		}
	}
}

func (n *activeFault) cut(dir string, nodes, clients bool) error {
	n.directions(dir, nodes, clients, false, func(p *proxy.Path) { p.Set(proxy.Conditions{Cut: n.Params.How}) })
	return nil
}

func (n *activeFault) partition() error { return n.cut(dirBoth, true, n.Params.Clients) }
func (n *activeFault) asym() error      { return n.cut(n.Params.Dir, true, n.Params.Clients) }
func (n *activeFault) isolate() error   { return n.cut(n.Params.Dir, false, true) }

func (n *activeFault) healNetwork() error {
	n.i.Cluster.mesh.Heal()
	return nil
}

func (n *activeFault) slowLink() error {
	p := &n.Params
	n.directions(dirBoth, true, p.Clients, true, func(path *proxy.Path) {
		path.Set(proxy.Conditions{Latency: p.Latency, Jitter: p.Jitter, Bandwidth: p.Bandwidth})
	})
	return nil
}

// resetLinks resets randomly chosen links of the target until the fault ends. The intervals are exponentially
// distributed, so that each link is reset once per Params.Reset on average.
func (n *activeFault) resetLinks() error {
	mesh := n.i.Cluster.mesh
	var links [][2]int
	for from := range mesh.Nodes() + 1 {
		for to := 1; to <= mesh.Nodes(); to++ {
			ours := n.hit(from) || n.hit(to)
			if from != to && ours && (from != proxy.Clients || n.Params.Clients) {
				links = append(links, [2]int{from, to})
			}
		}
	}
	lost, conns := 0, 0
	for next := n.Struck; n.Params.Reset > 0; lost++ {
		next = next.Add(time.Duration(n.rng.ExpFloat64() * float64(n.Params.Reset) / float64(len(links))))
		if next.After(n.due()) || !sleepUntil(n.ctx, next, n.loadDone) {
			break
		}
		l := links[n.rng.IntN(len(links))]
		conns += mesh.Reset(l[0], l[1])
	}
	if n.Params.Reset > 0 {
		n.note("links were dropped %d times, %d connections reset", lost, conns)
	}
	sleepUntil(n.ctx, n.due(), n.loadDone)
	return nil
}

// conditions returns the disk conditions that implement the fault.
func (n *activeFault) conditions() disk.Conditions {
	switch n.Kind {
	case SlowFsync:
		return disk.Conditions{SyncLatency: n.Params.Latency}
	case StallFsync:
		return disk.Conditions{Stall: true}
	case FailFsync:
		return disk.Conditions{FailSync: true}
	case DiskFull:
		return disk.Conditions{Full: n.Params.Full}
	}
	panic("BUG: cluster: " + string(n.Kind) + " is not a disk fault")
}

func (n *activeFault) breakDisk() error {
	n.counts = make([]disk.Counts, len(n.i.Cluster.members)+1)
	return n.each(func(m *Member) (err error) {
		n.counts[m.node], err = m.BreakDisk(n.ctx, n.conditions())
		return err
	})
}

// exitLimit is how long a node may take to exit after an fsync has failed.
const exitLimit = 10 * time.Second

// repairDisk clears the disk conditions and restarts the nodes that exited because of them. It returns an error if a
// node kept running after a failed fsync, which is a bug in the engine.
func (n *activeFault) repairDisk() error {
	counts, words := make([]disk.Counts, len(n.counts)), make([]string, len(n.counts))
	err := n.each(func(m *Member) (err error) {
		counts[m.node], words[m.node], err = m.MendDisk(n.ctx, exitLimit)
		return err
	})
	if err != nil {
		return err
	}
	for _, node := range n.Nodes {
		n.noteCounts(node, counts[node].Minus(n.counts[node]))
		if words[node] != "" {
			n.note("node %d ended: %s", node, words[node])
		} else if counts[node].Failed > 0 {
			return fmt.Errorf("node %d kept running after a failed fsync", node)
		}
	}
	return n.start()
}

func (n *activeFault) noteCounts(node wire.NodeID, c disk.Counts) {
	for _, w := range []struct {
		n     uint64
		words string
	}{{c.Slowed, "slowed fsyncs"}, {c.Stalled, "fsyncs that hung"}, {c.Refused, "writes rejected for lack of space"}} {
		if w.n > 0 {
			n.note("node %d: %d %s", node, w.n, w.words)
		}
	}
}
