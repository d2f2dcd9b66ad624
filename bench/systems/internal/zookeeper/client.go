package zookeeper

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/paxbench/paxbench/bench/system"
)

const (
	// sessionTimeout is the shortest that a server with the default tickTime grants. A client leaves a silent server
	// after two thirds of it.
	sessionTimeout = 4 * time.Second
	// reconnectPause replaces the library's pause of a second, which would be measured as an outage.
	reconnectPause = 100 * time.Millisecond
	anyVersion     = -1
)

var openACL = zk.WorldACL(zk.PermAll)

var errNoSession = errors.New("zk: not connected")

type client struct {
	conn   *zk.Conn
	root   string
	exists *sync.Map
}

func (s *System) connect(ctx context.Context, c system.Cluster, first int) (*client, error) {
	addrs := c.Addrs(first)
	conn, events, err := zk.Connect(addrs, sessionTimeout, zk.WithHostProvider(&rotation{addrs: addrs}),
		zk.WithDialer(dial), zk.WithLogger(log.New(io.Discard, "", 0)))
	if err != nil {
		return nil, err
	}
	for conn.State() != zk.StateHasSession {
		select {
		case <-events:
		case <-ctx.Done():
			go conn.Close() // it waits for a second if there is no connection
			return nil, fmt.Errorf("no server granted a session: %w", ctx.Err())
		}
	}
	return &client{conn, "/" + c.Namespace, &s.exists}, nil
}

// rotation is a zk.HostProvider that tries the servers in order, and pauses after each round of failures.
type rotation struct {
	addrs       []string
	next, tried int
}

func (*rotation) Init([]string) error { return nil }
func (r *rotation) Len() int          { return len(r.addrs) }
func (r *rotation) Connected()        { r.tried = 0 }

func (r *rotation) Next() (addr string, retryStart bool) {
	if r.tried == len(r.addrs) {
		r.tried = 0
		time.Sleep(reconnectPause)
	}
	addr = r.addrs[r.next%len(r.addrs)]
	r.next, r.tried = r.next+1, r.tried+1
	return addr, false
}

func dial(network, addr string, timeout time.Duration) (net.Conn, error) {
	conn, err := net.DialTimeout(network, addr, timeout)
	return &handshakeConn{Conn: conn}, err
}

// handshakeConn shortens the first read deadline, which covers the handshake. The library would wait there for almost
// seven session timeouts if the server hangs. ZooKeeper's own client waits for a fraction of one.
type handshakeConn struct {
	net.Conn
	shortened bool
}

func (c *handshakeConn) SetReadDeadline(t time.Time) error {
	if !c.shortened {
		c.shortened, t = true, time.Now().Add(sessionTimeout/3)
	}
	return c.Conn.SetReadDeadline(t)
}

// await runs a call of the library, which takes no context.
func await[T any](ctx context.Context, call func() (T, error)) (T, error) {
	var value, none T
	done := make(chan error, 1)
	go func() {
		var err error
		value, err = call()
		done <- err
	}()
	select {
	case err := <-done:
		return value, err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

// Put needs create for a new key and setData for an existing one. The wrong call costs a round of consensus, so the
// clients remember which keys they have created.
func (c *client) Put(ctx context.Context, key string, value []byte) error {
	if c.conn.State() != zk.StateHasSession { // the library would queue the request without a limit
		return system.NotExecuted(errNoSession)
	}
	path := c.root + "/" + key
	set := func() error {
		_, err := c.conn.Set(path, value, anyVersion)
		return err
	}
	_, err := await(ctx, func() (any, error) {
		if _, ok := c.exists.LoadOrStore(path, true); ok {
			if err := set(); !errors.Is(err, zk.ErrNoNode) {
				return nil, err
			}
		}
		_, err := c.conn.Create(path, value, 0, openACL)
		if errors.Is(err, zk.ErrNodeExists) {
			err = set()
		}
		return nil, err
	})
	if errors.Is(err, zk.ErrNoNode) {
		return system.NotExecuted(err)
	}
	return err
}

func (c *client) Get(ctx context.Context, key string, stale bool) ([]byte, error) {
	if c.conn.State() != zk.StateHasSession {
		return nil, errNoSession
	}
	path := c.root + "/" + key
	return await(ctx, func() ([]byte, error) {
		if !stale {
			if _, err := c.conn.Sync(path); err != nil {
				return nil, err
			}
		}
		value, _, err := c.conn.Get(path)
		if errors.Is(err, zk.ErrNoNode) {
			return nil, nil
		}
		return value, err
	})
}

func (c *client) Close() error {
	c.conn.Close()
	return nil
}
