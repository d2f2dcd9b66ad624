package engine

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/health"
	"github.com/paxbench/paxbench/wire"
)

// port serves one client connection. Frame runs on the connection's reader goroutine. The goroutine that completes a
// request sends the reply, and replies completed together are written together. Nothing here blocks, because the
// transport disconnects a client that does not read its replies.
type port struct {
	node *Node
	conn *transport.ClientConn
	feed atomic.Pointer[feed] // the pending subscription request, if any; see deliver

	copies backupRead
}

// serveClient creates the port for a new client connection.
func (n *Node) serveClient(c *transport.ClientConn) transport.ClientHandler {
	return &port{node: n, conn: c}
}

// Frame implements transport.ClientHandler.
func (l *port) Frame(f *wire.Buffer) {
	h, err := wire.ParseHeader(f.Bytes())
	if err != nil {
		panic("BUG: engine: the transport passed on a bad frame: " + err.Error())
	}
	g := l.node.Group(h.Group)
	switch h.Kind {
	case wire.KindPropose:
		l.propose(g, h.Group, f)
	case wire.KindQuery:
		l.query(g, h.Group, f)
	case wire.KindQueries:
		l.queries(g, h.Group, f)
	case wire.KindHello, wire.KindAdmin:
		l.control(g, h.Group, f)
	default: // the client sent a response, although nodes never send requests to clients
		l.cut(f)
	}
}

// cut disconnects a client that sent a malformed frame. No error reply is possible without a valid request.
func (l *port) cut(f *wire.Buffer) {
	l.node.clientInvalid.Inc()
	f.Release()
	_ = l.conn.Close() // never fails
}

// Closed implements transport.ClientHandler. Pending requests run to completion, and their replies are discarded.
func (l *port) Closed(error) {
	l.undeliver()
	l.copies.close()
}

// call tracks a client's block from its arrival until its reply is sent.
type call struct {
	port    *port
	group   wire.GroupID
	request uint64
}

var callPool = sync.Pool{New: func() any { return new(call) }}

// Complete implements Completion. It copies the results into the reply frame, which is the only time they are copied.
func (c *call) Complete(r *Result) {
	r.Request = c.request
	f := wire.Get(wire.ReplySize + len(r.Results))
	wire.AppendReply(f, c.port.node.c.Cluster, c.group, c.port.node.c.Node, &r.Reply)
	c.port.conn.Send(f)
	*c = call{}
	callPool.Put(c)
}

// propose handles a Propose frame and takes over the reference to f. g is nil if the group does not exist.
func (l *port) propose(g *Group, group wire.GroupID, f *wire.Buffer) {
	request, timeout, blk, err := wire.DecodePropose(f.Bytes())
	if err != nil {
		l.cut(f)
		return
	}
	c := callPool.Get().(*call)
	c.port, c.group, c.request = l, group, request
	status := wire.StatusInvalid
	if l.conn.Role() < certs.Write {
		status = wire.StatusForbidden
	} else if number, _ := blk.Founding(); g != nil && number == 0 { // clients may not propose a cluster UUID
		if status = g.propose(f, blk, timeout, c); status == wire.StatusOK {
			return
		}
	}
	f.Release()
	r := Result{}
	r.Status = status
	c.Complete(&r)
}

// clientQuery is a pending query, or block of queries, from a remote client.
type clientQuery struct {
	query
	port    *port
	group   wire.GroupID
	request uint64
}

var clientQueryPool = sync.Pool{New: func() any { return new(clientQuery) }}

// answered implements answerer.
func (q *clientQuery) answered(a *wire.Answer, _ string) {
	a.Request = q.request
	c := &q.port.node.c
	f := wire.Get(wire.AnswersSize + len(a.Body))
	if q.count == 0 {
		wire.AppendAnswer(f, c.Cluster, q.group, c.Node, a)
	} else {
		all := q.answers(a)
		wire.AppendAnswers(f, c.Cluster, q.group, c.Node, &all)
	}
	q.port.conn.Send(f)
	*q = clientQuery{}
	clientQueryPool.Put(q)
}

// query handles a Query frame and takes over the reference to f.
func (l *port) query(g *Group, group wire.GroupID, f *wire.Buffer) {
	var m wire.Query
	if err := wire.DecodeQuery(f.Bytes(), &m); err != nil {
		l.cut(f)
		return
	}
	l.ask(g, group, m.Request, m.Mode, query{frame: f, req: m.Body, until: until(l.node.nanotime(), m.Patience)})
}

// queries handles a Queries frame and takes over the reference to f.
func (l *port) queries(g *Group, group wire.GroupID, f *wire.Buffer) {
	var m wire.Queries
	if err := wire.DecodeQueries(f.Bytes(), &m); err != nil {
		l.cut(f)
		return
	}
	l.ask(g, group, m.Request, m.Mode,
		query{frame: f, req: m.Body, count: m.Count, until: until(l.node.nanotime(), m.Patience)})
}

// ask submits a client's query to g, which is nil if the group does not exist.
func (l *port) ask(g *Group, group wire.GroupID, request uint64, mode wire.QueryMode, of query) {
	q := clientQueryPool.Get().(*clientQuery)
	q.query, q.port, q.group, q.request = of, l, group, request
	q.to = q
	if g == nil {
		q.frame.Release()
		q.answered(&wire.Answer{Status: wire.StatusInvalid}, "")
		return
	}
	g.ask(&q.query, mode)
}

