package rig

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// Outcome is a copy of a Result that stays valid after Complete returns.
type Outcome struct {
	wire.Reply
	Texts []string
}

func (o Outcome) String() string {
	return fmt.Sprintf("%v at %d: %s", o.Status, o.Slot, strings.Join(o.Texts, " "))
}

// ProposeBlock proposes a block and waits for its result. ErrBusy and ErrClosed from ProposeBlock are converted to
// statuses.
func ProposeBlock(t testing.TB, g *engine.Group, id wire.SessionID, first, acked wire.Seq, cmds ...string) Outcome {
	t.Helper()
	ch := make(chan Outcome, 2)
	err := g.ProposeBlock(fake.EncodeBlock(id, first, acked, cmds...), engine.CompletionFunc(func(r *engine.Result) {
		o := Outcome{Reply: r.Reply}
		if r.Status == wire.StatusOK {
			for it := r.Iter(); ; {
				p, ok := it.Next()
				if !ok {
					break
				}
				o.Texts = append(o.Texts, string(p))
			}
		}
		o.Results = nil
		ch <- o
	}))
	switch {
	case errors.Is(err, engine.ErrBusy):
		return Outcome{Reply: wire.Reply{Status: wire.StatusBusy}}
	case errors.Is(err, engine.ErrClosed):
		return Outcome{Reply: wire.Reply{Status: wire.StatusClosed}}
	case err != nil:
		t.Fatal(err)
	}
	select {
	case o := <-ch:
		return o
	case <-time.After(30 * time.Second):
		t.Fatal("a block was never answered")
	}
	panic("unreachable")
}

// OpenSession opens a session on the current leader.
func (c *Cluster) OpenSession() (id wire.SessionID) {
	c.T.Helper()
	testcluster.Eventually(c.T, "a session", func() bool {
		o := ProposeBlock(c.T, c.Leader().Group(1), 0, 4711, 0)
		id = o.Session
		return o.Status == wire.StatusOK
	})
	return id
}

// Retry resends a session's block to the current leader until it succeeds.
func (c *Cluster) Retry(id wire.SessionID, first, acked wire.Seq, cmds ...string) (o Outcome) {
	c.T.Helper()
	testcluster.Eventually(c.T, "an answer", func() bool {
		o = ProposeBlock(c.T, c.Leader().Group(1), id, first, acked, cmds...)
		return o.Status == wire.StatusOK
	})
	return o
}

func (c *Cluster) DialNode(id wire.NodeID) *client.Node {
	c.T.Helper()
	n, err := client.DialNode(c.T.Context(), c.Members[id], 77, 1)
	if err != nil {
		c.T.Fatal(err)
	}
	c.T.Cleanup(func() { n.Close() })
	return n
}

// Commit proposes cmd until a node acknowledges it, and returns that node. Unlike propose, it works in every mode.
func (c *Cluster) Commit(cmd string) (by *engine.Node) {
	c.T.Helper()
	testcluster.Eventually(c.T, "proposing "+cmd, func() bool {
		ctx, cancel := context.WithTimeout(c.T.Context(), 5*time.Second)
		defer cancel()
		for _, by = range c.Nodes {
			if _, err := by.Group(1).Propose(ctx, []byte(cmd)); err == nil {
				return true
			}
		}
		return false
	})
	return by
}

// Queries sends several queries in one frame. It returns the response and the status and text of each answer.
func (c *RawClient) Queries(g wire.GroupID, q wire.Queries, reqs ...string) (a wire.Answers, told []string) {
	c.t.Helper()
	for _, req := range reqs {
		q.Body = wire.AppendCommand(q.Body, []byte(req))
	}
	q.Request, q.Count = 8, len(reqs)
	f := wire.Get(128)
	wire.AppendQueries(f, 77, g, &q)
	c.Conn.Send(f)
	f = c.Next(wire.KindAnswers)
	defer f.Release()
	if err := wire.DecodeAnswers(f.Bytes(), &a); err != nil || a.Request != 8 {
		c.t.Fatalf("%+v %v", a, err)
	}
	for it := a.Iter(); ; {
		s, body, ok := it.Next()
		if !ok {
			a.Body = nil
			return a, told
		}
		told = append(told, fmt.Sprintf("%v %.40s", s, body))
	}
}

// adminMembers is the JSON response, or error response, to the "members" admin operation.
type adminMembers struct {
	Leader         wire.NodeID
	Configurations []engine.Membership
	Error          string
}

// Members sends an admin operation and decodes the response.
func (c *RawClient) Members(op string) (a adminMembers, s wire.Status) {
	c.t.Helper()
	s = c.Control(wire.KindAdmin, wire.KindAdminReply, 1, op, &a)
	return a, s
}

