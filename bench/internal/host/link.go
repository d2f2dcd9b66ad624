package host

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/hashicorp/yamux"
)

// This file is the protocol between a site and an agent. The agent prints a greeting, and from then on its standard
// input and output carry multiplexed streams. Each call has a stream of its own: the name of an operation, its
// argument, and the reply, each as a line of JSON. Some operations then use the stream for data.

// greeting is the agent's first line. The number is the version of the protocol.
const greeting = "paxbench-agent-1"

// Each side sends a ping every pingInterval, and gives up on the other if the answer takes longer than pingLimit.
const pingInterval, pingLimit = 2 * time.Second, 8 * time.Second

// multiplex starts a session. side is yamux.Client or yamux.Server.
func multiplex(side func(io.ReadWriteCloser, *yamux.Config) (*yamux.Session, error), in io.Reader, out io.Writer,
) (*yamux.Session, error) {
	// Closing a session waits for its reads and writes, and those on standard input and output cannot be interrupted.
	ours, theirs := net.Pipe()
	go func() { _, _ = io.Copy(theirs, in); theirs.Close() }()
	go func() { _, _ = io.Copy(out, theirs); theirs.Close() }()
	c := yamux.DefaultConfig()
	c.KeepAliveInterval, c.ConnectionWriteTimeout, c.LogOutput = pingInterval, pingLimit, io.Discard
	c.MaxStreamWindowSize = 1 << 20 // a ping may have to wait behind this much data
	c.StreamCloseTimeout = 0        // a process may run for hours after its input was closed
	return side(ours, c)
}

// stream carries one call.
type stream struct {
	conn *yamux.Stream
	in   *bufio.Reader
	// explain replaces an error with the reason for the end of the session, if it has ended.
	explain func(error) error
	// then, if an operation sets it, runs on the agent after the reply was sent.
	then func()
}

func newStream(conn *yamux.Stream, explain func(error) error) *stream {
	return &stream{conn: conn, in: bufio.NewReader(conn), explain: explain}
}

func (s *stream) Read(p []byte) (int, error) {
	n, err := s.in.Read(p)
	return n, s.explain(err)
}

func (s *stream) Write(p []byte) (int, error) {
	n, err := s.conn.Write(p)
	return n, s.explain(err)
}

// CloseWrite makes the other side read EOF.
func (s *stream) CloseWrite() error { return s.conn.Close() }

// Close also interrupts reads and writes on this side.
func (s *stream) Close() error {
	_ = s.conn.SetDeadline(time.Unix(1, 0))
	_ = s.conn.Close() // fails only if the session has ended
	return nil
}

func (s *stream) send(v any) error { return json.NewEncoder(s).Encode(v) }

func (s *stream) receive(v any) error {
	line, err := s.in.ReadBytes('\n')
	if err != nil {
		return s.explain(err)
	}
	return json.Unmarshal(line, v)
}

// reply sends the outcome of an operation.
func (s *stream) reply(value any, err error) {
	r := reply{Value: value}
	if err != nil {
		r = reply{Err: &agentError{Text: err.Error()}}
		errors.As(err, &r.Err.Errno)
	}
	_ = s.send(r) // if this fails, the caller is gone
}

// outcome receives what reply sent.
func (s *stream) outcome(value any) error {
	r := reply{Value: value}
	if err := s.receive(&r); err != nil || r.Err == nil {
		return err
	}
	return r.Err
}

// serveFrom sends the contents of src after the reply, until they end or the caller closes the stream.
func (s *stream) serveFrom(src io.ReadCloser) {
	s.then = func() {
		go func() {
			_, _ = io.Copy(io.Discard, s)
			src.Close()
			s.Close()
		}()
		_, _ = io.Copy(s, src)
	}
}

type reply struct {
	Value any
	Err   *agentError
}

// agentError is an error that an agent returned. It keeps the errno, so that errors.Is(err, fs.ErrNotExist) works.
type agentError struct {
	Text  string
	Errno syscall.Errno
}

func (e *agentError) Error() string { return e.Text }
func (e *agentError) Unwrap() error { return e.Errno }

// none is the argument or result of an operation that has none.
type none struct{}

// operation is something that an agent does, with argument Q and result A.
type operation[Q, A any] struct {
	name string
	run  func(*agent, Q, *stream) (A, error)
}

// handlers holds the agent's side of every operation. It is constant after initialization.
var handlers = map[string]func(*agent, *stream) (any, error){}

func define[Q, A any](name string, run func(*agent, Q, *stream) (A, error)) operation[Q, A] {
	handlers[name] = func(a *agent, s *stream) (any, error) {
		var q Q
		if err := s.receive(&q); err != nil {
			return nil, err
		}
		return run(a, q, s)
	}
	return operation[Q, A]{name, run}
}

// call runs the operation on a host.
func (o operation[Q, A]) call(ctx context.Context, r *remote, q Q) (A, error) {
	if r.self != nil {
		return o.run(r.self, q, nil)
	}
	a, s, err := o.open(ctx, r, q)
	if err == nil {
		s.Close()
	}
	return a, err
}

// do is like call but discards the result.
func (o operation[Q, A]) do(ctx context.Context, r *remote, q Q) error {
	_, err := o.call(ctx, r, q)
	return err
}

// open is like call but also returns the stream, which the caller must close. ctx does not apply to the stream.
func (o operation[Q, A]) open(ctx context.Context, r *remote, q Q) (a A, _ *stream, err error) {
	if ctx.Err() != nil {
		return a, nil, context.Cause(ctx)
	}
	conn, err := r.session.OpenStream()
	if err != nil {
		return a, nil, r.explain(err)
	}
	s := newStream(conn, r.explain)
	stop := context.AfterFunc(ctx, func() { s.Close() })
	if err = s.send(o.name); err == nil {
		if err = s.send(q); err == nil {
			err = s.outcome(&a)
		}
	}
	if !stop() {
		err = context.Cause(ctx)
	}
	if err == nil {
		return a, s, nil
	}
	s.Close()
	if _, ok := err.(*agentError); ok {
		err = fmt.Errorf("%s: %w", r.title(), err)
	}
	return a, nil, err
}
