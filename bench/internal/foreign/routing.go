package foreign

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/system"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/await"
)

// A router asks each node for its status once in calmPause while the load makes progress, and once in pollPause while
// no operation has succeeded for stallLimit. It asks nothing between loads.
const (
	calmPause  = time.Second
	stallLimit = 100 * time.Millisecond
)

// router keeps all clients of a generator connected to the leader. See system.Routing.
//
// When the leader changes, it dials a new client for each old one. An old client serves until its replacement is
// connected, and finishes its operations, so following the leader never fails an operation or lengthens an outage.
type router struct {
	g       *generator
	clients []*routed
	stop    context.CancelFunc
	running sync.WaitGroup

	used    aligned.Int64 // when the last operation started, on the history's clock
	waiting aligned.Int64 // when the first operation since the last success started, or 0

	mu sync.Mutex
	// claims lists the nodes that last said they lead, oldest claim first. A replaced leader that hangs or is cut off
	// does not withdraw its claim, so the last one counts.
	claims  []int
	leader  int                // the node that the clients were last sent to, or -1 if they may have left it
	abandon context.CancelFunc // ends the move to that node
}

// route connects the generator's clients to the leader, and keeps them there until the router is closed.
func (g *generator) route(ctx context.Context) (*router, error) {
	r := &router{g: g, leader: -1, abandon: func() {}}
	for i := range g.clients {
		r.clients = append(r.clients, &routed{router: r})
		g.clients[i] = r.clients[i]
	}
	ctx, r.stop = context.WithCancel(ctx)
	nodes := len(g.spec.Cluster.Nodes)
	err := g.persist(ctx, []uint32{0}, func(ctx context.Context, _ uint32, attempt int) error {
		for node := range nodes {
			node = (node + attempt) % nodes // a hung node must not use up every attempt
			if s, err := g.system.Status(ctx, g.spec.Cluster, node); err == nil && s.Leader {
				r.claims, r.leader = []int{node}, node
				return nil
			}
		}
		return errors.New("no node claims to lead")
	})
	if err == nil {
		err = r.move(ctx, r.leader)
	}
	for node := range nodes {
		r.running.Go(func() { r.watch(ctx, node) })
	}
	return r, err
}

func (r *router) close() {
	r.stop()
	r.running.Wait()
}

func (r *router) watch(ctx context.Context, node int) {
	clock := r.g.history.now
	for asked := clock(); await.Sleep(ctx, pollPause) == nil; {
		now, waiting, used := clock(), r.waiting.Load(), r.used.Load()
		stalled := waiting != 0 && now-waiting > int64(stallLimit) && now-used < int64(giveUpLimit)
		if !stalled && (used < asked || now-asked < int64(calmPause)) {
			continue
		}
		asked = now
		asking, cancel := context.WithTimeout(ctx, statusLimit)
		s, err := r.g.system.Status(asking, r.g.spec.Cluster, node)
		cancel()
		r.update(ctx, node, s.Leader, err)
	}
}

// update notes a node's answer, and moves the clients if there is a new leader.
func (r *router) update(ctx context.Context, node int, leads bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil || !leads {
		if node == r.leader {
			r.leader = -1 // its clients may fail over to a follower, even if it leads again
		}
		if err == nil {
			r.claims = slices.DeleteFunc(r.claims, func(n int) bool { return n == node })
		}
		return
	}
	if !slices.Contains(r.claims, node) {
		r.claims = append(r.claims, node)
	}
	if node == r.leader || node != r.claims[len(r.claims)-1] {
		return
	}
	r.abandon()
	ctx, r.abandon = context.WithCancel(ctx)
	r.leader = node
	r.running.Go(func() { _ = r.move(ctx, node) }) // a client that cannot move stays where it is
}

// move replaces every client with one that is connected to node.
func (r *router) move(moving context.Context, node int) error {
	return r.g.persist(moving, indexes(len(r.clients)), func(ctx context.Context, i uint32, _ int) error {
		next, err := r.g.system.Dial(ctx, r.g.spec.Cluster, node)
		if err != nil {
			return err
		}
		c, old := r.clients[i], &connection{Client: next}
		c.mu.Lock()
		if moving.Err() == nil { // otherwise a later move may already have replaced the client
			c.current, old = old, c.current
		}
		c.mu.Unlock()
		if old != nil {
			r.running.Go(func() {
				old.users.Wait()
				_ = old.Close()
			})
		}
		return nil
	})
}

// routed is a system.Client whose connection a router replaces.
type routed struct {
	router  *router
	mu      sync.Mutex
	current *connection // nil until the first move
}

type connection struct {
	system.Client
	users sync.WaitGroup // the operations in flight
}

func (c *routed) begin() *connection {
	now := c.router.g.history.now()
	c.router.used.Store(now)
	c.router.waiting.CompareAndSwap(0, now)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.current.users.Add(1)
	return c.current
}

func (c *routed) end(conn *connection, err error) error {
	if conn.users.Done(); err == nil {
		c.router.waiting.Store(0)
	}
	return err
}

func (c *routed) Put(ctx context.Context, key string, value []byte) error {
	conn := c.begin()
	return c.end(conn, conn.Put(ctx, key, value))
}

func (c *routed) Get(ctx context.Context, key string, stale bool) ([]byte, error) {
	conn := c.begin()
	value, err := conn.Get(ctx, key, stale)
	return value, c.end(conn, err)
}

// Close must be called after the router is closed.
func (c *routed) Close() error {
	if c.current == nil {
		return nil
	}
	return c.current.Close()
}