// RawClient is a client connection that sends frames directly, without package client.
type RawClient struct {
	t      testing.TB
	Conn   *transport.ClientConn
	frames chan *wire.Buffer
	Ended  chan error
}

func (c *RawClient) Frame(f *wire.Buffer) { c.frames <- f }
func (c *RawClient) Closed(err error)     { c.Ended <- err }

func DialRaw(t testing.TB, addr string) *RawClient {
	t.Helper()
	c := &RawClient{t: t, frames: make(chan *wire.Buffer, 1024), Ended: make(chan error, 1)}
	conn, err := transport.DialClient(context.Background(), addr, transport.ClientConfig{Cluster: 77},
		func(*transport.ClientConn) transport.ClientHandler { return c })
	if err != nil {
		t.Fatal(err)
	}
	c.Conn = conn
	t.Cleanup(func() {
		conn.Close()
		<-conn.Done()
	})
	return c
}

// Next waits for the next frame from the node and checks its kind.
func (c *RawClient) Next(kind wire.Kind) *wire.Buffer {
	c.t.Helper()
	select {
	case f := <-c.frames:
		if h, err := wire.ParseHeader(f.Bytes()); err != nil || h.Kind != kind {
			c.t.Fatalf("got %v (%v), want %v", h.Kind, err, kind)
		}
		return f
	case <-time.After(30 * time.Second):
		c.t.Fatalf("no %v", kind)
	}
	panic("unreachable")
}

func (c *RawClient) Propose(g wire.GroupID, request uint64, id wire.SessionID, first wire.Seq, cmds ...string) wire.Reply {
	c.t.Helper()
	b := fake.EncodeBlock(id, first, 0, cmds...)
	f := wire.NewPropose(b.Len())
	f.Append(b.Bytes())
	b.Release()
	wire.SealPropose(f, 77, g, request, 0)
	c.Conn.Send(f)
	return c.Reply()
}

func (c *RawClient) Reply() (r wire.Reply) {
	c.t.Helper()
	f := c.Next(wire.KindReply)
	defer f.Release()
	if err := wire.DecodeReply(f.Bytes(), &r); err != nil {
		c.t.Fatal(err)
	}
	r.Results = append([]byte(nil), r.Results...)
	return r
}

func (c *RawClient) Query(g wire.GroupID, mode wire.QueryMode, body string) wire.Answer {
	c.t.Helper()
	f := wire.Get(128)
	wire.AppendQuery(f, 77, g, &wire.Query{Request: 5, Mode: mode, Body: []byte(body)})
	c.Conn.Send(f)
	f = c.Next(wire.KindAnswer)
	defer f.Release()
	var a wire.Answer
	if err := wire.DecodeAnswer(f.Bytes(), &a); err != nil || a.Request != 5 {
		c.t.Fatalf("%+v %v", a, err)
	}
	a.Body = append([]byte(nil), a.Body...)
	return a
}

func (c *RawClient) Control(kind, answer wire.Kind, g wire.GroupID, text string, v any) wire.Status {
	c.t.Helper()
	f := wire.Get(128)
	wire.AppendControl(f, 77, g, 0, &wire.Control{Kind: kind, Request: 6, Text: []byte(text)})
	c.Conn.Send(f)
	f = c.Next(answer)
	defer f.Release()
	var m wire.Control
	if err := wire.DecodeControl(f.Bytes(), &m); err != nil || m.Request != 6 {
		c.t.Fatalf("%+v %v", m, err)
	}
	if err := json.Unmarshal(m.Text, v); err != nil {
		c.t.Fatalf("%v in %s", err, m.Text)
	}
	return m.Status
}

// Fill proposes commands until node n has written the given number of additional snapshots. A store takes none, so
// it gets as many bytes as they would cover.
func (c *Cluster) Fill(n *engine.Node, more uint64) {
	c.T.Helper()
	g := n.Group(1)
	until := g.Metrics().Snapshots + more
	for i := 0; g.Metrics().Snapshots < until; i++ {
		if Stages(g).Applier.OnDisk() && i<<10 >= int(more)*int(ConfigOf(n).SnapshotBytes) {
			return
		}
		c.Propose(fmt.Sprintf("%d-%s", i%50, strings.Repeat("f", 1<<10)))
	}
}

// TrustedConn is an administrator's connection that passes the node's frames to a function.
type TrustedConn func(*wire.Buffer) bool

func (c TrustedConn) Send(f *wire.Buffer) bool { return c(f) }
func (c TrustedConn) HasRoom(int) bool         { return true }
func (c TrustedConn) Role() certs.Role         { return certs.Admin }
func (c TrustedConn) Close() error             { return nil }
