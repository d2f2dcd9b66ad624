package requests

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io"
	"path"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
)

// TestWhileLeading cuts the leader off. Its job must be cancelled, the next leader's job must get a higher epoch, and
// the other nodes must be told.
func TestWhileLeading(t *testing.T) { rig.WithBothStores(t, testWhileLeading) }

func testWhileLeading(t *testing.T, store func(*engine.Config)) {
	c := rig.NewCluster(t, 3, false, store)
	type term struct {
		node  wire.NodeID
		epoch wire.Ballot
		ctx   context.Context
	}
	terms, ended := make(chan term, 100), make(chan error, 3)
	for id, n := range c.Nodes {
		go func() {
			ended <- n.Group(1).WhileLeading(context.Background(), func(ctx context.Context, epoch wire.Ballot) error {
				terms <- term{id, epoch, ctx}
				<-ctx.Done()
				return ctx.Err()
			})
		}()
	}
	first := <-terms
	c.Net.Isolate(first.node, true)
	<-first.ctx.Done()
	second := <-terms
	if second.node == first.node || second.epoch <= first.epoch {
		t.Fatalf("node %d led at epoch %v, and then node %d at %v", first.node, first.epoch, second.node, second.epoch)
	}
	for l := range c.Nodes[6-first.node-second.node].Group(1).Leadership(t.Context()) {
		if l.Epoch >= second.epoch && l.Leader != 0 {
			break
		}
	}
	c.Close()
	for range 3 {
		if err := <-ended; err != engine.ErrClosed {
			t.Errorf("after Close: %v", err)
		}
	}
}

// TestWhileLeadingReturnsError checks that a job's failure is not swallowed.
func TestWhileLeadingReturnsError(t *testing.T) { synctest.Test(t, testWhileLeadingReturnsError) }

func testWhileLeadingReturnsError(t *testing.T) {
	g := rig.NewCluster(t, 1, false, nil).Leader().Group(1)
	if err := g.WhileLeading(t.Context(), func(context.Context, wire.Ballot) error { return io.EOF }); err != io.EOF {
		t.Errorf("got %v, want the job's error", err)
	}
}

// TestEndedContext checks that nothing is begun with a context that has ended, and that the error says so.
func TestEndedContext(t *testing.T) { synctest.Test(t, testEndedContext) }

func testEndedContext(t *testing.T) {
	c := rig.NewCluster(t, 3, false, nil)
	leader := c.Leader()
	g, other := leader.Group(1), rig.ID(c.Followers(leader)[0])
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, proposeErr := g.Propose(ctx, []byte("a"))
	_, queryErr := g.QueryStale(ctx, nil)
	for i, err := range []error{proposeErr, queryErr, g.Barrier(ctx), g.ChangeMembers(ctx, paxos.Change{Remove: other}),
		g.Transfer(ctx, other)} {
		if err != context.Canceled {
			t.Errorf("call %d: %v", i, err)
		}
	}
	c.Propose("b")
	if s := c.Equal(1); s.Commands != 1 || len(g.Members()[0].Members) != 3 {
		t.Errorf("%d commands were executed, and the members are %v", s.Commands, g.Members())
	}
}

// TestReplicatedTime checks that a batch has the leader's time, and that a client cannot set it. The simulator checks
// that replicas agree on the time, and that it never goes backwards.
func TestReplicatedTime(t *testing.T) { synctest.Test(t, testReplicatedTime) }

func testReplicatedTime(t *testing.T) {
	c := rig.NewCluster(t, 1, false, func(c *engine.Config) {
		c.NewStateMachine = func(wire.GroupID) engine.StateMachine { return &rig.TimeTeller{} }
	})
	forged := wire.GetCopy(wire.Directive{Kind: wire.DirectiveTime, Value: 1 << 62}.Append(nil))
	if err := c.Leader().Group(1).ProposeBlock(forged, engine.CompletionFunc(func(*engine.Result) {})); !errors.Is(err,
		engine.ErrInvalid) {
		t.Errorf("a client's time: %v", err)
	}
	before := time.Now().UnixNano()
	if got, _ := strconv.ParseInt(c.Propose("a"), 10, 64); got < before || got > time.Now().UnixNano() {
		t.Errorf("the batch has time %d, but was proposed after %d", got, before)
	}
}

// TestSnapshotAndBackup checks that both cover the last acknowledged write, and that the backup holds an intact
// snapshot and is marked as complete.
func TestSnapshotAndBackup(t *testing.T) { rig.WithBothStores(t, testSnapshotAndBackup) }

func testSnapshotAndBackup(t *testing.T, store func(*engine.Config)) {
	c := rig.NewCluster(t, 3, false, store)
	c.Propose("a")
	info, err := c.Leader().Group(1).Snapshot(t.Context())
	if err != nil || info.Slot == 0 || info.Size == 0 {
		t.Fatalf("snapshot %+v: %v", info, err)
	}
	c.Propose("b")
	var file bytes.Buffer
	groups, err := c.Nodes[rig.ID(c.Leader())%3+1].Backup(t.Context(), &file)
	if err != nil || len(groups) != 1 || groups[0].Slot <= info.Slot {
		t.Fatalf("backup %+v after snapshot %+v: %v", groups, info, err)
	}
	r := tar.NewReader(&file)
	for _, want := range []string{"backup.json", snapshot.Name(1, groups[0].Slot), "whole.json"} {
		h, err := r.Next()
		if err != nil || path.Base(h.Name) != want {
			t.Fatalf("entry %+v, want %s: %v", h, want, err)
		}
		if check := snapshot.NewCheck(); path.Ext(want) != ".json" {
			if io.Copy(check, r); check.Err() != nil {
				t.Error(check.Err())
			}
		}
	}
}

// TestReconfigure takes a node through its life in the cluster, and checks the membership that each step returns.
func TestReconfigure(t *testing.T) { synctest.Test(t, testReconfigure) }

func testReconfigure(t *testing.T) {
	c := rig.NewCluster(t, 1, false, func(c *engine.Config) { c.Join = c.Node == 2 })
	g := c.Leader().Group(1)
	c.Members = map[wire.NodeID]string{1: "node-1", 2: "node-2"}
	if _, err := c.Open(2, true, nil); err != nil {
		t.Fatal(err)
	}
	if m, err := g.AddReadReplica(t.Context(), 2, "node-2"); err != nil || m.ReadReplicas[2] != "node-2" {
		t.Fatalf("add: %+v, %v", m, err)
	}
	if m, err := g.AddVoter(t.Context(), 2, "node-2"); err != nil || m.Members[2] != "node-2" || m.ReadReplicas != nil {
		t.Fatalf("promote: %+v, %v", m, err)
	}
	if m, err := g.RemoveMember(t.Context(), 2); err != nil || len(m.Members) != 1 {
		t.Fatalf("remove: %+v, %v", m, err)
	}
	if _, err := g.RemoveMember(t.Context(), 2); !errors.Is(err, engine.ErrMembers) {
		t.Errorf("remove again: %v", err)
	}
}
