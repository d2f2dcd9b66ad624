package client

import (
	"cmp"
	"crypto/tls"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// scoutsMax is the number of clients of one group that may search for the leader at the same time in one process.
const scoutsMax = 8

// guidedMax is the number of clients that may be connecting to the node that a scout has found, or waiting for its
// answer. It is well below the length of a listener's backlog, where an overflow delays a connection by a second.
const guidedMax = 512

// guidedTimeout is how long a client waits for an answer from the node that a scout has found.
// It is generous because that node has just answered, and may now be accepting thousands of connections.
const guidedTimeout = 3 * time.Second

// pollValid is how long the result of one client's poll holds for other new clients.
const pollValid = 10 * time.Second

// scouts coordinates the leader searches of the clients in this process that have the same destination. Only a few of
// them, the scouts, ask all nodes. The others wait until a scout has found the leader, and then ask only that node.
//
// When a leader fails, all its clients search at once. Thousands of full searches would need a connection from each
// client to each node, and would keep the nodes too busy to elect a leader.
type scouts struct {
	*cohort
	turns  chan struct{} // holds one token for each scout
	guided chan struct{} // holds one token for each client that is asking the node that a scout has found

	mu       sync.Mutex
	next     *finding
	lastErr  error // why the scouts have no leader, for the errors of the waiting clients
	shortage error
	polled   string // the cluster UUID that a new client last chose by a poll
	polledAt int64
}

// finding is the result of a scout's search. Its fields may be read once done is closed.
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
	shared  *Connections
	dialer  transport.Dialer
}

// cohort is the state that the clients with one destination share.
type cohort struct {
	destination destination
	heardAt     atomic.Int64 // when a client last heard directly from a leader

	// These fields are guarded by cohorts.mu. Clients that list the addresses in another order have their own scouts,
	// because in the modes without a leader the order decides which node a client uses.
	users  int
	scouts map[string]*scouts
}

var cohorts struct {
	mu sync.Mutex
	by map[destination]*cohort
}

// joinScouts returns the scouts for a client with configuration c. The caller must call leave.
func joinScouts(c *Config) *scouts {
	d := destination{c.Cluster, c.Group, strings.Join(slices.Sorted(slices.Values(c.Addrs)), " "), c.TLS, c.Connections,
		c.dialer}
	if c.Connections != nil {
		return newScouts(&cohort{destination: d}) // each client has its own group, and Connections paces their searches
	}
	cohorts.mu.Lock()
	defer cohorts.mu.Unlock()
	k, order := cohorts.by[d], strings.Join(c.Addrs, " ")
	if k == nil {
		if cohorts.by == nil {
			cohorts.by = make(map[destination]*cohort)
		}
		k = &cohort{destination: d, scouts: make(map[string]*scouts)}
		cohorts.by[d] = k
	}
	if k.scouts[order] == nil {
		k.scouts[order] = newScouts(k)
	}
	k.users++
	return k.scouts[order]
}

func newScouts(k *cohort) *scouts {
	return &scouts{cohort: k, turns: make(chan struct{}, scoutsMax), guided: make(chan struct{}, guidedMax),
		next: &finding{done: make(chan struct{})}}
}

func (k *cohort) leave() {
	cohorts.mu.Lock()
	defer cohorts.mu.Unlock()
	if k.users--; k.users == 0 {
		delete(cohorts.by, k.destination)
	}
}

// heard notes a frame from a leader.
func (k *cohort) heard(now int64) {
	if now-k.heardAt.Load() > int64(time.Millisecond) { // spare the shared cache line
		k.heardAt.Store(now)
	}
}

// await returns the result of the next successful search.
func (s *scouts) await() *finding {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.next
}

// publish passes the result of a search to the waiting clients. polled is set if the scout had no cluster UUID yet.
func (s *scouts) publish(addr string, w *Welcome, polled bool) {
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

// report records why a scout has not found a leader yet.
func (s *scouts) report(lastErr, shortage error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if lastErr != nil {
		s.lastErr = lastErr
	}
	s.shortage = shortage
}

// obstacles returns the last connection error and the resource shortage that keep the client from being served. A
// client that waits for the scouts has asked no node, so it takes theirs. mu must be held.
func (c *Client) obstacles() (lastErr, shortage error) {
	if !c.queued {
		return c.lastErr, c.short.cause()
	}
	c.scouts.mu.Lock()
	defer c.scouts.mu.Unlock()
	if lastErr = c.scouts.lastErr; lastErr == nil || atCapacity(c.lastErr) {
		lastErr = c.lastErr
	}
	return lastErr, cmp.Or(c.scouts.shortage, c.short.cause()) // a node without files accepts no scout's connection
}
