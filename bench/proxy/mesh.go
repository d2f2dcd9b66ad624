package proxy

import (
	"errors"
	"fmt"
	"net"
)

// Clients is the endpoint number that stands for all clients together.
const Clients = 0

// Mesh is the network of a cluster. Its endpoints are the clients and nodes 1 to N, and it has a Path for each ordered
// pair of endpoints.
type Mesh struct {
	nodes   int
	seed    uint64
	network Network
	paths   [][]*Path  // indexed by sender, then receiver
	addrs   [][]string // indexed by dialer, then listener
	proxies []*Proxy
}

// NewMesh creates the network between the clients and the nodes. Node i+1 listens at addrs[i], though it need not be
// listening yet.
func NewMesh(addrs []string, seed uint64) (*Mesh, error) { return Network{}.NewMesh(addrs, seed) }

// NewMesh is like the function NewMesh, but shapes the paths between nodes. The clients' paths have no limits.
func (n Network) NewMesh(addrs []string, seed uint64) (_ *Mesh, err error) {
	trips, err := n.Regions.pairs()
	if err != nil {
		return nil, err
	}
	ends := len(addrs) + 1
	m := &Mesh{nodes: len(addrs), seed: seed, network: n, paths: make([][]*Path, ends), addrs: make([][]string, ends)}
	for from := range ends {
		m.paths[from], m.addrs[from] = make([]*Path, ends), make([]string, ends)
		for to := range ends {
			if m.paths[from][to] = NewPath(); from != Clients && to != Clients && from != to {
				link := n
				if rtt, ok := trips[[2]int{min(from, to), max(from, to)}]; ok {
					link.RTT = rtt
				}
				m.paths[from][to] = link.newPath()
			}
		}
	}
	for from := range ends {
		for to := 1; to < ends; to++ {
			if from == to {
				continue
			}
			m.addrs[from][to], err = m.listen(to, addrs[to-1], m.paths[from][to].network, func(net.Conn) int { return from })
			if err != nil {
				return nil, errors.Join(err, m.Close())
			}
		}
	}
	return m, nil
}

// Share returns one address at which all nodes reach the address upstream of node to. It is for systems whose nodes
// must agree on each other's addresses. dialer returns the endpoint that has opened a connection, or -1 to refuse it.
// Share must not be called concurrently with other methods.
func (m *Mesh) Share(to int, upstream string, dialer func(net.Conn) int) (string, error) {
	return m.listen(to, upstream, m.network, dialer)
}

func (m *Mesh) listen(to int, upstream string, n Network, dialer func(net.Conn) int) (string, error) {
	p, err := open(upstream, n, func(c net.Conn) (forth, back *Path) {
		if from := dialer(c); from >= 0 {
			return m.paths[from][to], m.paths[to][from]
		}
		return nil, nil
	}, m.seed<<16^uint64(len(m.proxies)))
	if err != nil {
		return "", err
	}
	m.proxies = append(m.proxies, p)
	return p.Addr(), nil
}

// Nodes returns the number of nodes.
func (m *Mesh) Nodes() int { return m.nodes }

// Addr returns the address that endpoint from must dial to reach node to.
func (m *Mesh) Addr(from, to int) string {
	if m.addrs[from][to] == "" {
		panic(fmt.Sprintf("BUG: proxy: no link from %d to %d of %d nodes", from, to, m.nodes))
	}
	return m.addrs[from][to]
}

// Path returns the path that carries bytes from one endpoint to another, regardless of which of them opened the
// connection.
func (m *Mesh) Path(from, to int) *Path { return m.paths[from][to] }

// Reset resets the connections that endpoint from opened to node to, and returns their number.
func (m *Mesh) Reset(from, to int) (n int) {
	for _, p := range m.proxies {
		n += p.reset(m.paths[from][to])
	}
	return n
}

// Heal clears the conditions of all paths, which returns them to the mesh's Network.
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
	for _, p := range m.proxies {
		errs = append(errs, p.Close())
	}
	return errors.Join(errs...)
}
