package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/paxbench/paxbench/wire"
)

// TestClusterUUIDChanges checks that a client fails with ErrFoundedAnew when the cluster UUID changes. Its session ID
// may belong to another client in the new cluster, so it could otherwise receive that client's results or wait forever.
func TestClusterUUIDChanges(t *testing.T) { synctest.Test(t, testClusterUUIDChanges) }

func testClusterUUIDChanges(t *testing.T) {
	c := newFakeCluster(t, 1)
	c.clusterUUID = "a"
	cl := dial(t, testConfig(c))
	ctx := context.Background()
	if _, err := cl.Do(ctx, []byte("one")); err != nil {
		t.Fatal(err)
	}
	c.mu.Lock()
	c.clusterUUID = "b"
	c.script = func(n *fakeNode, kind wire.Kind, blk wire.Block) action { return cutBefore }
	c.mu.Unlock()
	if _, err := cl.Do(ctx, []byte("two")); !errors.Is(err, ErrFoundedAnew) || !errors.Is(err, ErrUnknown) {
		t.Errorf("a command that was in flight: %v", err)
	}
	if _, err := cl.Do(ctx, []byte("three")); !errors.Is(err, ErrFoundedAnew) || MayBeDone(err) {
		t.Errorf("the next command: %v", err)
	}
	if _, err := cl.Query(ctx, []byte("q"), wire.QueryLinearizable); !errors.Is(err, ErrFoundedAnew) {
		t.Errorf("a query: %v", err)
	}
	c.mu.Lock()
	c.script = nil
	opens := c.opens
	c.mu.Unlock()
	again := dial(t, testConfig(c))
	if _, err := again.Do(ctx, []byte("four")); err != nil {
		t.Errorf("a new client: %v", err)
	}
	if opens != 1 {
		t.Errorf("the old client has opened %d sessions", opens)
	}
}
