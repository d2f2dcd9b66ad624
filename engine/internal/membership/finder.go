package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/netutil"
	"github.com/paxbench/paxbench/wire"
)

// helloTimeout limits each step of connecting to a node.
const helloTimeout = 2 * time.Second

// finder finds the groups' leaders. It is safe for concurrent use.
type finder struct {
	c    Config
	skip string // an address that find leaves out

	// Only chooseCluster changes these two, and it must run alone.
	seeds adminapi.Seeds
	uuid  string // the cluster whose nodes are believed, or "" if none has shown a UUID

	mu    sync.Mutex
	via   []string // the addresses of Config.Via at the last lookup
	addrs []string // via and every voter's address so far; one that fails moves to the end
	conns map[string]*conn
}

// conn is a connection to a node, and what that node has said about itself.
type conn struct {
	*client.Node
	welcome adminapi.CensusAnswer
}

func newFinder(c Config) *finder {
	return &finder{c: c, seeds: adminapi.Seeds{}, conns: map[string]*conn{}}
}

// resolve adds the addresses that Config.Via stands for now.
func (f *finder) resolve(ctx context.Context) {
	via := netutil.Expand(ctx, f.c.Via)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.addrs = slices.DeleteFunc(f.addrs, func(a string) bool { return slices.Contains(f.via, a) && !slices.Contains(via, a) })
	f.via = via
	for _, addr := range via {
		if !slices.Contains(f.addrs, addr) {
			f.addrs = append(f.addrs, addr)
		}
	}
}

// chooseCluster asks at all addresses of Config.Via, because a stale one may lead to another cluster with the same ID. For
// quick, see adminapi.Seeds.Ask.
func (f *finder) chooseCluster(ctx context.Context, quick bool) (err error) {
	f.resolve(ctx)
	maps.DeleteFunc(f.seeds, func(addr string, _ adminapi.CensusAnswer) bool { return !slices.Contains(f.via, addr) })
	others := slices.DeleteFunc(slices.Clone(f.via), func(addr string) bool { return addr == f.skip })
	f.seeds.Ask(ctx, others, quick, func(ctx context.Context, addr string) adminapi.CensusAnswer {
		c, err := f.connect(ctx, addr)
		if err != nil {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.askLast(addr)
			denied, ok := errors.AsType[*transport.DeniedError](err)
			return adminapi.CensusAnswer{OtherID: ok && denied.Reason == transport.RejectCluster}
		}
		return c.welcome
	})
	f.uuid, err = f.seeds.Choose(ctx, f.c.Self, others, f.c.PeerAddrs)
	return err
}

// askLast moves an address that has failed to the end. mu must be held.
func (f *finder) askLast(addr string) {
	f.addrs = append(slices.DeleteFunc(f.addrs, func(a string) bool { return a == addr }), addr)
}

// find implements adminapi.FindMember for group g.
func (f *finder) find(ctx context.Context, g wire.GroupID) (*adminapi.MemberList, error) {
	var found *adminapi.MemberList
	var errs []error
	asked := map[string]bool{f.skip: true}
	for addr := f.next(asked, nil); addr != "" && ctx.Err() == nil; addr = f.next(asked, found) {
		asked[addr] = true
		switch l, err := f.list(ctx, g, addr); {
		case err != nil:
			errs = append(errs, err)
		case len(l.Newest().Members) == 0:
			errs = append(errs, fmt.Errorf("node %d at %s is not a member either", l.Node, addr))
		case l.Leader == l.Node:
			return l, nil
		case found == nil || l.Newest().Slot >= found.Newest().Slot:
			found = l
		}
	}
	if found == nil {
		return nil, fmt.Errorf("no member answers; check JoinVia (--join-via): %w", cmp.Or(ctx.Err(), errors.Join(errs...)))
	}
	return found, nil
}

// tell runs op on the first member that accepts it.
func (f *finder) tell(ctx context.Context, op string) {
	asked := map[string]bool{}
	for addr := f.next(asked, nil); addr != "" && ctx.Err() == nil; addr = f.next(asked, nil) {
		asked[addr] = true
		l, err := f.list(ctx, 1, addr)
		if err != nil || l.Newest().Members[l.Node] == "" {
			continue
		}
		ctx, cancel := await.WithIdleTimeout(ctx, helloTimeout)
		_, err = l.Ask(ctx, op)
		cancel()
		if err == nil && l.Leader != 0 {
			return
		}
	}
}

// next returns an address that has not been asked, or "" if there is none. It prefers the leader that l names.
func (f *finder) next(asked map[string]bool, l *adminapi.MemberList) string {
	if l != nil {
		if addr := cmp.Or(f.c.PeerAddrs[l.Leader], l.Newest().Members[l.Leader]); addr != "" && !asked[addr] {
			return addr
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, addr := range f.addrs {
		if !asked[addr] {
			return addr
		}
	}
	return ""
}

// list asks the node at addr for its listing of group g, and learns from the outcome.
func (f *finder) list(ctx context.Context, g wire.GroupID, addr string) (l *adminapi.MemberList, err error) {
	c, err := f.connect(ctx, addr)
	if err == nil {
		err = f.checkCluster(addr, c.welcome.UUID)
	}
	if err == nil {
		l, err = adminapi.ListMembers(ctx, c.welcome.Node, func(ctx context.Context, op string) ([]byte, error) {
			return c.AdminOf(ctx, g, op)
		})
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil {
		for _, m := range votersOf(l.Newest()) {
			if at := cmp.Or(f.c.PeerAddrs[m.Node], m.Addr); at != "" && !slices.Contains(f.addrs, at) {
				f.addrs = append(f.addrs, at)
			}
		}
	} else if ctx.Err() == nil {
		f.askLast(addr)
		if c != nil && f.conns[addr] == c {
			delete(f.conns, addr)
			c.Close()
		}
	}
	return l, err
}

// checkCluster returns an error unless the node at addr, which has the given UUID, may belong to the chosen cluster.
func (f *finder) checkCluster(addr, uuid string) error {
	if uuid == "" || f.uuid == "" || uuid == f.uuid {
		return nil
	}
	return fmt.Errorf("%s belongs to another cluster, with UUID %s", addr, uuid)
}

// connect returns the connection to addr, which all groups share.
func (f *finder) connect(ctx context.Context, addr string) (*conn, error) {
	f.mu.Lock()
	c := f.conns[addr]
	f.mu.Unlock()
	if c != nil {
		return c, nil
	}
	ctx, cancel := await.WithIdleTimeout(ctx, helloTimeout)
	defer cancel()
	node, err := client.NodeConfig{Addr: addr, Cluster: f.c.Cluster, TLS: f.c.TLS, AsNode: true}.Dial(ctx)
	if err != nil {
		return nil, err
	}
	welcome, err := node.Welcome(ctx)
	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil || f.conns[addr] != nil {
		node.Close()
	} else {
		f.conns[addr] = &conn{node, adminapi.CensusAnswer{Node: welcome.Node, UUID: welcome.Founding, Members: welcome.Members,
			ReadReplicas: welcome.ReadReplicas}}
	}
	return f.conns[addr], err
}

// disconnect closes all connections. A later search opens new ones.
func (f *finder) disconnect() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.conns {
		c.Close()
	}
	clear(f.conns)
}

func votersOf(c adminapi.Configuration) (voters []wire.Member) {
	for _, id := range slices.Sorted(maps.Keys(c.Members)) {
		voters = append(voters, wire.Member{Node: id, Addr: c.Members[id]})
	}
	return voters
}
