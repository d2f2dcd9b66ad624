package kvclient

import (
	"context"
	"sync"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// group is the access to one of the logs that the keys are sharded over.
type group interface {
	do(ctx context.Context, cmd []byte) ([]byte, error)
	read(ctx context.Context, req []byte) ([]byte, error)
	clock() *atomic.Pointer[clockReading] // the cache of clusterTime
	close() error
}

// Local returns a client that uses a node in this process. The node need not be the leader.
func Local(node *engine.Node) *Client {
	return newLocal(node, func(g *engine.Group) group { return localGroup(g) })
}

// LocalStale is like Local, but Get and Scan read the node's own replica without a round trip. They may therefore miss
// writes, as engine.Group.QueryStale does.
func LocalStale(node *engine.Node) *Client {
	return newLocal(node, func(g *engine.Group) group { return stale{localGroup(g)} })
}

func newLocal(node *engine.Node, access func(*engine.Group) group) *Client {
	c := newClient(localNode{node})
	for id := wire.GroupID(1); node.Group(id) != nil; id++ {
		c.groups = append(c.groups, access(node.Group(id)))
	}
	return c
}

type stale struct{ local }

func (s stale) read(ctx context.Context, req []byte) ([]byte, error) { return s.g.QueryStale(ctx, req) }

type local struct {
	g       *engine.Group
	reading *atomic.Pointer[clockReading]
}

func localGroup(g *engine.Group) local { return local{g, new(atomic.Pointer[clockReading])} }

func (l local) do(ctx context.Context, cmd []byte) ([]byte, error)   { return l.g.Do(ctx, cmd) }
func (l local) read(ctx context.Context, req []byte) ([]byte, error) { return l.g.Read(ctx, req) }
func (l local) clock() *atomic.Pointer[clockReading]                 { return l.reading }
func (l local) close() error                                         { return nil }

// Dial connects to a cluster. It ignores c.Group, because each key determines its group. It refuses a cluster that runs
// another state machine.
func Dial(ctx context.Context, c client.Config) (*Client, error) {
	if c.Group = 1; c.Connections == nil {
		c.Connections = &client.Connections{}
	}
	first := &remote{config: c}
	session, err := first.dial(ctx)
	if err != nil {
		return nil, err
	}
	if err := checkStore(ctx, session); err != nil {
		_ = first.close() // the first error is the one to report
		return nil, err
	}
	all := newClient(newRemoteNodes(c, session.Discovered))
	all.groups = []group{first}
	for c.Group = 2; int(c.Group) <= session.Groups(); c.Group++ {
		all.groups = append(all.groups, &remote{config: c})
	}
	return all, nil
}

// remote is a group of a cluster in other processes. It opens its session on first use.
type remote struct {
	config  client.Config
	reading atomic.Pointer[clockReading]

	mu     sync.Mutex
	client *client.Client
	closed bool
}

func (r *remote) dial(ctx context.Context) (_ *client.Client, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil, client.ErrClosed
	}
	if r.client == nil {
		r.client, err = client.Dial(ctx, r.config)
	}
	return r.client, err
}

func (r *remote) clock() *atomic.Pointer[clockReading] { return &r.reading }

func (r *remote) close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed = true; r.client == nil {
		return nil
	}
	return r.client.Close()
}

func (r *remote) do(ctx context.Context, cmd []byte) ([]byte, error) {
	c, err := r.dial(ctx)
	if err != nil {
		return nil, err
	}
	return c.Do(ctx, cmd)
}

func (r *remote) read(ctx context.Context, req []byte) ([]byte, error) {
	c, err := r.dial(ctx)
	if err != nil {
		return nil, err
	}
	return c.Query(ctx, req, wire.QueryLinearizable)
}
