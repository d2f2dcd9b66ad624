package client

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// connection is what a link needs of a *transport.ClientConn.
type connection interface {
	Send(f *wire.Buffer) bool
	Close() error
	Done() <-chan struct{}
}

// Connections lets the clients of different groups share connections (Config.Connections). The zero value is ready for use.
type Connections struct {
	mu    sync.Mutex
	wires map[string][]*sharedConn // by address

	seeking atomic.Int64 // clients that look for their leaders
}

// seekShare is what each client that looks for its leader adds to the pause between two rounds of all others. Together they ask a node a thousand
// times a second. Otherwise the clients of thousands of groups would keep the nodes from electing the leaders that they ask for.
const seekShare = time.Millisecond

// seekPause is the pause between two rounds that the present searches call for. c may be nil.
func (c *Connections) seekPause() time.Duration {
	if c == nil {
		return 0
	}
	return time.Duration(c.seeking.Load()) * seekShare
}

// sharedGroupsMax bounds the groups on a connection: a node lets 8192 answers wait for one, and each client has up to 128 blocks under way.
const sharedGroupsMax = 64

// sharedConn is one connection, with a branch for each client that uses it.
type sharedConn struct {
	of    *Connections
	addr  string
	ready chan struct{} // closed when it was dialled; conn and err are valid then
	conn  *transport.ClientConn
	err   error

	// Under Connections.mu. A group that has left does not come back: it might get the answers to what it asked before.
	groups []wire.GroupID
	joined int // of them, those that have not left

	mu       sync.Mutex
	branches map[wire.GroupID]*branch
	over     bool // the connection has ended
	why      error
}

// dial makes a client's connection, of its own or on one that others of its Connections use.
func (c *Config) dial(ctx context.Context, addr string, serve func(connection) transport.ClientHandler) (connection, error) {
	cc := transport.ClientConfig{Cluster: c.Cluster, DialTimeout: c.DialTimeout, TLS: c.TLS, Dialer: c.dialer}
	if c.Connections == nil {
		return transport.DialClient(ctx, addr, cc, func(conn *transport.ClientConn) transport.ClientHandler { return serve(conn) })
	}
	s, first := c.Connections.join(addr, c.Group)
	if first { // others may wait for it by now, whatever becomes of this client
		go s.dial(context.WithoutCancel(ctx), cc)
	}
	select {
	case <-s.ready:
	case <-ctx.Done():
		go func() {
			<-s.ready
			s.leave()
		}()
		return nil, ctx.Err()
	}
	if s.err != nil {
		s.leave()
		return nil, s.err
	}
	return s.branch(c.Group, serve), nil
}

// join gives a connection to addr that the group has not used, and reports whether the caller has to dial it.
func (c *Connections) join(addr string, g wire.GroupID) (s *sharedConn, first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s = range c.wires[addr] {
		if len(s.groups) < sharedGroupsMax && !slices.Contains(s.groups, g) {
			s.groups = append(s.groups, g)
			s.joined++
			return s, false
		}
	}
	s = &sharedConn{of: c, addr: addr, ready: make(chan struct{}), groups: []wire.GroupID{g}, joined: 1, branches: map[wire.GroupID]*branch{}}
	if c.wires == nil {
		c.wires = map[string][]*sharedConn{}
	}
	c.wires[addr] = append(c.wires[addr], s)
	return s, true
}

// forget has nobody join the connection any more. Connections.mu is held.
func (s *sharedConn) forget() {
	all := s.of.wires[s.addr]
	if i := slices.Index(all, s); i >= 0 {
		s.of.wires[s.addr] = slices.Delete(all, i, i+1)
	}
}

// leave takes a group off, when the connection was dialled. The last one ends it.
func (s *sharedConn) leave() (last bool) {
	s.of.mu.Lock()
	defer s.of.mu.Unlock()
	if s.joined--; s.joined > 0 || s.err != nil {
		return false
	}
	s.forget()
	_ = s.conn.Close() // always nil
	return true
}

func (s *sharedConn) dial(ctx context.Context, cc transport.ClientConfig) {
	s.conn, s.err = transport.DialClient(ctx, s.addr, cc, func(*transport.ClientConn) transport.ClientHandler { return s })
	if s.err != nil {
		s.of.mu.Lock()
		s.forget()
		s.of.mu.Unlock()
	}
	close(s.ready)
}

// branch makes the group's branch. If the connection has ended meanwhile, the handler is told as of one of its own.
func (s *sharedConn) branch(g wire.GroupID, serve func(connection) transport.ClientHandler) *branch {
	b := &branch{on: s, group: g, done: make(chan struct{})}
	b.handler = serve(b)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.over {
		go b.end(s.why, false)
	} else {
		s.branches[g] = b
	}
	return b
}

// Frame implements transport.ClientHandler. It passes the frame on to the client that it is for, if that is still there.
func (s *sharedConn) Frame(f *wire.Buffer) {
	h, err := wire.ParseHeader(f.Bytes())
	if err != nil {
		panic("BUG: client: the transport passed on a bad frame: " + err.Error())
	}
	s.mu.Lock()
	b := s.branches[h.Group]
	s.mu.Unlock()
	if b == nil || !b.frame(f) {
		f.Release()
	}
}

// Closed implements transport.ClientHandler.
func (s *sharedConn) Closed(err error) {
	s.of.mu.Lock()
	s.forget()
	s.of.mu.Unlock()
	s.mu.Lock()
	s.over, s.why = true, err
	all := s.branches
	s.branches = nil
	s.mu.Unlock()
	for _, b := range all {
		b.end(err, false)
	}
}

// branch is a connection as one of the clients sees it that share it.
type branch struct {
	on    *sharedConn
	group wire.GroupID
	done  chan struct{}

	mu      sync.Mutex // held while the handler runs
	handler transport.ClientHandler
	over    bool
}

// Send implements connection.
func (b *branch) Send(f *wire.Buffer) bool { return b.on.conn.Send(f) }

// Done implements connection.
func (b *branch) Done() <-chan struct{} { return b.done }

// Close implements connection. Like that of a connection it only begins the end: the caller may hold a lock that the handler needs.
func (b *branch) Close() error {
	s := b.on
	s.mu.Lock()
	mine := s.branches[b.group] == b
	if mine {
		delete(s.branches, b.group)
	}
	s.mu.Unlock()
	if mine {
		go b.end(transport.ErrClosed, true)
	}
	return nil
}

// frame gives the handler a frame; false: it has been told that the connection is closed.
func (b *branch) frame(f *wire.Buffer) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.over {
		return false
	}
	b.handler.Frame(f)
	return true
}

// end tells the handler. Whoever takes the branch out of the connection's calls it. closed: its client has closed it, and if it was the last one,
// what waits is written first.
func (b *branch) end(err error, closed bool) {
	b.mu.Lock()
	b.over = true
	b.mu.Unlock()
	b.handler.Closed(err)
	if b.on.leave() && closed {
		<-b.on.conn.Done()
	}
	close(b.done)
}
