package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/offline"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// fakeNode is a node with two groups that answers backup requests. It ignores the requested slot and always offers its
// current state, even if that is too old.
type fakeNode struct {
	uuid     string
	slots    [2]wire.Slot // the applied slot of each group
	confirms bool         // whether the node answers linearizable queries
	follows  wire.NodeID  // the leader that the node reports; the default is node 3
	hangs    string       // the node never answers requests that start with this prefix
	slowOnce bool         // the node does not answer the first request for a snapshot

	takes, works, freezes time.Duration // after this long, the snapshot is ready, progress ends, and all answers end

	t    *testing.T
	id   wire.NodeID
	mode string
	born time.Time
	left []byte // the rest of the snapshot that is being downloaded
	sent int
}

func (n *fakeNode) Close() error { return nil }

func (n *fakeNode) QueryOf(_ context.Context, g wire.GroupID, _ []byte, mode wire.QueryMode) ([]byte, wire.Slot, error) {
	if mode == wire.QueryLinearizable && !n.confirms {
		return nil, 0, client.ErrNotLeader
	}
	return nil, n.slots[g-1], client.ErrInvalid
}

func (n *fakeNode) AdminOf(ctx context.Context, g wire.GroupID, op string) ([]byte, error) {
	if strings.HasPrefix(op, adminapi.DigestOp) {
		return nil, client.ErrInvalid
	}
	next := op == "backup next"
	slow := op != "status" && n.slowOnce
	if slow {
		n.slowOnce = false
	}
	age := time.Since(n.born)
	if n.hangs != "" && strings.HasPrefix(op, n.hangs) && (!next || n.sent > 0) || slow ||
		n.freezes > 0 && age > n.freezes {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if op == "status" {
		return json.Marshal(engine.Status{Node: n.id, Mode: n.mode, Leader: cmp.Or(n.follows, 3),
			SnapshotProgress: uint64(min(age, n.works))})
	}
	select {
	case <-time.After(n.takes - age):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if next {
		piece := n.left[:min(len(n.left), 50)]
		n.left, n.sent = n.left[len(piece):], n.sent+1
		return piece, nil
	}
	b := engine.Backup{Cluster: 7, Group: g, Groups: 2, Node: n.id, Mode: n.mode, Slot: n.slots[g-1]}
	if b.Slot > 0 {
		file, _, err := snapshot.Write(nil, n.t.TempDir(), snapshot.Meta{Cluster: 7, Group: g, Slot: b.Slot},
			func(io.Writer) error { return nil })
		if err != nil {
			return nil, err
		}
		if n.left, err = os.ReadFile(file); err != nil {
			return nil, err
		}
		b.Size = uint64(len(n.left))
	}
	return json.Marshal(b)
}

// copyFakes takes a backup of the fake nodes and reads it back. It returns text that lists the node and slot from which
// each group was copied, or the error message if the backup failed.
func copyFakes(t *testing.T, mode string, nodes []fakeNode) (got string) {
	synctest.Test(t, func(t *testing.T) { got = copyFakesWith(t.Context(), t, mode, nodes, t.Logf) })
	return got
}

func copyFakesWith(ctx context.Context, t *testing.T, mode string, nodes []fakeNode,
	warnf func(string, ...any)) string {
	nodes = append([]fakeNode(nil), nodes...)
	for i := range nodes {
		nodes[i].t, nodes[i].id, nodes[i].mode, nodes[i].born = t, wire.NodeID(i+1), mode, time.Now()
	}
	c := &copier{warnf: warnf, stall: backupStall}
	c.dial = func(context.Context) (sources admin.Conns, _ error) {
		for i := range nodes {
			n := &nodes[i]
			sources = append(sources, &admin.Conn{Session: n, Addr: "fake", Target: true,
				Welcome: client.Welcome{Node: n.id, Groups: 2, Founding: n.uuid}})
		}
		return sources, nil
	}
	var file bytes.Buffer
	err := c.copyAll(ctx, offline.NewBackupWriter(&file))
	backups, files, _, unpackErr := offline.ExtractBackup(&file, t.TempDir(), 2)
	if err != nil {
		if unpackErr == nil {
			t.Error("a failed backup looks complete")
		}
		return err.Error()
	}
	got := ""
	for i, b := range backups {
		if b.Slot > 0 {
			_, err = snapshot.Verify(nil, files[i])
		}
		unpackErr = errors.Join(unpackErr, err)
		got += fmt.Sprintf("node %d slot %d;", b.Node, b.Slot)
	}
	if unpackErr != nil {
		t.Error(unpackErr)
	}
	return got
}

// TestSlowBackup checks that a backup stays with a node that makes progress, because every node that it asks writes its
// whole state. It must print that progress, end at its deadline, and promptly leave a node that stops.
func TestSlowBackup(t *testing.T) {
	t.Parallel()
	const minute, never = time.Minute, 24 * time.Hour
	for name, x := range map[string]struct {
		takes, works, freezes, ends time.Duration
		want                        string
	}{
		"slow":     {30 * minute, never, 0, 30 * minute, "node 1 slot 9;node 1 slot 5;"},
		"too slow": {never, never, 0, 60 * minute, "waiting for node 1"},
		"stuck":    {never, minute, 0, minute + backupStall, "node 2 slot 9;"},
		"frozen":   {never, never, minute, minute + backupStall, "node 2 slot 9;"},
	} {
		synctest.Test(t, func(t *testing.T) {
			now := [2]wire.Slot{9, 5}
			nodes := []fakeNode{{uuid: "a", slots: now, takes: x.takes, works: x.works, freezes: x.freezes},
				{uuid: "a", slots: now}, {uuid: "a", slots: now, confirms: true}}
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			begun, said := time.Now(), ""
			got := copyFakesWith(ctx, t, "multi", nodes, func(f string, a ...any) { said += fmt.Sprintf(f, a...) })
			took, reports := time.Since(begun), strings.Count(said, "is preparing")
			if !strings.Contains(got, x.want) || took < x.ends || took > x.ends+2*time.Second ||
				reports < int(x.ends/backupStall) || reports > int(x.ends/time.Second)/4 {
				t.Errorf("%s: got %q after %v and %d reports, want %q after %v",
					name, got, took, reports, x.want, x.ends)
			}
		})
	}
}

// TestBackupSources checks which node a backup copies, in every mode. It must never take a state that is behind the
// quorum's or belongs to another cluster, and must get past a node that hangs.
func TestBackupSources(t *testing.T) {
	t.Parallel()
	type slots = [2]wire.Slot
	now := slots{9, 5}
	follower, leader := fakeNode{uuid: "a", slots: now}, fakeNode{uuid: "a", slots: now, confirms: true}
	stranger := fakeNode{uuid: "b", slots: slots{99, 99}}
	alone := fakeNode{uuid: "b", slots: slots{99, 99}, confirms: true}
	const (
		from1 = "node 1 slot 9;node 1 slot 5;"
		from2 = "node 2 slot 9;node 2 slot 5;"
		from3 = "node 3 slot 9;node 3 slot 5;"
	)
	for name, c := range map[string]struct {
		nodes []fakeNode
		want  string
	}{
		"healthy":           {[]fakeNode{follower, follower, leader}, from1},
		"behind":            {[]fakeNode{{uuid: "a", slots: slots{8, 5}}, follower, leader}, from2},
		"behind in group 2": {[]fakeNode{{uuid: "a", slots: slots{9, 4}}, follower, leader}, "node 2 slot 5;"},
		"no quorum":         {[]fakeNode{follower, follower}, errNoQuorum.Error()},
		"no UUID":           {[]fakeNode{{slots: slots{99, 99}}, {slots: now}, {slots: now, confirms: true}}, from3},
		"empty group":       {[]fakeNode{{slots: slots{9, 0}, confirms: true}}, "node 1 slot 9;node 1 slot 0;"},

		"another cluster's node": {[]fakeNode{stranger, follower, leader}, from2},
		"two working clusters":   {[]fakeNode{alone, follower, leader}, admin.ErrSeveralClusters.Error()},
		"only the other works":   {[]fakeNode{alone, follower}, admin.ErrSeveralClusters.Error()},

		"hangs at once":  {[]fakeNode{{uuid: "a", slots: now, hangs: "status"}, follower, leader}, from2},
		"hangs in state": {[]fakeNode{{uuid: "a", slots: now, hangs: "backup 9"}, follower, leader}, from2},
		"hangs half way": {[]fakeNode{{uuid: "a", slots: now, hangs: "backup next"}, follower, leader}, from2},
		"all hang":       {[]fakeNode{{uuid: "a", slots: now, confirms: true, hangs: "backup next"}}, "no answer within"},
		"slow snapshot":  {[]fakeNode{{uuid: "a", slots: now, confirms: true, slowOnce: true}}, from1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, mode := range []string{"multi", "basic", "fast"} {
				if got := copyFakes(t, mode, c.nodes); !strings.Contains(got, c.want) {
					t.Errorf("mode %s: got %q, want %q", mode, got, c.want)
				}
			}
		})
	}
	otherLeader := fakeNode{uuid: "a", slots: slots{99, 99}, follows: 1}
	if got := copyFakes(t, "multi", []fakeNode{otherLeader, follower, leader}); got != from2 {
		t.Errorf("a node that follows another leader: %s", got)
	}
}
