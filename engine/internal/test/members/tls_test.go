package members

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// ask connects as a client, sends a frame, and returns the status of the answer.
func ask(addr string, c *tls.Config, frame func(f *wire.Buffer)) (wire.Status, error) {
	answers := &firstAnswer{frames: make(chan wire.Status, 1), closed: make(chan error, 1)}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	conn, err := transport.DialClient(ctx, addr,
		transport.ClientConfig{Cluster: 77, TLS: c, DialTimeout: 5 * time.Second},
		func(*transport.ClientConn) transport.ClientHandler { return answers })
	if err != nil {
		return 0, err
	}
	defer func() { conn.Close(); <-conn.Done() }()
	f := wire.Get(256)
	frame(f)
	conn.Send(f)
	select {
	case s := <-answers.frames:
		return s, nil
	case err := <-answers.closed:
		return 0, err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// firstAnswer is a client handler that reports the status of the first response.
type firstAnswer struct {
	frames chan wire.Status
	closed chan error
}

func (a *firstAnswer) Frame(f *wire.Buffer) {
	defer f.Release()
	var r wire.Reply
	var m wire.Control
	var q wire.Answer
	status := wire.StatusUnknown
	if wire.DecodeReply(f.Bytes(), &r) == nil {
		status = r.Status
	} else if wire.DecodeControl(f.Bytes(), &m) == nil {
		status = m.Status
	} else if wire.DecodeAnswer(f.Bytes(), &q) == nil {
		status = q.Status
	}
	select {
	case a.frames <- status:
	default:
	}
}

func (a *firstAnswer) Closed(err error) { a.closed <- err }

func adminFrame(op string) func(f *wire.Buffer) {
	return func(f *wire.Buffer) {
		wire.AppendControl(f, 77, 1, 0, &wire.Control{Kind: wire.KindAdmin, Request: 1, Text: []byte(op)})
	}
}

func openFrame(f *wire.Buffer) {
	p := wire.NewPropose(wire.BlockHeaderSize)
	defer p.Release()
	p.SetBytes(wire.AppendBlockHeader(p.Bytes(), 0, 1, 0, 0, 0))
	wire.SealPropose(p, 77, 1, 1, 0)
	f.Append(p.Bytes())
}

func queryFrame(f *wire.Buffer) {
	wire.AppendQuery(f, 77, 1, &wire.Query{Request: 1, Mode: wire.QueryStale, Body: []byte("a")})
}

// TestTLSRoles checks that each role may perform only its own operations, and that a client with a missing, expired or
// wrong certificate is rejected with the reason.
func TestTLSRoles(t *testing.T) {
	a := rig.NewAuthority(t)
	c := rig.NewCluster(t, 3, true, func(c *engine.Config) { c.TLS = a.Holds(certs.Identity{Node: c.Node}, time.Hour) })
	c.Propose("a")
	c.Equal(1)
	addr := c.Leader().Addr().String()
	as := func(r certs.Role) *tls.Config { return a.Holds(certs.Identity{Role: r}, time.Hour) }
	operations := []func(f *wire.Buffer){queryFrame, adminFrame("status"), openFrame, adminFrame("metrics?reset=1"),
		adminFrame("members remove 9")}
	for role, allowed := range map[certs.Role]int{certs.Read: 2, certs.Write: 4, certs.Admin: 5} {
		for i, op := range operations {
			s, err := ask(addr, as(role), op)
			if err != nil || (s == wire.StatusForbidden) != (i >= allowed) {
				t.Errorf("role %v, operation %d: %v, %v", role, i, s, err)
			}
		}
	}
	nobody := as(certs.Write).Clone()
	nobody.GetConfigForClient, nobody.Certificates = nil, nil
	for reason, config := range map[transport.Reject]*tls.Config{
		transport.RejectPlain:   nil,
		transport.RejectNoCert:  nobody,
		transport.RejectExpired: a.Holds(certs.Identity{Role: certs.Write}, -time.Minute),
		transport.RejectAuthority: rig.WithRoots(rig.NewAuthority(t).Holds(certs.Identity{Role: certs.Write}, time.Hour),
			as(certs.Write)),
		transport.RejectIdentity: a.Holds(certs.Identity{Node: 2}, time.Hour),
	} {
		_, err := ask(addr, config, adminFrame("status"))
		var denied *transport.DeniedError
		if !errors.As(err, &denied) || denied.Reason != reason || !strings.Contains(err.Error(), ": ") {
			t.Errorf("%v: %v", reason, err)
		}
	}
	if _, err := ask(addr, rig.NewAuthority(t).Holds(certs.Identity{Role: certs.Write}, time.Hour),
		adminFrame("status")); !errors.Is(err, certs.ErrAuthority) {
		t.Errorf("a client trusts a node of another authority: %v", err)
	}
}

// TestTLSWithPlainNode checks that a TLS client gets a clear error from a node that does not use TLS.
func TestTLSWithPlainNode(t *testing.T) {
	c := rig.NewCluster(t, 1, true, nil)
	c.Propose("a")
	own := rig.NewAuthority(t).Holds(certs.Identity{Role: certs.Write}, time.Hour)
	if _, err := ask(c.Leader().Addr().String(), own, adminFrame("status")); err == nil ||
		!strings.Contains(err.Error(), "does not use TLS") {
		t.Errorf("%v", err)
	}
}

// TestTLSPeers checks that neither a client's certificate nor another node's can be used to connect as a member.
func TestTLSPeers(t *testing.T) {
	a := rig.NewAuthority(t)
	c := rig.NewCluster(t, 3, true, func(c *engine.Config) { c.TLS = a.Holds(certs.Identity{Node: c.Node}, time.Hour) })
	c.Propose("a")
	c.Equal(1)
	c.Stop(3)
	for _, who := range []certs.Identity{{Role: certs.Admin}, {Node: 2}} {
		count := func() (n uint64) {
			for _, id := range []wire.NodeID{1, 2} {
				n += rig.Parts(c.Nodes[id]).TCP.Stats().Rejected[transport.RejectIdentity]
			}
			return n
		}
		before := count()
		impostor, err := transport.Listen(transport.Config{Self: 3, Cluster: 77, Addr: "127.0.0.1:0", Peers: c.Members,
			TLS: a.Holds(who, time.Hour), Logger: c.Logger})
		if err != nil {
			t.Fatal(err)
		}
		if err := impostor.Serve(func(_ wire.NodeID, f *wire.Buffer) { f.Release() }); err != nil {
			t.Fatal(err)
		}
		testcluster.Eventually(t, fmt.Sprintf("a certificate %v does not speak for node 3", who),
			func() bool { return count() >= before+2 })
		if s := impostor.Stats(); s.Connects != 0 {
			t.Errorf("%v: connected %d times", who, s.Connects)
		}
		impostor.Close()
	}
	if _, err := engine.Open(engine.Config{Node: 1, Cluster: 77, Members: c.Members, Dir: t.TempDir(), Bootstrap: true,
		NewStateMachine: fake.NewTally, TLS: a.Holds(certs.Identity{Node: 2}, time.Hour)}); err == nil ||
		!strings.Contains(err.Error(), "node 1 has a certificate of node 2") {
		t.Errorf("a node starts with another one's certificate: %v", err)
	}
	c.Start(3)
	c.Propose("b")
	c.Equal(1)
}

// TestTLSMoves checks that a running cluster can migrate to TLS one node at a time.
func TestTLSMoves(t *testing.T) {
	a := rig.NewAuthority(t)
	var secure, strict map[wire.NodeID]bool
	c := rig.NewCluster(t, 3, true, func(c *engine.Config) {
		if secure[c.Node] {
			c.TLS, c.PlainToo = a.Holds(certs.Identity{Node: c.Node}, time.Hour), !strict[c.Node]
		}
	})
	c.Propose("before")
	secure, strict = map[wire.NodeID]bool{}, map[wire.NodeID]bool{}
	for _, change := range []map[wire.NodeID]bool{secure, strict} {
		for id := range wire.NodeID(3) {
			change[id+1] = true
			c.Stop(id + 1)
			c.Propose("with two")
			c.Start(id + 1)
			c.Propose("with three")
			c.Equal(1)
		}
	}
	if _, err := ask(c.Leader().Addr().String(), nil, adminFrame("status")); err == nil {
		t.Error("the last step left it plain")
	}
}

// TestTLSRenewed checks that a node picks up a renewed certificate from disk without a restart.
func TestTLSRenewed(t *testing.T) {
	testutil.Long(t)
	a := rig.NewAuthority(t)
	client := a.Holds(certs.Identity{Role: certs.Read}, time.Hour)
	c := rig.NewCluster(t, 1, true, func(c *engine.Config) { c.TLS = a.Holds(certs.Identity{Node: c.Node}, 3*time.Second) })
	c.Propose("a")
	addr := c.Leader().Addr().String()
	if _, err := ask(addr, client, queryFrame); err != nil {
		t.Fatal(err)
	}
	testcluster.Eventually(t, "the certificate ends", func() bool {
		_, err := ask(addr, client, queryFrame)
		return errors.Is(err, certs.ErrExpired)
	})
	a.Holds(certs.Identity{Node: 1}, time.Hour)
	testcluster.Eventually(t, "the new one is used", func() bool {
		_, err := ask(addr, client, queryFrame)
		return err == nil
	})
	testcluster.Eventually(t, "the status says when the new one expires", func() bool {
		left := time.Until(time.Unix(c.Leader().Group(1).Status().CertificateUntil, 0))
		return left > 30*time.Minute && left <= time.Hour
	})
}
