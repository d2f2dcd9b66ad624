package requests

import (
	"errors"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// TestExpiredIsNotProposed checks that a request whose timeout has passed is rejected as expired and is never executed.
// The tests use a timeout of one nanosecond, which always passes before the loop sees the request.
func TestExpiredIsNotProposed(t *testing.T) {
	c := rig.NewCluster(t, 3, true, nil)
	leader := c.Leader()
	cl := rig.DialRaw(t, leader.Addr().String())
	session := cl.Propose(1, 1, 0, 99).Session
	cl.Propose(1, 2, session, 1, "a")
	before := leader.Group(1).Status()
	late := fake.EncodeBlock(session, 2, 2, "late")
	f := wire.NewPropose(late.Len())
	f.Append(late.Bytes())
	wire.SealPropose(f, 77, 1, 3, 1)
	cl.Conn.Send(f)
	if r := cl.Reply(); r.Status != wire.StatusExpired || r.Request != 3 || r.Slot != 0 {
		t.Errorf("%+v", r)
	}
	answer := make(chan error, 1)
	err := leader.Group(1).ProposeBlockWithin(late, time.Nanosecond,
		engine.CompletionFunc(func(r *engine.Result) { answer <- r.Err() }))
	if err != nil {
		t.Fatal(err)
	}
	if err := <-answer; !errors.Is(err, engine.ErrExpired) || errors.Is(err, engine.ErrUnknown) {
		t.Errorf("%v", err)
	}
	for _, mode := range []wire.QueryMode{wire.QueryLinearizable, wire.QueryStale} {
		q := wire.Get(128)
		wire.AppendQuery(q, 77, 1, &wire.Query{Request: 5, Mode: mode, Patience: 1, Body: []byte("sum")})
		cl.Conn.Send(q)
		q = cl.Next(wire.KindAnswer)
		var a wire.Answer
		if err := wire.DecodeAnswer(q.Bytes(), &a); err != nil || a.Status != wire.StatusExpired {
			t.Errorf("mode %d: %+v %v", mode, a, err)
		}
		q.Release()
	}
	if m := leader.Group(1).Metrics(); m.Expired != 4 {
		t.Errorf("%d expired, want 4", m.Expired)
	}
	// The expired block was not executed, so its sequence number is still free.
	if r := cl.Propose(1, 4, session, 2, "b"); r.Status != wire.StatusOK || r.Count != 1 {
		t.Errorf("%+v", r)
	}
	if after := leader.Group(1).Status(); after.Commands != before.Commands+1 {
		t.Errorf("%d commands, before %d", after.Commands, before.Commands)
	}
}

// TestClientProtocol exercises each kind of client request over a real connection. Responses must carry the request ID,
// the fields that the client library needs, and the right error status.
func TestClientProtocol(t *testing.T) {
	c := rig.NewCluster(t, 3, true, nil)
	leader := c.Leader()
	var follower *engine.Node
	testcluster.Eventually(t, "a follower that knows the leader", func() bool {
		follower = c.Followers(leader)[0]
		return follower.Group(1).Status().Leader == rig.ID(leader)
	})
	cl := rig.DialRaw(t, leader.Addr().String())

	var w engine.Welcome
	if cl.Control(wire.KindHello, wire.KindWelcome, 1, "", &w); w.Node != rig.ID(leader) || w.Leader != rig.ID(leader) ||
		len(w.Members) != 3 || w.Groups != 1 {
		t.Errorf("%+v", w)
	}
	opened := cl.Propose(1, 1, 0, 99)
	if opened.Status != wire.StatusOK || opened.Session == 0 || opened.Request != 1 {
		t.Fatalf("%+v", opened)
	}
	r := cl.Propose(1, 2, opened.Session, 1, "a", "b")
	it := r.Iter()
	if p, _ := it.Next(); r.Status != wire.StatusOK || r.Request != 2 || r.Count != 2 || r.First != 1 ||
		r.Session != opened.Session || r.Slot == 0 || string(p) != "a:1" {
		t.Fatalf("%+v", r)
	}
	if again := cl.Propose(1, 3, opened.Session, 1, "a", "b"); again.Request != 3 || again.Slot != r.Slot ||
		again.Index != r.Index || string(again.Results) != string(r.Results) {
		t.Errorf("retry: %+v, first %+v", again, r)
	}
	if g := cl.Propose(2, 4, 0, 0, "x"); g.Status != wire.StatusInvalid || g.Request != 4 {
		t.Errorf("group 2: %+v", g)
	}
	if g := cl.Propose(1, 5, opened.Session+1, 1, "x"); g.Status != wire.StatusSessionGone {
		t.Errorf("no such session: %+v", g)
	}
	if a := cl.Query(1, wire.QueryLinearizable, "a"); a.Status != wire.StatusOK || string(a.Body) != "1" ||
		a.Slot < r.Slot {
		t.Errorf("query: %+v", a)
	}
	if a := cl.Query(1, wire.QueryStale, "fail"); a.Status != wire.StatusInvalid || string(a.Body) != "told to fail" {
		t.Errorf("failing query: %+v", a)
	}
	if a := cl.Query(9, wire.QueryStale, "a"); a.Status != wire.StatusInvalid {
		t.Errorf("query of group 9: %+v", a)
	}
	var s engine.Status
	if st := cl.Control(wire.KindAdmin, wire.KindAdminReply, 1, "status", &s); st != wire.StatusOK ||
		s.Role != "leader" || s.Commands != 2 || s.Sessions != 1 || s.StateHash == "" {
		t.Errorf("%v %+v", st, s)
	}
	var m engine.Metrics
	cl.Control(wire.KindAdmin, wire.KindAdminReply, 1, "metrics?reset=1", &m)
	if m.Repeats != 1 || m.Refused != 1 || m.Quorum.Count == 0 || m.Fsyncs == 0 || m.NetBytesSent == 0 {
		t.Errorf("%+v", m)
	}
	counted := m.Quorum.Count
	if cl.Control(wire.KindAdmin, wire.KindAdminReply, 1, "metrics", &m); m.Quorum.Count >= counted {
		// The count need not be 0, because the leader may have proposed the cluster UUID after the reset.
		t.Errorf("after the reset: %+v", m.Quorum)
	}
	var e map[string]string
	if st := cl.Control(wire.KindAdmin, wire.KindAdminReply, 1, "explode", &e); st != wire.StatusInvalid ||
		e["error"] == "" {
		t.Errorf("%v %v", st, e)
	}
	if st := cl.Control(wire.KindAdmin, wire.KindAdminReply, 8, "status", &e); st != wire.StatusInvalid {
		t.Errorf("status of group 8: %v", st)
	}

	fc := rig.DialRaw(t, follower.Addr().String())
	if r := fc.Propose(1, 7, 0, 0, "x"); r.Status != wire.StatusNotLeader || r.Leader != rig.ID(leader) ||
		r.Request != 7 {
		t.Errorf("follower: %+v", r)
	}
	if a := fc.Query(1, wire.QueryLinearizable, "a"); a.Status != wire.StatusNotLeader || a.Leader != rig.ID(leader) {
		t.Errorf("follower: %+v", a)
	}
}

// TestSenselessClient checks that the node survives unexpected frame kinds, and malformed blocks inside valid frames.
func TestSenselessClient(t *testing.T) {
	c := rig.NewCluster(t, 1, true, nil)
	addr := c.Leader().Addr().String()
	cut := func(f *wire.Buffer) {
		t.Helper()
		cl := rig.DialRaw(t, addr)
		cl.Conn.Send(f)
		select {
		case <-cl.Ended:
		case <-time.After(30 * time.Second):
			t.Error("the connection stays open")
		}
	}
	f := wire.NewPropose(64)
	f.Append(wire.AppendBlockHeader(nil, 0, 0, 0, 1, 10)) // a block header without its commands
	wire.SealPropose(f, 77, 1, 3, 0)
	cut(f)
	f = wire.Get(128)
	wire.AppendControl(f, 77, 1, 0, &wire.Control{Kind: wire.KindWelcome, Text: []byte("{}")})
	cut(f)
	cl := rig.DialRaw(t, addr)
	// The commands in this block claim to be longer than the block. The engine accepts it anyway, and every replica's
	// state machine sees the same nil commands.
	body := []byte{200, 200, 200, 200}
	f = wire.NewPropose(64)
	f.Append(wire.AppendBlockHeader(nil, 0, 0, 0, 3, len(body)))
	f.Append(body)
	wire.SealPropose(f, 77, 1, 4, 0)
	cl.Conn.Send(f)
	if r := cl.Reply(); r.Status != wire.StatusOK || r.Count != 3 {
		t.Errorf("%+v", r)
	}
	c.Propose("still here")
}
