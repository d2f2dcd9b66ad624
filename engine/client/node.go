package client

import (
	"context"
	"crypto/tls"
	"fmt"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
)

// Node is a connection to one specific node, which need not be the leader. It is used for administration and for
// auditing a replica's state. It never retries a request. It is safe for concurrent use.
type Node struct {
	cluster wire.ClusterID
	group   wire.GroupID
	addr    string
	conn    *transport.ClientConn

	mu      sync.Mutex
	next    uint64
	waiting map[uint64]nodeCall
	err     error // why the connection ended
}

// nodeCall is a request that awaits its reply.
type nodeCall struct {
	ctx   context.Context
	reply chan nodeReply
}

// nodeDialTimeout limits each step in connecting a Node, which does not retry. It allows for one lost packet.
const nodeDialTimeout = 2 * time.Second

// nodeReply is a decoded reply that owns its memory.
type nodeReply struct {
	kind   wire.Kind
	status wire.Status
	slot   wire.Slot
	body   []byte
}

// DialNode connects to the node at addr. A group of 0 means group 1.
func DialNode(ctx context.Context, addr string, cluster wire.ClusterID, group wire.GroupID) (*Node, error) {
	return NodeConfig{Addr: addr, Cluster: cluster, Group: group}.Dial(ctx)
}

// NodeConfig configures a Node.
type NodeConfig struct {
	Addr    string
	Cluster wire.ClusterID
	Group   wire.GroupID // the default is 1
	TLS     *tls.Config  // see Config.TLS
	AsNode  bool         // TLS has a node's certificate; see transport.ClientConfig

	dialer transport.Dialer // see Config.dialer
}

// Dial connects to the node.
func (c NodeConfig) Dial(ctx context.Context) (*Node, error) {
	n := &Node{cluster: c.Cluster, group: max(c.Group, 1), addr: c.Addr, waiting: make(map[uint64]nodeCall)}
	conn, err := transport.DialClient(ctx, c.Addr,
		transport.ClientConfig{Cluster: c.Cluster, TLS: c.TLS, AsNode: c.AsNode, DialTimeout: nodeDialTimeout,
			Dialer: c.dialer},
		func(c *transport.ClientConn) transport.ClientHandler {
			n.conn = c
			return (*nodeHandler)(n)
		})
	if err != nil {
		return nil, fmt.Errorf("client: %w", err)
	}
	n.conn = conn
	return n, nil
}

// Admin connects to the node at addr, runs one administrative operation on group 1, and returns the JSON response. The
// operations include "status", "metrics", "metrics?reset=1", "members", "members add N=ADDR", "members remove N" and
// "members move N=ADDR". If the node refuses, Admin returns the node's response together with an error, usually
// ErrInvalid.
func Admin(ctx context.Context, addr string, cluster wire.ClusterID, op string) ([]byte, error) {
	return AdminGroup(ctx, addr, cluster, 1, op)
}

// AdminGroup is like Admin, but for the given group.
func AdminGroup(ctx context.Context, addr string, cluster wire.ClusterID, group wire.GroupID, op string) ([]byte, error) {
	n, err := DialNode(ctx, addr, cluster, group)
	if err != nil {
		return nil, err
	}
	defer n.Close()
	return n.Admin(ctx, op)
}

// Admin runs one administrative operation and returns the JSON response.
func (n *Node) Admin(ctx context.Context, op string) ([]byte, error) {
	return n.AdminOf(ctx, n.group, op)
}

// AdminOf is like Admin, but for the given group. It uses the same connection.
func (n *Node) AdminOf(ctx context.Context, group wire.GroupID, op string) ([]byte, error) {
	if len(op) > wire.AdminBytesMax {
		return nil, fmt.Errorf("%w: operation of %d bytes", ErrTooLarge, len(op))
	}
	r, err := n.ask(ctx, wire.KindAdminReply, func(f *wire.Buffer, id uint64) {
		wire.AppendControl(f, n.cluster, group, 0, &wire.Control{Kind: wire.KindAdmin, Request: id, Text: []byte(op)})
	})
	if err == nil && r.status != wire.StatusOK {
		err = fmt.Errorf("%w: %s: %.200s", statusError(r.status), n.addr, r.body)
	}
	return r.body, err
}

// Welcome asks the node for its identity and its view of the cluster, including the leader.
func (n *Node) Welcome(ctx context.Context) (Welcome, error) {
	r, err := n.ask(ctx, wire.KindWelcome, func(f *wire.Buffer, id uint64) {
		wire.AppendControl(f, n.cluster, n.group, 0, &wire.Control{Kind: wire.KindHello, Request: id})
	})
	if err != nil {
		return Welcome{}, err
	}
	return parseWelcomeText(r.status, r.body)
}

