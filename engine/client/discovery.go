package client

import (
	"cmp"
	"crypto/tls"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/wire"
)

// searchersMax is the number of clients of one group that may search for the leader at the same time in one process.
const searchersMax = 8

// directMax is the number of clients that may be connecting to the node that a searcher has found, or waiting for its
// answer. It is well below the length of a listener's backlog, where an overflow delays a connection by a second.
const directMax = 512

// directTimeout is how long a client waits for an answer from the node that a searcher has found.
// It is generous because that node has just answered, and may now be accepting thousands of connections.
const directTimeout = 3 * time.Second

// pollValid is how long the result of one client's poll holds for other new clients.
const pollValid = 10 * time.Second

// discovery coordinates the leader searches of the clients in this process that have the same destination. Only a few of
// them, the searchers, ask all nodes. The others wait until a searcher has found the leader, and then ask only that node.
//
// When a leader fails, all its clients search at once. Thousands of full searches would need a connection from each
// client to each node, and would keep the nodes too busy to elect a leader.
type discovery struct {
	*clientSet
	turns  chan struct{} // holds one token for each searcher
	direct chan struct{} // holds one token for each client that is asking the node that a searcher has found

	mu       sync.Mutex
	next     *finding
	lastErr  error // why the searchers have no leader, for the errors of the waiting clients
	shortage error
	polled   string // the cluster UUID that a new client last chose by a poll
	polledAt int64
}

// finding is the result of a searcher's search. Its fields may be read once done is closed.
type finding struct {
	done    chan struct{}
	addr    string
	welcome *Welcome
	vetted  bool // a recent poll has chosen this node's cluster, so a new client needs no poll of its own
}

// destination identifies a group, and the way in which clients reach it.
type destination struct {
	cluster wire.ClusterID
	group   wire.GroupID
	addrs   string // sorted
	tls     *tls.Config
	dialer  transport.Dialer
}

// clientSet is the state that the clients with one destination share.
type clientSet struct {
	destination destination
	heardAt     aligned.Int64 // when a client last heard directly from a leader

	// These fields are guarded by clientSets.mu. Clients that list the addresses in another order have their own discovery,
	// because in the modes without a leader the order decides which node a client uses.
	users     int
	discovery map[string]*discovery
}

var clientSets struct {
	mu sync.Mutex
	by map[destination]*clientSet
}

// joinDiscovery returns the discovery for a client with configuration c. The caller must call leave.
func joinDiscovery(c *Config) *discovery {
	d := destination{c.Cluster, c.Group, strings.Join(slices.Sorted(slices.Values(c.Addrs)), " "), c.TLS, c.dialer}
	clientSets.mu.Lock()
	defer clientSets.mu.Unlock()
	k, order := clientSets.by[d], strings.Join(c.Addrs, " ")
	if k == nil {
		if clientSets.by == nil {
			clientSets.by = make(map[destination]*clientSet)
		}
		k = &clientSet{destination: d, discovery: make(map[string]*discovery)}
		clientSets.by[d] = k
	}
	if k.discovery[order] == nil {
		k.discovery[order] = newDiscovery(k)
	}
	k.users++
	return k.discovery[order]
}

func newDiscovery(k *clientSet) *discovery {
	return &discovery{clientSet: k, turns: make(chan struct{}, searchersMax), direct: make(chan struct{}, directMax),
		next: &finding{done: make(chan struct{})}}
}

func (k *clientSet) leave() {
	clientSets.mu.Lock()
	defer clientSets.mu.Unlock()
	if k.users--; k.users == 0 {
		delete(clientSets.by, k.destination)
	}
}

// heard notes a frame from a leader.
func (k *clientSet) heard(now int64) {
	if now-k.heardAt.Load() > int64(time.Millisecond) { // spare the shared cache line
		k.heardAt.Store(now)
	}
}

// await returns the result of the next successful search.
func (s *discovery) await() *finding {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.next
}

// publish passes the result of a search to the waiting clients. polled is set if the searcher had no cluster UUID yet.
func (s *discovery) publish(addr string, w *Welcome, polled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if polled {
		s.polled, s.polledAt = w.Founding, Now()
	}
	vetted := s.polledAt != 0 && s.polled == w.Founding && Now()-s.polledAt < int64(pollValid)
	f := s.next
	s.next, s.lastErr, s.shortage = &finding{done: make(chan struct{})}, nil, nil
	f.addr, f.welcome, f.vetted = addr, w, vetted
	close(f.done)
}

// report records why a searcher has not found a leader yet.
func (s *discovery) report(lastErr, shortage error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if lastErr != nil {
		s.lastErr = lastErr
	}
	s.shortage = shortage
}

// obstacles returns the last connection error and the resource shortage that keep the client from being served. A
// client that waits for the searchers has asked no node, so it takes theirs. mu must be held.
func (c *Client) obstacles() (lastErr, shortage error) {
	if !c.queued {
		return c.lastErr, c.short.cause()
	}
	c.discovery.mu.Lock()
	defer c.discovery.mu.Unlock()
	if lastErr = c.discovery.lastErr; lastErr == nil || atCapacity(c.lastErr) {
		lastErr = c.lastErr
	}
	return lastErr, cmp.Or(c.discovery.shortage, c.short.cause()) // a node without files accepts no searcher's connection
}
