package proxy

// Stats holds the counters of a path since its creation.
//
// Deprecated: Count at the endpoints, as the nodes' metrics do.
type Stats struct {
	Delivered uint64 // bytes passed on to the receiver
	Swallowed uint64 // bytes discarded
	Resets    uint64 // connections reset by this path's conditions or by Proxy.Reset
}

// Stats returns the counters of the path.
//
// Deprecated: See [Stats].
func (p *Path) Stats() Stats { return Stats{p.delivered.Load(), p.swallowed.Load(), p.resets.Load()} }

// Stats returns the counters summed over all paths.
//
// Deprecated: See [Stats].
func (m *Mesh) Stats() (sum Stats) {
	for _, row := range m.paths {
		for _, p := range row {
			s := p.Stats()
			sum = Stats{sum.Delivered + s.Delivered, sum.Swallowed + s.Swallowed, sum.Resets + s.Resets}
		}
	}
	return sum
}

// Conns returns the number of open connections.
//
// Deprecated: Count connections at the endpoints.
func (p *Proxy) Conns() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.conns)
}
