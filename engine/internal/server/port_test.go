package server

import (
	"bytes"
	"testing"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/wire"
)

// testNode is a node with one group, and a client's connection to it. The embedded interfaces cover the calls that
// must not happen.
type testNode struct {
	Host
	role     certs.Role
	sent     [][]byte
	closed   bool
	proposed int
}

func (n *testNode) HasRoom(int) bool { return true }
func (n *testNode) Role() certs.Role { return n.role }
func (n *testNode) Close() error     { n.closed = true; return nil }

func (n *testNode) Send(f *wire.Buffer) bool {
	n.sent = append(n.sent, bytes.Clone(f.Bytes()))
	f.Release()
	return true
}

func (n *testNode) Group(id wire.GroupID) Group {
	if id != 1 {
		return nil
	}
	return testGroup{n: n}
}

type testGroup struct {
	Group
	n *testNode
}

func (g testGroup) Propose(f *wire.Buffer, _ wire.Block, _ uint64, done api.Completion) wire.Status {
	g.n.proposed++
	f.Release()
	done.Complete(&api.Result{Reply: wire.Reply{Empty: true}})
	return wire.StatusOK
}

func (testGroup) Feed(*request.Feed) bool { return true }

func (n *testNode) Go(fn func()) bool { fn(); return true }

func (n *testNode) open() *Port { return New(Config{Cluster: 7, Node: 1, Groups: 1}, n).Open(n) }

// TestProposeIsChecked checks that a block reaches a group only if the client may send it, and that every request gets
// a reply with its own ID.
func TestProposeIsChecked(t *testing.T) {
	command := wire.AppendCommand(wire.AppendBlockHeader(nil, 0, 0, 0, 1, 2), []byte("x"))
	for name, c := range map[string]struct {
		role  certs.Role
		group wire.GroupID
		block []byte
		want  wire.Status
	}{
		"a writer":       {certs.Write, 1, command, wire.StatusOK},
		"a reader":       {certs.Read, 1, command, wire.StatusForbidden},
		"no such group":  {certs.Write, 2, command, wire.StatusInvalid},
		"a cluster UUID": {certs.Admin, 1, wire.Directive{Kind: wire.DirectiveUUID, Value: wire.FoundingMin, Arg: uint8(wire.FoundingAnew)}.Append(nil), wire.StatusInvalid},
	} {
		n := &testNode{role: c.role}
		f := wire.NewPropose(len(c.block))
		f.Append(c.block)
		wire.SealPropose(f, 7, c.group, 42, 0)
		n.open().Frame(f)
		var r wire.Reply
		if len(n.sent) != 1 || wire.DecodeReply(n.sent[0], &r) != nil || r.Request != 42 || r.Status != c.want ||
			(n.proposed == 1) != (c.want == wire.StatusOK) {
			t.Errorf("%s: %d proposed, %d replies, %+v", name, n.proposed, len(n.sent), r)
		}
	}
}

// TestAdminIsChecked checks that forbidden and malformed operations are rejected before they reach the group.
func TestAdminIsChecked(t *testing.T) {
	for _, c := range []struct {
		role certs.Role
		op   string
		want wire.Status
	}{
		{certs.Write, "members remove 2", wire.StatusForbidden},
		{certs.Write, "transfer 2", wire.StatusForbidden},
		{certs.Read, "bootstrap", wire.StatusForbidden},
		{certs.Write, "bootstrap", wire.StatusForbidden},
		{certs.Read, "metrics?reset=1", wire.StatusForbidden},
		{certs.Admin, "members remove two", wire.StatusInvalid},
		{certs.Admin, "transfer 0", wire.StatusInvalid},
		{certs.Admin, "backup all", wire.StatusInvalid},
		{certs.Admin, "deliver?from=1", wire.StatusInvalid},
		{certs.Admin, "nonsense", wire.StatusInvalid},
	} {
		n := &testNode{role: c.role}
		f := wire.Get(256)
		wire.AppendControl(f, 7, 1, 0, &wire.Control{Kind: wire.KindAdmin, Request: 42, Text: []byte(c.op)})
		n.open().Frame(f)
		var r wire.Control
		if len(n.sent) != 1 || wire.DecodeControl(n.sent[0], &r) != nil || r.Request != 42 || r.Status != c.want {
			t.Errorf("%q with role %v: %d replies, %v %s", c.op, c.role, len(n.sent), r.Status, r.Text)
		}
	}
}

// TestReceipts checks that a block that arrives slowly is confirmed. Other frames may come from a client.Node, which
// would take a Reply for a protocol violation.
func TestReceipts(t *testing.T) {
	n := &testNode{}
	p := New(Config{Cluster: 7, Node: 1}, n).Open(n)
	p.Arriving(wire.Header{Kind: wire.KindQuery, Group: 1})
	p.Arriving(wire.Header{Kind: wire.KindPropose, Group: 1})
	var r wire.Reply
	if len(n.sent) != 1 || wire.DecodeReply(n.sent[0], &r) != nil || r.Request != wire.ReceiptRequest {
		t.Errorf("sent %q", n.sent)
	}
}
