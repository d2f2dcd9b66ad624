package fault

import (
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench/proxy"
	"github.com/paxbench/paxbench/wire"
)

// This file implements the faults that act on links.

// mesh returns the cluster's proxies, or nil if it has none.
func (n *activeFault) mesh() *proxy.Mesh {
	if p, ok := n.i.Cluster.(Proxied); ok {
		return p.Mesh()
	}
	return nil
}

// hit reports whether the link endpoint end is one of the target nodes.
func (n *activeFault) hit(end int) bool { return slices.Contains(n.Nodes, wire.NodeID(end)) }

// directions calls fn for each path that leaves a target node (dirOut), enters one (dirIn), or both. The flags select
// the other end of the path: nodes for other nodes, and clients for the clients. Paths between two target nodes are
// included only if between is also true.
func (n *activeFault) directions(dir string, nodes, clients, between bool, fn func(p *proxy.Path)) {
	mesh := n.mesh()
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
	if n.mesh() == nil {
		var ids []int
		for _, id := range n.Nodes {
			ids = append(ids, int(id))
		}
		err := n.i.Site.Cut(n.ctx, ids, nodes, clients)
		n.effective = time.Now()
		return err
	}
	n.directions(dir, nodes, clients, false, func(p *proxy.Path) { p.Set(proxy.Conditions{Cut: n.Params.How}) })
	return nil
}

func (n *activeFault) partition() error { return n.cut(dirBoth, true, n.Params.Clients) }
func (n *activeFault) asym() error      { return n.cut(n.Params.Dir, true, n.Params.Clients) }
func (n *activeFault) isolate() error   { return n.cut(n.Params.Dir, false, true) }

func (n *activeFault) healNetwork() error {
	if n.mesh() == nil {
		return n.i.Site.Heal(n.ctx)
	}
	n.mesh().Heal()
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
	mesh := n.mesh()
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
