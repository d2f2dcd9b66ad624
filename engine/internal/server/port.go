package server

import (
	"sync"
	"time"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/wire"
)

// Conn is the part of transport.ClientConn that a Port uses.
type Conn interface {
	Send(f *wire.Buffer) bool
	HasRoom(size int) bool
	Role() certs.Role
	Close() error
}

// Port serves one client connection, as a transport.ClientHandler. Frame runs on the connection's reader goroutine. The
// goroutine that completes a request sends the reply, and replies completed together are written together. Sending never
// blocks, because the transport disconnects a client that does not read its replies.
type Port struct {
	OwnReader bool // Frame is called by a goroutine that does nothing but read this connection

	s    *Server
	conn Conn
	node wire.NodeID                  // the node that the client's certificate names, or 0
	peer bool                         // the client is another node
	feed atomic.Pointer[request.Feed] // the pending subscription request, if any; see deliver

	closed    atomic.Bool
	withdrawn withdrawals

	copies    backupRead
	forwarded map[wire.GroupID]bool // the groups whose latest Hello was wire.HelloForward; only Frame uses it
}

// Frame implements transport.ClientHandler.
func (p *Port) Frame(f *wire.Buffer) {
	h, err := wire.ParseHeader(f.Bytes())
	if err != nil {
		panic("BUG: engine: the transport passed on a bad frame: " + err.Error())
	}
	g := p.s.host.Group(h.Group)
	if p.OwnReader && g != nil && h.Kind == wire.KindPropose && f.Len() > largeBlockBytes {
		awaitRoom(g)
	}
	if p.OwnReader && g != nil && g.Claim(h.Kind) {
		defer g.RunClaimed()
	}
	switch h.Kind {
	case wire.KindPropose:
		p.propose(g, h.Group, f)
	case wire.KindQuery:
		p.query(g, h.Group, f)
	case wire.KindQueries:
		p.queries(g, h.Group, f)
	case wire.KindHello, wire.KindAdmin:
		p.control(g, h.Group, f)
	default: // the client sent a response, although nodes never send requests to clients
		p.cut(f)
	}
}

const (
	largeBlockBytes = 16 << 10
	roomWait        = 250 * time.Millisecond
)

// awaitRoom holds up a large block, and with it the connection, while the group's queue is full but moving. After a
// "busy" the client would send the block again and again, which costs more than executing it.
func awaitRoom(g Group) {
	for waited := time.Duration(0); waited < roomWait && g.RoomSoon(roomWait); waited += time.Millisecond {
		time.Sleep(time.Millisecond)
	}
}

// Arriving implements transport.SlowFrameHandler. It tells the client that its block is still arriving. The client would
// otherwise take the silence for a failure, and send the block to another node over the same slow link.
func (p *Port) Arriving(h wire.Header) {
	if h.Kind == wire.KindPropose {
		f := wire.Get(wire.ReplySize)
		wire.AppendReply(f, p.s.c.Cluster, h.Group, p.s.c.Node,
			&wire.Reply{Request: wire.ReceiptRequest, Status: wire.StatusBusy})
		p.conn.Send(f)
	}
}

// cut disconnects a client that sent a malformed frame. No error reply is possible without a valid request.
func (p *Port) cut(f *wire.Buffer) {
	p.s.Invalid.Inc()
	f.Release()
	_ = p.conn.Close() // never fails
}

// Closed implements transport.ClientHandler. Pending blocks run to completion, and pending queries are dropped.
func (p *Port) Closed(error) {
	p.closed.Store(true)
	p.undeliver()
	p.copies.close()
}

// call tracks a client's block from its arrival until its reply is sent.
type call struct {
	port  *Port
	group wire.GroupID
	id    uint64
}

var callPool = sync.Pool{New: func() any { return new(call) }}

// Complete implements Completion. It copies the results into the reply frame, which is the only time they are copied.
func (c *call) Complete(r *api.Result) {
	if c.port.removed(c.group) && len(r.Results) > 0 { // it was executed, but its results may show later writes
		r = &api.Result{Reply: wire.Reply{Status: wire.StatusUnknown}}
	}
	r.Request = c.id
	f := wire.Get(wire.ReplySize + len(r.Results))
	wire.AppendReply(f, c.port.s.c.Cluster, c.group, c.port.s.c.Node, &r.Reply)
	c.port.conn.Send(f)
	*c = call{}
	callPool.Put(c)
}

