package kvclient

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/wire"
)

// group is the access to one of the logs that the keys are sharded over.
type group interface {
	do(ctx context.Context, cmd []byte) ([]byte, error)
	read(ctx context.Context, req []byte) ([]byte, error)
	// follow calls fn for the log's commands from the given slot on, until fn returns false. It may return at any time,
	// and the caller then calls it again. If the slot has been trimmed, oldest is the first slot that remains.
	follow(ctx context.Context, from wire.Slot, fn func(s wire.Slot, cmd []byte) bool) (oldest wire.Slot, err error)
	close() error
}

// Local returns a client that uses a node in this process. The node need not be the leader.
func Local(node *engine.Node) *Client {
	c := &Client{}
	for id := wire.GroupID(1); node.Group(id) != nil; id++ {
		c.groups = append(c.groups, local{node.Group(id)})
	}
	return c
}

type local struct{ g *engine.Group }

func (l local) do(ctx context.Context, cmd []byte) ([]byte, error)   { return l.g.Do(ctx, cmd) }
func (l local) read(ctx context.Context, req []byte) ([]byte, error) { return l.g.Read(ctx, req) }
func (l local) close() error                                         { return nil }

func (l local) follow(ctx context.Context, from wire.Slot, fn func(wire.Slot, []byte) bool) (wire.Slot, error) {
	for d, err := range l.g.Subscribe(ctx, from) {
		if trimmed := (*engine.TrimmedError)(nil); errors.As(err, &trimmed) {
			return trimmed.Oldest, nil
		} else if err != nil {
			return 0, err
		}
		for m := range d.Messages() {
			if !fn(d.Slot, m.Command) {
				return 0, nil
			}
		}
	}
	return 0, nil
}

// quorumTime is how long a local watch waits for a quorum.
const quorumTime = 10 * time.Second

// monitor returns an error when ctx ends, or when the node has not reached a quorum within limit. A node that is cut off
// would otherwise look like an idle log.
func (l local) monitor(ctx context.Context, interval, limit time.Duration) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(interval):
		}
		probe, cancel := context.WithTimeout(ctx, limit)
		_, err := lastSlot(probe, l)
		cancel()
		if err != nil {
			return fmt.Errorf("kv: the watch has ended because this node does not reach a quorum: %v", err)
		}
	}
}

// Dial connects to a cluster. It ignores c.Group, because each key determines its group.
func Dial(ctx context.Context, c client.Config) (*Client, error) {
	if c.Group = 1; c.Connections == nil {
		c.Connections = &client.Connections{}
	}
	first := &remote{config: c}
	if _, err := first.dial(ctx); err != nil {
		return nil, err
	}
	groups, err := countGroups(ctx, c)
	if err != nil {
		return nil, errors.Join(err, first.close())
	}
	all := &Client{groups: []group{first}}
	for c.Group = 2; int(c.Group) <= groups; c.Group++ {
		all.groups = append(all.groups, &remote{config: c})
	}
	return all, nil
}

// countGroups asks all nodes for the number of groups, and returns the first answer.
func countGroups(ctx context.Context, c client.Config) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	type answer struct {
		client.Welcome
		err error
	}
	answers := make(chan answer, len(c.Addrs))
	for _, addr := range c.Addrs {
		go func() {
			var a answer
			n, err := client.NodeConfig{Addr: addr, Cluster: c.Cluster, TLS: c.TLS}.Dial(ctx)
			if a.err = err; err == nil {
				a.Welcome, a.err = n.Welcome(ctx)
				n.Close()
			}
			answers <- a
		}()
	}
	var a answer
	for range c.Addrs {
		if a = <-answers; a.err == nil {
			return int(a.Groups), nil
		}
	}
	return 0, fmt.Errorf("kv: cannot learn the number of groups: %w", a.err)
}

// remote is a group of a cluster in other processes. It opens its session on first use.
type remote struct {
	config client.Config

	mu     sync.Mutex
	client *client.Client
	closed bool
	turn   int // selects the address to follow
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

// A node that is cut off from its cluster looks like an idle log, so each call to follow uses the next node, for at
// most followTime.
const followTime = 3 * time.Second

func (r *remote) follow(ctx context.Context, from wire.Slot, fn func(wire.Slot, []byte) bool) (wire.Slot, error) {
	turn, cancel := context.WithTimeout(ctx, followTime)
	defer cancel()
	var err error
	r.mu.Lock()
	first := r.turn
	r.turn++
	r.mu.Unlock()
	for i := range r.config.Addrs {
		err = r.followAt(turn, r.config.Addrs[(first+i)%len(r.config.Addrs)], from, fn)
		if trimmed := (*client.TrimmedError)(nil); errors.As(err, &trimmed) {
			return trimmed.Oldest, nil
		}
		if err == nil || turn.Err() != nil {
			return 0, ctx.Err()
		}
	}
	return 0, fmt.Errorf("kv: no node at %v delivers the log: %w", r.config.Addrs, err)
}

// followAt returns an error only if the node delivered nothing.
func (r *remote) followAt(ctx context.Context, addr string, from wire.Slot, fn func(wire.Slot, []byte) bool) error {
	n, err := client.NodeConfig{Addr: addr, Cluster: r.config.Cluster, Group: r.config.Group, TLS: r.config.TLS}.Dial(ctx)
	if err != nil {
		return err
	}
	defer n.Close()
	progress := false
	for d, err := range n.Subscribe(ctx, from) {
		if err != nil && !progress {
			return err
		} else if err != nil {
			break
		}
		progress = d.Slot > from
		for _, m := range d.Messages {
			if !fn(d.Slot, m.Command) {
				return nil
			}
		}
	}
	return nil
}
