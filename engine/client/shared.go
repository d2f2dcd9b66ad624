package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/wire"
)

// connection is the subset of *transport.ClientConn that a link uses.
type connection interface {
	Send(f *wire.Buffer) bool
	Close() error
	Done() <-chan struct{}
}

// Connections lets the clients of different groups share connections; see Config.Connections. The zero value is ready
// to use.
type Connections struct {
	mu    sync.Mutex
	conns map[string][]*sharedConn // keyed by address

	searching aligned.Int64 // number of clients that are searching for their leader
}

// searchPausePerClient slows down leader searches when many clients search at once. The pause between two rounds of a
// search is this value times the number of searching clients. Each node thus gets about a thousand requests per second
// in total. Otherwise the clients of thousands of groups would keep the nodes too busy to elect leaders.
const searchPausePerClient = time.Millisecond

// searchPause returns the minimum pause between search rounds, given the number of running searches. c may be nil.
func (c *Connections) searchPause() time.Duration {
	if c == nil {
		return 0
	}
	return time.Duration(c.searching.Load()) * searchPausePerClient
}

// countSearch adds n to the number of running searches. c may be nil.
func (c *Connections) countSearch(n int64) {
	if c != nil {
		c.searching.Add(n)
	}
}

// sharedGroupsMax is the maximum number of groups per connection. A node queues up to 8192 replies per connection, and
// each client has up to 128 blocks in flight.
const sharedGroupsMax = 64

// sharedConn is a connection shared by several clients. Each client uses it through a branch.
type sharedConn struct {
	of    *Connections
	addr  string
	ready chan struct{} // closed when the dial has finished and conn and err are set
	conn  *transport.ClientConn
	err   error

	heardAt aligned.Int64 // when the last frame of any group arrived

	// groups lists every group that has used this connection. A group may not rejoin, because it could receive the
	// replies to its earlier requests. groups and joined are guarded by Connections.mu.
	groups []wire.GroupID
	joined int // number of groups that still use the connection

	mu       sync.Mutex
	branches map[wire.GroupID]*branch
	ended    bool // the connection has ended
	why      error
}

// dial returns a connection to addr. If c.Connections is set, the underlying connection is shared with other clients.
func (c *Config) dial(ctx context.Context, addr string, connect, handshake time.Duration,
	serve func(connection) transport.SlowFrameHandler) (connection, error) {
	cc := transport.ClientConfig{Cluster: c.Cluster, DialTimeout: connect, HandshakeTimeout: handshake, TLS: c.TLS,
		Dialer: c.dialer}
	if c.Connections == nil {
		return transport.DialClient(ctx, addr, cc,
			func(conn *transport.ClientConn) transport.ClientHandler { return serve(conn) })
	}
	s, first := c.Connections.join(addr, c.Group)
	if first { // other clients may wait for this dial, so ctx must not cancel it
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

// join returns a connection to addr that group g has not used before, and reports whether the caller must dial it.
func (c *Connections) join(addr string, g wire.GroupID) (s *sharedConn, first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s = range c.conns[addr] {
		if len(s.groups) < sharedGroupsMax && !slices.Contains(s.groups, g) {
			s.groups = append(s.groups, g)
			s.joined++
			return s, false
		}
	}
	s = &sharedConn{of: c, addr: addr, ready: make(chan struct{}), groups: []wire.GroupID{g}, joined: 1,
		branches: map[wire.GroupID]*branch{}}
	if c.conns == nil {
		c.conns = map[string][]*sharedConn{}
	}
	c.conns[addr] = append(c.conns[addr], s)
	return s, true
}

// forget prevents further groups from joining the connection. Connections.mu must be held.
func (s *sharedConn) forget() {
	all := s.of.conns[s.addr]
	if i := slices.Index(all, s); i >= 0 {
		s.of.conns[s.addr] = slices.Delete(all, i, i+1)
	}
}

// leave removes one group from the connection, and closes the connection if that was the last group. It must be called
// after the dial has finished.
func (s *sharedConn) leave() (last bool) {
	s.of.mu.Lock()
	defer s.of.mu.Unlock()
	if s.joined--; s.joined > 0 || s.err != nil {
		return false
	}
	s.forget()
	_ = s.conn.Close() // Close never fails
	return true
}

func (s *sharedConn) dial(ctx context.Context, cc transport.ClientConfig) {
	s.conn, s.err = transport.DialClient(ctx, s.addr, cc,
		func(*transport.ClientConn) transport.ClientHandler { return s })
	if s.err != nil {
		s.of.mu.Lock()
		s.forget()
		s.of.mu.Unlock()
	}
	close(s.ready)
}

// branch returns a view of the shared connection for the client of group g. If the connection has already ended, the
// handler's Closed method is called asynchronously.
func (s *sharedConn) branch(g wire.GroupID, serve func(connection) transport.SlowFrameHandler) *branch {
	b := &branch{on: s, group: g, done: make(chan struct{})}
	b.handler = serve(b)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		go b.end(s.why, false)
	} else {
		s.branches[g] = b
	}
	return b
}

// Frame implements transport.ClientHandler. It passes the frame to the client of the frame's group, or drops it if that
// client has left.
func (s *sharedConn) Frame(f *wire.Buffer) {
	h, err := wire.ParseHeader(f.Bytes())
	if err != nil {
		panic("BUG: client: the transport passed on a bad frame: " + err.Error())
	}
	s.heardAt.Store(Now())
	s.mu.Lock()
	b := s.branches[h.Group]
	s.mu.Unlock()
	if b == nil || !b.frame(f) {
		f.Release()
	}
}

// Arriving implements transport.SlowFrameHandler.
func (s *sharedConn) Arriving(h wire.Header) {
	s.heardAt.Store(Now())
	s.mu.Lock()
	b := s.branches[h.Group]
	s.mu.Unlock()
	if b != nil {
		b.handler.Arriving(h)
	}
}

// Closed implements transport.ClientHandler.
func (s *sharedConn) Closed(err error) {
	s.of.mu.Lock()
	s.forget()
	s.of.mu.Unlock()
	s.mu.Lock()
	s.ended, s.why = true, err
	all := s.branches
	s.branches = nil
	s.mu.Unlock()
	for _, b := range all {
		b.end(err, false)
	}
}

// branch is one client's view of a shared connection.
type branch struct {
	on    *sharedConn
	group wire.GroupID
	done  chan struct{}

	mu      sync.Mutex // held while the handler runs
	handler transport.SlowFrameHandler
	ended   bool
}

// Send implements connection.
func (b *branch) Send(f *wire.Buffer) bool { return b.on.conn.Send(f) }

// Done implements connection.
func (b *branch) Done() <-chan struct{} { return b.done }

// Close implements connection. Like ClientConn.Close it does not wait, because the caller may hold a lock that the
// handler needs.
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

// frame passes f to the handler. It returns false, without doing so, if the branch has ended.
func (b *branch) frame(f *wire.Buffer) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ended {
		return false
	}
	b.handler.Frame(f)
	return true
}

// end notifies the handler that this client's use of the shared connection has ended. It is called once, by the code
// that removes b from sharedConn.branches. The last argument is true if the client itself asked to close. In that case,
// if no other client remains, end waits until the connection has flushed and closed.
func (b *branch) end(err error, closed bool) {
	b.mu.Lock()
	b.ended = true
	b.mu.Unlock()
	b.handler.Closed(err)
	if b.on.leave() && closed {
		<-b.on.conn.Done()
	}
	close(b.done)
}
