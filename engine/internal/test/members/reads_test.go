package members

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// TestRemovalEndsWaitingRead removes a follower while a read waits there for a slot that the follower will never get. The
// read must fail. Otherwise it would hang, and keep memory that the node's other groups need.
func TestRemovalEndsWaitingRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rig.NewCluster(t, 3, false, nil)
		c.Propose("a")
		c.Equal(1)
		lagging := c.Followers(c.Leader())[0]
		id := rig.ID(lagging)
		c.Net.Filter(func(_, to wire.NodeID, f *wire.Buffer) bool {
			h, _ := wire.ParseHeader(f.Bytes())
			return to != id || h.Kind != wire.KindAccept && h.Kind != wire.KindLearn
		})
		c.Propose("b")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		ended := make(chan error, 1)
		go func() {
			_, err := lagging.Group(1).Read(ctx, []byte("b"))
			ended <- err
		}()
		select {
		case err := <-ended:
			t.Fatalf("the read has not waited for its slot: %v", err)
		case <-time.After(100 * time.Millisecond):
		}
		c.Must(c.Change(paxos.Change{Remove: id}))
		if err := <-ended; !errors.Is(err, engine.ErrRemoved) {
			t.Errorf("got %v, want ErrRemoved", err)
		}
	})
}
