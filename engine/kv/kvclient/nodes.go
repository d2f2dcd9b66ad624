package kvclient

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/internal/netutil"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// nodes chooses the node that a client's watches read from. It need not be a leader.
type nodes interface {
	pick(ctx context.Context) (node, error)
	failed(node) // makes pick move on
	count() int
	close()
}

type node interface {
	// await succeeds only after the node has applied every slot that was chosen before the call. See upkeep.AwaitNews.
	await(ctx context.Context, g wire.GroupID, req []byte) error
	// query reads the node's own state. It also returns the cluster's UUID, if the node knows it.
	query(ctx context.Context, g wire.GroupID, req []byte) (answer []byte, uuid string, err error)
}

type localNode struct{ *engine.Node }

func (l localNode) pick(context.Context) (node, error) { return l, nil }
func (localNode) failed(node)                          {}
func (localNode) count() int                           { return 1 }
func (localNode) close()                               {}

func (l localNode) await(ctx context.Context, g wire.GroupID, req []byte) error {
	return upkeep.AwaitNews(ctx, l.Group(g).Read, req)
}

func (l localNode) query(ctx context.Context, g wire.GroupID, req []byte) ([]byte, string, error) {
	p, err := l.Group(g).QueryStale(ctx, req)
	return p, l.ClusterUUID(), err
}

// remoteNodes keeps a connection to one node, and tries the others in turn when it fails.
type remoteNodes struct {
	config     client.Config
	discovered func() []string
	dialing    chan struct{}   // holds a token while pick runs, and guards next
	dials      map[string]uint // by address; guarded by dialing
	next       int

	mu      sync.Mutex
	current *remoteNode
	closed  bool
}

func newRemoteNodes(c client.Config, discovered func() []string) *remoteNodes {
	c.Addrs = slices.Clone(c.Addrs)
	rand.Shuffle(len(c.Addrs), reflect.Swapper(c.Addrs))
	return &remoteNodes{config: c, discovered: discovered, dialing: make(chan struct{}, 1), dials: map[string]uint{}}
}

// addrs returns the addresses to try. Configured ones alternate with discovered ones, because a client behind a load
// balancer may not be able to reach the latter.
func (r *remoteNodes) addrs() (all []string) {
	given, others := r.config.Addrs, r.discovered()
	for i := range max(len(given), len(others)) {
		if all = append(all, given[i%len(given)]); i < len(others) {
			all = append(all, others[i])
		}
	}
	return all
}

func (r *remoteNodes) count() int { return len(r.addrs()) }

func (r *remoteNodes) pick(ctx context.Context) (node, error) {
	select {
	case r.dialing <- struct{}{}:
		defer func() { <-r.dialing }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	r.mu.Lock()
	current := r.current
	r.mu.Unlock()
	if current != nil {
		return current, nil
	}
	addrs := r.addrs()
	addr := addrs[r.next%len(addrs)]
	ctx = netutil.WithTurn(ctx, r.dials[addr])
	r.dials[addr]++
	conn, err := client.NodeConfig{Addr: addr, Cluster: r.config.Cluster, TLS: r.config.TLS}.Dial(ctx)
	if r.next++; err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil, errors.Join(client.ErrClosed, conn.Close())
	}
	r.current = &remoteNode{Node: conn}
	return r.current, nil
}

func (r *remoteNodes) failed(n node) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n == r.current {
		r.current.Close()
		r.current = nil
	}
}

func (r *remoteNodes) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed = true; r.current != nil {
		r.current.Close()
	}
}

type remoteNode struct {
	*client.Node
	uuid atomic.Value // a string
}

func (n *remoteNode) await(ctx context.Context, g wire.GroupID, req []byte) error {
	_, err := n.AdminOf(ctx, g, "await "+string(req))
	if errors.Is(err, client.ErrInvalid) {
		return fmt.Errorf("the node has no store to watch, or runs a release before v0.9.0: %w", err)
	} else if errors.Is(err, client.ErrTooLarge) {
		return upkeep.ErrTooManyWatches
	}
	return err
}

func (n *remoteNode) query(ctx context.Context, g wire.GroupID, req []byte) ([]byte, string, error) {
	uuid, _ := n.uuid.Load().(string)
	if uuid == "" {
		w, err := n.Welcome(ctx)
		if err != nil {
			return nil, "", err
		}
		uuid = w.Founding
		n.uuid.Store(uuid)
	}
	p, _, err := n.QueryOf(ctx, g, req, wire.QueryStale)
	return p, uuid, err
}
