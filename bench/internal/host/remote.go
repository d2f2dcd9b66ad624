package host

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/yamux"

	"github.com/paxbench/paxbench/bench/env"
	"go.uber.org/atomic"
)

// remote is a Host that an agent serves.
type remote struct {
	// These fields are constant once Open has returned.
	name     string
	dir      string
	ip       netip.Addr // the address that other hosts dial
	nodes    []int
	load     bool
	machine  string                 // what uname -m prints; "" if the host shares this machine's files
	binary   string                 // the agent's program, on the host
	parent   *remote                // the host whose processes include this one's, or nil
	seen     map[*remote]netip.Addr // the address from which each other host's connections arrive
	self     *agent                 // replaces the session if the host is this process; it only probes and measures
	carrier  Process                // the agent, or the ssh client that leads to it
	messages *messages              // the carrier's standard error, or nil
	session  *yamux.Session

	closing atomic.Bool
	gone    chan struct{} // closed after the session has ended and the site has been told
	err     error         // why the session ended; valid once gone is closed

	installing sync.Mutex // guards installed
	installed  map[string]string

	mu        sync.Mutex
	ports     []uint16
	forwards  map[string]net.Listener
	report    env.Host
	signalled time.Time // see Site.Signalled
}

func (r *remote) Name() string { return r.name }
func (r *remote) Direct() bool { return false }
func (r *remote) Dir() string  { return r.dir }

// title names the host at the start of an error.
func (r *remote) title() string {
	if r.machine == "" && r.messages == nil {
		return r.name
	}
	return "host " + r.name
}

// startLimit bounds each step of connecting to a host.
const startLimit = 30 * time.Second

// expect skips lines up to one that starts with the given word, and returns the words that follow it. Login scripts may
// print anything before it.
func (r *remote) expect(ctx context.Context, in *bufio.Reader, word string) ([]string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, startLimit, fmt.Errorf("no answer within %s", startLimit))
	defer cancel()
	defer context.AfterFunc(ctx, func() { r.carrier.Out().Close() })()
	for {
		line, err := in.ReadSlice('\n')
		if f := strings.Fields(string(line)); err == nil && len(f) > 0 && f[0] == word {
			return f[1:], nil
		}
		switch {
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case err != nil && err != bufio.ErrBufferFull:
			return nil, errors.New(r.lastWords(time.Second))
		}
	}
}

// lastWords explains why the carrier has closed its output.
func (r *remote) lastWords(limit time.Duration) string {
	select {
	case <-r.carrier.Exited():
	case <-time.After(limit):
		return cmp.Or(r.messages.tail(), "no message")
	}
	return cmp.Or(r.messages.tail(), r.carrier.Exit().Text)
}

// connect waits for the agent's greeting and starts the session. lose is called if the session ends before close.
func (r *remote) connect(ctx context.Context, in *bufio.Reader, lose func(error)) (err error) {
	if _, err := r.expect(ctx, in, greeting); err != nil {
		return err
	}
	watched := &endWatcher{Reader: in}
	if r.session, err = multiplex(yamux.Client, watched, r.carrier.In()); err != nil {
		return err
	}
	r.messages.passOn()
	r.gone = make(chan struct{})
	go func() {
		defer close(r.gone)
		<-r.session.CloseChan()
		if r.closing.Load() {
			r.err = fmt.Errorf("%s: %w", r.title(), errFinished)
			return
		}
		why := fmt.Sprintf("no answer for %s", pingLimit)
		if watched.ended.Load() {
			why = "its agent or the connection ended (" + r.lastWords(250*time.Millisecond) + ")"
		}
		r.err = fmt.Errorf("%s was lost: %s", r.title(), why)
		r.note(func(h *env.Host) { h.Failed = why })
		lose(r.err)
	}()
	return nil
}

// endWatcher notes the end of its input, which tells a closed connection from a silent one.
type endWatcher struct {
	io.Reader
	ended atomic.Bool
}

func (w *endWatcher) Read(p []byte) (int, error) {
	n, err := w.Reader.Read(p)
	w.ended.Store(err != nil)
	return n, err
}

func (r *remote) explain(err error) error {
	if err == nil || !r.session.IsClosed() {
		return err
	}
	<-r.gone
	return r.err
}

// closeLimit bounds the time that a host takes to clean up.
const closeLimit = 30 * time.Second

// disconnect closes the connection, and waits until the host has cleaned up. It works at any stage of connecting.
func (r *remote) disconnect() (err error) {
	if r.carrier == nil {
		return nil
	}
	limit := closeLimit
	if r.session == nil || r.session.IsClosed() {
		limit = time.Second // the host may be unreachable, and it cleans up without us
	}
	r.closing.Store(true)
	if r.session != nil {
		r.session.Close()
		<-r.gone
	}
	r.mu.Lock()
	for _, l := range r.forwards {
		l.Close()
	}
	r.mu.Unlock()
	r.carrier.In().Close()
	select {
	case <-r.carrier.Exited():
	case <-time.After(limit):
		if limit == closeLimit {
			err = fmt.Errorf("%s did not clean up within %s; check %s there", r.title(), limit, r.dir)
		}
		_ = r.carrier.Signal(syscall.SIGKILL)
		<-r.carrier.Exited()
	}
	r.carrier.Out().Close()
	return err
}

// messages collects the standard error of ssh. It holds it back while connecting, because errors quote it then.
type messages struct {
	mu   sync.Mutex
	to   io.Writer
	live bool
	text []byte
}

func (m *messages) Write(p []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.text = append(m.text, p...)
	m.text = m.text[max(len(m.text)-logTailBytes, 0):]
	if m.live {
		_, _ = m.to.Write(p)
	}
	return len(p), nil
}

// passOn forgets the messages so far, such as banners, and passes on all later ones.
func (m *messages) passOn() {
	if m != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.live, m.text = true, nil
	}
}

// tail returns the last few lines as one line.
func (m *messages) tail() string {
	if m == nil {
		return ""
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	lines := strings.FieldsFunc(string(m.text), func(r rune) bool { return r == '\n' || r == '\r' })
	return strings.TrimSuffix(strings.Join(lines[max(len(lines)-3, 0):], "; "), ".")
}
