package kvclient

import (
	"iter"
	"testing"

	"github.com/paxbench/paxbench/engine/client"
)

// A watch that knew only the configured address would end with that node, although the cluster still has a quorum.
func TestWatchMovesToDiscoveredMember(t *testing.T) {
	cluster, dial := start(t, 3)
	ctx, writer := t.Context(), dial()
	must(writer.Put(ctx, "k", nil))
	c := must(Dial(ctx, client.Config{Cluster: 7, Addrs: []string{cluster.Members[1]}}))
	defer c.Close()
	next, stop := iter.Pull2(c.Watch(ctx, "k"))
	defer stop()
	if _, err, _ := next(); err != nil {
		t.Fatal(err)
	}
	cluster.Stop(1)
	version := must(writer.Put(ctx, "k", nil))
	if e, err, _ := next(); err != nil || e.Version != version {
		t.Fatalf("got version %d, %v; want %d", e.Version, err, version)
	}
}