// Query queries this node's state machine. The answer reflects every slot up to the returned one. Only the leader
// answers a linearizable query; other nodes return ErrNotLeader.
func (n *Node) Query(ctx context.Context, req []byte, mode wire.QueryMode) (answer []byte, slot wire.Slot, err error) {
	return n.QueryOf(ctx, n.group, req, mode)
}

// QueryOf is like Query, but for the given group. It uses the same connection.
func (n *Node) QueryOf(ctx context.Context, group wire.GroupID, req []byte, mode wire.QueryMode) (answer []byte,
	slot wire.Slot, err error) {
	if len(req) > wire.QueryBytesMax {
		return nil, 0, fmt.Errorf("%w: query of %d bytes", ErrTooLarge, len(req))
	}
	all := wire.Withdrawal{Index: -1}
	r, err := n.ask(ctx, wire.KindAnswer, func(f *wire.Buffer, id uint64) {
		all.Request = id
		wire.AppendQuery(f, n.cluster, group, &wire.Query{Request: id, Mode: mode, Body: req})
	})
	switch {
	case err != nil:
		n.conn.Send(all.Encode(n.cluster, group))
	case r.status == wire.StatusInvalid:
		err = fmt.Errorf("%s: %w", n.addr, newQueryError(r.body))
	case r.status != wire.StatusOK:
		err = fmt.Errorf("%w: %s: %.200s", statusError(r.status), n.addr, r.body)
	}
	return r.body, r.slot, err
}

// Close closes the connection. Pending calls return an error.
func (n *Node) Close() error {
	_ = n.conn.Close() // Close never fails
	<-n.conn.Done()
	return nil
}

// ask sends a request and waits for a reply of the given kind. The write callback encodes the request.
func (n *Node) ask(ctx context.Context, kind wire.Kind, write func(f *wire.Buffer, id uint64)) (nodeReply, error) {
	if err := ctx.Err(); err != nil {
		return nodeReply{}, fmt.Errorf("client: %s: %w", n.addr, err)
	}
	ch := make(chan nodeReply, 1)
	n.mu.Lock()
	if n.err != nil {
		n.mu.Unlock()
		return nodeReply{}, n.err
	}
	n.next++
	id := n.next
	n.waiting[id] = nodeCall{ctx, ch}
	n.mu.Unlock()
	defer func() {
		n.mu.Lock()
		delete(n.waiting, id)
		n.mu.Unlock()
	}()
	f := wire.Get(256)
	write(f, id)
	n.conn.Send(f) // if Send fails, the connection is closing, which the select detects
	select {
	case r := <-ch:
		await.Progress(ctx)
		if r.kind != kind {
			return nodeReply{}, fmt.Errorf("client: %s: received %v, want %v", n.addr, r.kind, kind)
		}
		return r, nil
	case <-n.conn.Done():
		n.mu.Lock()
		defer n.mu.Unlock()
		return nodeReply{}, n.err
	case <-ctx.Done():
		return nodeReply{}, fmt.Errorf("client: %s: %w", n.addr, ctx.Err())
	}
}

// nodeHandler is the receiving side of a Node.
type nodeHandler Node

// Frame implements transport.ClientHandler.
func (h *nodeHandler) Frame(f *wire.Buffer) {
	defer f.Release()
	id, r, err := decodeNodeReply(f.Bytes())
	if err != nil {
		_ = h.conn.Close() // Close never fails
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if call, ok := h.waiting[id]; ok {
		delete(h.waiting, id)
		call.reply <- r
	}
}

// Arriving implements transport.SlowFrameHandler. Any reply may be queued behind the frame, so it counts for all calls.
func (h *nodeHandler) Arriving(wire.Header) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, call := range h.waiting {
		await.Progress(call.ctx)
	}
}

// Closed implements transport.ClientHandler.
func (h *nodeHandler) Closed(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.err = fmt.Errorf("client: %s: %w", h.addr, err)
}

// decodeNodeReply decodes the reply to a Node's request and copies its body.
func decodeNodeReply(frame []byte) (id uint64, r nodeReply, err error) {
	head, err := wire.ParseHeader(frame)
	if err != nil {
		return 0, r, err
	}
	r.kind = head.Kind
	if head.Kind == wire.KindAnswer {
		var a wire.Answer
		if err := wire.DecodeAnswer(frame, &a); err != nil {
			return 0, r, err
		}
		r.status, r.slot, r.body = a.Status, a.Slot, append([]byte(nil), a.Body...)
		return a.Request, r, nil
	}
	var m wire.Control
	if err := wire.DecodeControl(frame, &m); err != nil {
		return 0, r, err
	}
	r.status, r.body = m.Status, append([]byte(nil), m.Text...)
	return m.Request, r, nil
}
