package members

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// A leaderFinder finds the leaders of many groups, and shares its connections among them. It is safe for concurrent
// use.
type leaderFinder struct {
	mu     sync.Mutex
	c      Cluster                     // its targets grow by every member's address, because the given ones may die
	nodes  map[wire.NodeID]*admin.Conn // the connections that last worked
	last   wire.NodeID                 // the leader that was found most recently
	opened admin.Conns                 // the connections to close at the end; another group may still wait on one
}

// find implements adminapi.FindMember for group g. It starts with the node that it found last, which probably leads other
// groups too and knows who leads this one, so that a hung member does not delay the search.
func (f *leaderFinder) find(ctx context.Context, g wire.GroupID) (*adminapi.MemberList, error) {
	f.mu.Lock()
	c, nodes, id := f.c, maps.Clone(f.nodes), f.last
	f.mu.Unlock()
	for n := nodes[id]; n != nil; n = nodes[id] {
		delete(nodes, id)
		if l, err := f.list(ctx, g, n); err != nil {
			break
		} else if id = l.Leader; id == l.Node {
			return l, nil
		}
	}
	n, err := c.FindLeader(ctx, g)
	if err != nil {
		return nil, err
	}
	f.mu.Lock()
	if known := f.nodes[n.Node]; known != nil {
		defer n.Close()
		n = known
	} else {
		f.nodes[n.Node], f.opened = n, append(f.opened, n)
	}
	f.mu.Unlock()
	return f.list(ctx, g, n)
}

// list asks node n for its listing of group g, and learns from the outcome.
func (f *leaderFinder) list(ctx context.Context, g wire.GroupID, n *admin.Conn) (*adminapi.MemberList, error) {
	l, err := adminapi.ListMembers(ctx, n.Node, func(ctx context.Context, op string) ([]byte, error) {
		body, err := n.AdminOf(ctx, g, op)
		if errors.Is(err, client.ErrForbidden) || errors.Is(err, client.ErrTooLarge) {
			err = fmt.Errorf("%w: %w", client.ErrInvalid, err)
		}
		return body, err
	})
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil {
		f.last = n.Node
		f.learn(l.Newest().Members)
	} else if f.nodes[n.Node] == n && ctx.Err() == nil {
		delete(f.nodes, n.Node)
	}
	return l, err
}

// learn adds the members' addresses to the targets. The caller holds f.mu.
func (f *leaderFinder) learn(members map[wire.NodeID]string) {
	for _, addr := range members {
		if addr != "" && !slices.Contains(f.c.Addrs, addr) {
			f.c.Addrs = append(slices.Clip(f.c.Addrs), addr)
		}
	}
}
