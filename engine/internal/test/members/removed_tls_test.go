package members

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// A removed node's certificate is still valid. No member may tell it anything but its removal: not on a connection or in a
// subscription from before, and not after the log with the removal is gone.
func TestRemovedCertificate(t *testing.T) {
	ca := rig.NewAuthority(t)
	c := rig.NewCluster(t, 3, true, func(c *engine.Config) {
		c.TLS = ca.Holds(certs.Identity{Node: c.Node}, time.Hour)
		c.SnapshotBytes = 4 << 10
		c.RetainBytes = 4 << 10
	})
	dial := func(as, to wire.NodeID) *client.Node {
		conn, err := client.NodeConfig{Addr: c.Members[to], Cluster: 77, AsNode: true,
			TLS: ca.Holds(certs.Identity{Node: as}, time.Hour)}.Dial(t.Context())
		c.Must(err)
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	check := func(what string, err error) {
		t.Helper()
		if !errors.Is(err, client.ErrForbidden) || !strings.Contains(err.Error(), "node 3 was removed") {
			t.Errorf("%s: %v", what, err)
		}
	}
	refused := func(conn *client.Node) {
		t.Helper()
		_, err := conn.Welcome(t.Context())
		check("Hello", err)
		for _, group := range []wire.GroupID{1, 9} {
			_, _, err = conn.QueryOf(t.Context(), group, nil, wire.QueryStale)
			check("a query", err)
			for _, op := range []string{"status", "members", "metrics", "deliver?from=1&after=0", "await x", "backup open"} {
				_, err = conn.AdminOf(t.Context(), group, op)
				check(op, err)
			}
		}
	}

	c.Propose("before")
	early := []*client.Node{dial(3, 1), dial(3, 2)}
	_, err := early[0].Admin(t.Context(), "status")
	c.Must(err)
	later := c.Equal(1).Applied + 200 // beyond the no-ops of the change
	subscriber := dial(3, 1)
	delivered := make(chan error, 2)
	for range cap(delivered) { // the second is refused once the first is waiting
		go func() {
			_, err := subscriber.Admin(t.Context(), fmt.Sprintf("deliver?from=%d&after=0", later))
			delivered <- err
		}()
	}
	if err := <-delivered; !errors.Is(err, client.ErrBusy) {
		t.Fatal(err)
	}
	_, err = c.Nodes[1].Group(1).EnsureMembers(t.Context(), paxos.Change{Remove: 3})
	c.Must(err)
	c.Halt(3)
	testcluster.Eventually(t, "the subscriber's slot is chosen", func() bool {
		for range 20 {
			c.Propose("after")
		}
		return c.Equal(1).Applied > later
	})
	check("the earlier subscription", <-delivered)
	for _, conn := range early {
		refused(conn)
	}

	c.Trimmed(later)
	for _, id := range []wire.NodeID{1, 2} {
		c.Stop(id)
		c.Start(id)
		refused(dial(3, id))
		_, err := dial(3-id, id).Admin(t.Context(), "status")
		c.Must(err)
	}

	cfg := newcomer(t, 3, c.Members[1])
	cfg.TLS = ca.Holds(certs.Identity{Node: 3}, time.Hour)
	awaitReady(t, openForTest(t, cfg), "node 3 was removed")
}
