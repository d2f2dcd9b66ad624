package proxy

import (
	"errors"
	"fmt"
)

// Clients is the endpoint number that stands for all clients together.
const Clients = 0

// Mesh is the network of a cluster. Its endpoints are the clients and nodes 1 to N, and it has a Path for each ordered
// pair of endpoints.
type Mesh struct {
	nodes   int
	paths   [][]*Path  // indexed by sender, then receiver
	proxies [][]*Proxy // indexed by dialer, then listener
}

// NewMesh creates the network between the clients and the nodes. Node i+1 listens at addrs[i], though it need not be
// listening yet.
func NewMesh(addrs []string, seed uint64) (*Mesh, error) {
	n := len(addrs)
	m := &Mesh{nodes: n, paths: make([][]*Path, n+1), proxies: make([][]*Proxy, n+1)}
	for from := range n + 1 {
		m.paths[from], m.proxies[from] = make([]*Path, n+1), make([]*Proxy, n+1)
		for to := range n + 1 {
			m.paths[from][to] = NewPath()
		}
	}
	for from := range n + 1 {
		for to := 1; to <= n; to++ {
			if from == to {
				continue
			}
			p, err := Listen(addrs[to-1], m.paths[from][to], m.paths[to][from], seed<<16^uint64(from)<<8^uint64(to))
			if err != nil {
				return nil, errors.Join(err, m.Close())
			}
			m.proxies[from][to] = p
		}
	}
	return m, nil
}

// Nodes returns the number of nodes.
func (m *Mesh) Nodes() int { return m.nodes }

// Addr returns the address that endpoint from must dial to reach node to.
func (m *Mesh) Addr(from, to int) string { return m.link(from, to).Addr() }

// Path returns the path that carries bytes from one endpoint to another, regardless of which of them opened the
// connection.
func (m *Mesh) Path(from, to int) *Path { return m.paths[from][to] }

// link returns the proxy for the connections that endpoint from opens to node to.
func (m *Mesh) link(from, to int) *Proxy {
	p := m.proxies[from][to]
	if p == nil {
		panic(fmt.Sprintf("BUG: proxy: no link from %d to %d of %d nodes", from, to, m.nodes))
	}
	return p
}

// Reset resets the connections that endpoint from opened to node to, and returns their number.
func (m *Mesh) Reset(from, to int) int { return m.link(from, to).Reset() }

// Heal clears the conditions of all paths.
func (m *Mesh) Heal() {
	for _, row := range m.paths {
		for _, p := range row {
			if p.Conditions() != (Conditions{}) {
				p.Set(Conditions{})
			}
		}
	}
}

// Close closes all proxies.
func (m *Mesh) Close() error {
	var errs []error
	for _, row := range m.proxies {
		for _, p := range row {
			if p != nil {
				errs = append(errs, p.Close())
			}
		}
	}
	return errors.Join(errs...)
}