// Welcome is the JSON response to a client's Hello frame.
type Welcome struct {
	Node    wire.NodeID    `json:"node"`
	Cluster wire.ClusterID `json:"cluster"`
	// Leader is the leader of the requested group. It is 0 if the leader is unknown, or if this node leads but cannot
	// reach a majority.
	Leader  wire.NodeID            `json:"leader"`
	Members map[wire.NodeID]string `json:"members"`
	Groups  int                    `json:"groups"`

	// Short names the resource whose shortage keeps the node from voting: "room" for disk space or "files" for file
	// descriptors. It is empty if there is no shortage.
	Short string `json:"short,omitempty"`

	// Founding is the cluster UUID in hexadecimal, or empty if none has been chosen yet.
	Founding string `json:"founding,omitempty"`

	// Queries reports whether the node accepts Queries frames.
	Queries bool `json:"queries,omitempty"`
}

// control answers Hello and Admin frames. It takes over the reference to f.
func (l *port) control(g *Group, id wire.GroupID, f *wire.Buffer) {
	var m wire.Control
	if err := wire.DecodeControl(f.Bytes(), &m); err != nil {
		l.cut(f)
		return
	}
	defer f.Release()
	request := m.Request
	raw := func(kind wire.Kind, s wire.Status, text []byte) {
		b := wire.Get(wire.HeaderSize + 16 + len(text))
		wire.AppendControl(b, l.node.c.Cluster, id, l.node.c.Node,
			&wire.Control{Kind: kind, Request: request, Status: s, Text: text})
		l.conn.Send(b)
	}
	answer := func(kind wire.Kind, s wire.Status, v any) {
		text, err := json.Marshal(v)
		if err != nil {
			panic("BUG: engine: " + err.Error())
		}
		raw(kind, s, text)
	}
	if m.Kind == wire.KindHello {
		w := Welcome{Node: l.node.c.Node, Cluster: l.node.c.Cluster, Members: l.node.c.Members, Groups: l.node.c.Groups,
			Queries: true}
		if g != nil {
			w.Members = g.addresses()
			if !g.alone.Load() {
				w.Leader = wire.NodeID(g.leader.Load())
			}
		}
		w.Founding, w.Short = l.node.uuidText(), l.node.waiting.short()
		answer(wire.KindWelcome, wire.StatusOK, w)
		return
	}
	if g == nil {
		answer(wire.KindAdminReply, wire.StatusInvalid,
			map[string]string{"error": fmt.Sprintf("there is no group %d: node %d has groups 1 to %d", id,
				l.node.c.Node, l.node.c.Groups)})
		return
	}
	if need := roleFor(string(m.Text)); l.conn.Role() < need {
		answer(wire.KindAdminReply, wire.StatusForbidden,
			map[string]string{"error": fmt.Sprintf("%.40q needs a client certificate with role %v, this one has %v",
				m.Text, need, l.conn.Role())})
		return
	}
	switch op := string(m.Text); op {
	case "status":
		g.readStatus(func(s Status) { answer(wire.KindAdminReply, wire.StatusOK, s) })
	case health.Op:
		l.node.serveHealth(func(s wire.Status, v any) { answer(wire.KindAdminReply, s, v) })
	case "groups":
		answer(wire.KindAdminReply, wire.StatusOK, l.node.groupsStatus())
	case "metrics", "metrics?reset=1":
		answer(wire.KindAdminReply, wire.StatusOK, g.metrics(strings.HasSuffix(op, "reset=1")))
	case "metrics?groups=all", "metrics?groups=all&reset=1":
		answer(wire.KindAdminReply, wire.StatusOK, g.metricsOfAll(strings.HasSuffix(op, "reset=1")))
	default:
		if rest, ok := strings.CutPrefix(op, "deliver?"); ok {
			l.deliver(g, rest, func(s wire.Status, v any) { answer(wire.KindAdminReply, s, v) })
			return
		}
		if arg, ok := strings.CutPrefix(op, "transfer "); ok {
			g.transferAdmin(arg, func(s wire.Status, v any) { answer(wire.KindAdminReply, s, v) })
			return
		}
		if arg, ok := backupOp(op); ok {
			l.backup(g, arg, func(s wire.Status, v any) { answer(wire.KindAdminReply, s, v) },
				func(p []byte) { raw(wire.KindAdminReply, wire.StatusOK, p) })
			return
		}
		if f := strings.Fields(op); len(f) > 0 && f[0] == "members" {
			l.members(g, f[1:], func(s wire.Status, v any) { answer(wire.KindAdminReply, s, v) })
			return
		}
		answer(wire.KindAdminReply, wire.StatusInvalid,
			map[string]string{"error": fmt.Sprintf("unknown operation %.40q", op)})
	}
}

// roleFor returns the role that a client's certificate needs for an administrative operation.
func roleFor(op string) certs.Role {
	switch f := strings.Fields(op); {
	case len(f) > 1 && (f[0] == "members" || f[0] == "transfer"):
		return certs.Admin
	case strings.HasPrefix(op, "metrics?") && strings.HasSuffix(op, "reset=1"):
		return certs.Write
	}
	return certs.Read
}