// mayPropose reports whether the client may send blk. Only a leader proposes directives, and only a node knows whether
// every member can read a fence.
func (p *Port) mayPropose(blk wire.Block) bool {
	return blk.Directive().Kind == 0 && (p.peer || blk.Fence() == 0)
}

// propose handles a Propose frame and takes over the reference to f. g is nil if the group does not exist.
func (p *Port) propose(g Group, group wire.GroupID, f *wire.Buffer) {
	id, timeout, blk, err := wire.DecodePropose(f.Bytes())
	if err != nil {
		p.cut(f)
		return
	}
	c := callPool.Get().(*call)
	c.port, c.group, c.id = p, group, id
	status := wire.StatusInvalid
	if p.conn.Role() < certs.Write || p.removed(group) {
		status = wire.StatusForbidden
	} else if g != nil && p.mayPropose(blk) {
		if p.forwarded[group] {
			status = g.Forward(f, blk, timeout, c)
		} else {
			status = g.Propose(f, blk, timeout, c)
		}
		if status == wire.StatusOK {
			return
		}
	}
	f.Release()
	r := api.Result{}
	r.Status = status
	c.Complete(&r)
}

// clientQuery is a pending query, or block of queries, from a remote client.
type clientQuery struct {
	request.Query
	port  *Port
	group wire.GroupID
	id    uint64
}

var clientQueryPool = sync.Pool{New: func() any { return new(clientQuery) }}

// Answered implements request.Answerer.
func (q *clientQuery) Answered(a *wire.Answer, _ string) {
	if q.port.removed(q.group) {
		*a = wire.Answer{Status: wire.StatusForbidden}
		if q.Count == 0 { // the refusal of a block of queries has no text
			a.Body = q.port.removalText()
		}
	} else if !q.port.conn.HasRoom(len(a.Body)) { // a query has no effect, so the client can ask again
		q.port.s.Busy.Inc()
		*a = wire.Answer{Status: wire.StatusBusy}
	}
	a.Request = q.id
	c := &q.port.s.c
	f := wire.Get(wire.AnswersSize + len(a.Body))
	if q.Count == 0 {
		wire.AppendAnswer(f, c.Cluster, q.group, c.Node, a)
	} else {
		all := q.Answers(a)
		wire.AppendAnswers(f, c.Cluster, q.group, c.Node, &all)
	}
	q.port.conn.Send(f)
	*q = clientQuery{}
	clientQueryPool.Put(q)
}

// query handles a Query frame and takes over the reference to f.
func (p *Port) query(g Group, group wire.GroupID, f *wire.Buffer) {
	var m wire.Query
	if err := wire.DecodeQuery(f.Bytes(), &m); err != nil {
		p.cut(f)
		return
	}
	if w, ok := m.Withdrawal(); ok {
		p.withdrawn.add(withdrawal{w, group})
		f.Release()
		return
	}
	p.ask(g, group, m.Request, m.Mode,
		request.Query{Frame: f, Req: m.Body, Until: request.Deadline(p.s.host.Now(), m.Patience)})
}

// queries handles a Queries frame and takes over the reference to f.
func (p *Port) queries(g Group, group wire.GroupID, f *wire.Buffer) {
	var m wire.Queries
	if err := wire.DecodeQueries(f.Bytes(), &m); err != nil {
		p.cut(f)
		return
	}
	p.ask(g, group, m.Request, m.Mode, request.Query{Frame: f, Req: m.Body, Count: m.Count, SkipSlow: m.SkipSlow,
		Until: request.Deadline(p.s.host.Now(), m.Patience)})
}

// ask submits a client's query to g, which is nil if the group does not exist.
func (p *Port) ask(g Group, group wire.GroupID, id uint64, mode wire.QueryMode, of request.Query) {
	q := clientQueryPool.Get().(*clientQuery)
	q.Query, q.port, q.group, q.id = of, p, group, id
	q.To, q.Callers, q.Anywhere = q, q, p.forwarded[group]
	if g == nil || p.removed(group) { // Answered tells the two apart
		q.Frame.Release()
		q.Answered(&wire.Answer{Status: wire.StatusInvalid}, "")
		return
	}
	g.Ask(&q.Query, mode)
}
