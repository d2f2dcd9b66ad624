package serve

import (
	"crypto/tls"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/internal/machine"
	"go.uber.org/atomic"
)

// This file runs the HTTP servers of a node. It keeps their connections from taking the file descriptors that
// the log and the stores need, and stops them without breaking a request.
//
// Both work the same way. The server stops accepting, marks each response as the last of its connection, and closes the
// connections that have been idle for a while. Closing one that was used a moment ago would probably cross the client's
// next request, and the client could not tell whether that was executed.

// How long a connection must have been idle before the server closes it.
const (
	idleWhenCrowded  = time.Second
	idleWhenStopping = 200 * time.Millisecond
)

const (
	pollInterval = 5 * time.Millisecond
	connsLeast   = 4 // connections that a server may have, whatever else uses the files
)

// httpLimits bounds what a server's connections may use.
type httpLimits struct {
	// When either of these is reached, further clients wait in the kernel's queue.
	Conns int     // open connections
	Files float64 // the share of machine.FilesAvailable that is in use

	// BufferGrowth is the number of bytes by which the receive buffers of all open connections may grow. With 0, any
	// connection whose buffer has grown is closed. See receive.go.
	BufferGrowth int64

	Logger *slog.Logger // gets a warning every minute while clients wait; may be nil
}

// HTTPServer is a running server.
type HTTPServer struct {
	http     *http.Server
	listener listener
	limits   httpLimits
	buffers  receiveBuffers
	crowded  atomic.Bool
	stopping atomic.Bool
	warned   time.Time // owned by Accept

	mu        sync.Mutex
	idleSince map[net.Conn]time.Time // has all connections; the time is zero during a request
	secured   map[*tls.Conn]bool     // the TLS connections that have begun a request, and thus finished the handshake
}

// startHTTP runs h on l, with TLS if h has a TLSConfig. It sets h.ConnState and h.ConnContext, and wraps h.Handler.
func startHTTP(l net.Listener, h *http.Server, limits httpLimits) *HTTPServer {
	s := &HTTPServer{http: h, limits: limits, idleSince: map[net.Conn]time.Time{}, secured: map[*tls.Conn]bool{}}
	s.listener = listener{l, s}
	s.buffers = receiveBuffers{limit: limits.BufferGrowth, growth: map[net.Conn]int64{}}
	h.ConnState = s.track
	h.ConnContext = withConn
	handler := h.Handler
	h.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.crowded.Load() || s.stopping.Load() {
			w.Header().Set("Connection", "close")
		}
		handler.ServeHTTP(w, s.buffers.checkAfterBody(w, r))
	})
	if l = s.listener; h.TLSConfig != nil {
		l = tls.NewListener(l, h.TLSConfig)
	}
	go h.Serve(l)
	return s
}

// Stop lets the requests in progress finish for at most grace, and then closes every connection.
func (s *HTTPServer) Stop(grace time.Duration) {
	s.stopping.Store(true)
	_ = s.listener.Close() // Serve reports nothing but this
	for end := time.Now().Add(grace); s.closeIdle(idleWhenStopping) > 0 && time.Now().Before(end); {
		time.Sleep(pollInterval)
	}
	_ = s.http.Close() // it can only fail to close the listener again
}

// Conns returns the number of open connections.
func (s *HTTPServer) Conns() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.idleSince)
}

// TLSConns returns the TLS connections that have been used, in the form that certs.Recheck needs.
func (s *HTTPServer) TLSConns() (accepted, dialed []*tls.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.secured)), nil
}

func (s *HTTPServer) track(c net.Conn, state http.ConnState) {
	secured, isTLS := c.(*tls.Conn)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch state {
	case http.StateNew, http.StateIdle:
		s.idleSince[c] = time.Now()
	case http.StateActive:
		s.idleSince[c] = time.Time{}
		if isTLS {
			s.secured[secured] = true
		}
	default:
		delete(s.secured, secured)
		delete(s.idleSince, c)
		s.buffers.forget(c)
	}
}

// closeIdle closes the connections that have been idle for longer than d. It returns how many were open before.
func (s *HTTPServer) closeIdle(d time.Duration) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := time.Now().Add(-d)
	for c, since := range s.idleSince {
		if !since.IsZero() && since.Before(before) {
			// An orderly close of TLS would wait for the client. The server notices, and reports StateClosed.
			_ = withoutTLS(c).Close()
		}
	}
	return len(s.idleSince)
}

func withoutTLS(c net.Conn) net.Conn {
	if t, ok := c.(*tls.Conn); ok {
		return t.NetConn()
	}
	return c
}

// listener accepts a connection only when its server has room for one.
type listener struct {
	net.Listener
	s *HTTPServer
}

func (l listener) Accept() (net.Conn, error) {
	s := l.s
	for !s.stopping.Load() && s.full() {
		if s.crowded.Store(true); s.limits.Logger != nil && time.Since(s.warned) > time.Minute {
			s.warned = time.Now()
			s.limits.Logger.Warn("HTTP clients must wait for a connection: use fewer, or raise the limit of open files",
				"addr", l.Addr(), "connections", s.Conns(), "connections_max", s.limits.Conns,
				"open_files_max", machine.FileLimit())
		}
		s.closeIdle(idleWhenCrowded)
		time.Sleep(pollInterval)
	}
	s.crowded.Store(false)
	c, err := l.Listener.Accept()
	if tcp, ok := c.(*net.TCPConn); ok {
		budget.LimitUnsent(tcp)
		c = conn{TCPConn: tcp, initialBuffer: receiveBufferSize(tcp)}
	}
	return c, err
}

// conn discards its backlog when it is closed after a failed write. The kernel would keep that for minutes, while no limit
// counts the connection.
type conn struct {
	*net.TCPConn
	initialBuffer int // the size of the receive buffer when the connection was accepted
}

func (c conn) Write(p []byte) (int, error) {
	n, err := c.TCPConn.Write(p)
	if err != nil {
		_ = c.SetLinger(0) // it fails only if the connection is closed
	}
	return n, err
}

func (s *HTTPServer) full() bool {
	n := s.Conns()
	return n >= s.limits.Conns ||
		n >= connsLeast && float64(machine.NextFile()) >= s.limits.Files*float64(machine.FilesAvailable())
}
