package zookeeper

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/paxbench/paxbench/bench/system"
	"github.com/paxbench/paxbench/bench/systems/internal/login"
)

const (
	// sessionTimeout is the shortest that a server with the default tickTime grants. A client leaves a silent server
	// after two thirds of it.
	sessionTimeout = 4 * time.Second
	// reconnectPause replaces the library's pause of a second, which would be measured as an outage.
	reconnectPause = 100 * time.Millisecond
	anyVersion     = -1
)

// errLoginEnforced is all that the library says when a server with enforce.auth closes a session without a login.
const errLoginEnforced = "unknown error: -124"

var errNoSession = errors.New("zk: not connected")

type client struct {
	conn   *zk.Conn
	secure *tls.Config // nil without TLS
	acl    []zk.ACL
	root   string
	exists *sync.Map
}

func (s *System) connect(ctx context.Context, c system.Cluster, first int) (*client, error) {
	secure, err := login.Config(c)
	if err != nil {
		return nil, err
	}
	dialer := func(_, addr string, timeout time.Duration) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		conn, err := dial(ctx, secure, addr)
		return &handshakeConn{Conn: conn}, err
	}
	addrs := c.Addrs(first)
	conn, events, err := zk.Connect(addrs, sessionTimeout, zk.WithHostProvider(&rotation{addrs: addrs}),
		zk.WithDialer(dialer), zk.WithLogger(log.New(io.Discard, "", 0)))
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
	cl := &client{conn, secure, zk.WorldACL(zk.PermAll), login.Root(c), &s.exists}
	if user := c.Options["user"]; user != "" {
		cl.acl = zk.AuthACL(zk.PermAll)
		_, err := await(ctx, func() (any, error) { return nil, conn.AddAuth("digest", []byte(user+":"+c.Options["password"])) })
		if errors.Is(err, zk.ErrAuthFailed) {
			err = login.Denied(c, err, "")
		}
		if err != nil {
			go conn.Close()
			return nil, err
		}
	}
	return cl, nil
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

func dial(ctx context.Context, secure *tls.Config, addr string) (net.Conn, error) {
	if secure != nil {
		return (&tls.Dialer{Config: secure}).DialContext(ctx, "tcp", addr)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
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
		_, err := c.conn.Create(path, value, 0, c.acl)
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
