package client

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
)

// TestNodeAtCapacity checks that a client rejected by a node at its connection limit backs off, reports the rejection
// instead of "no leader found", and connects once another client has left.
func TestNodeAtCapacity(t *testing.T) {
	f := newFakeCluster(t, 1)
	f.nodes[0].stop()
	f.nodes[0].clientsMax = 1
	f.nodes[0].start(f.nodes[0].addr)
	first := dial(t, testConfig(f))
	cfg := testConfig(f)
	cfg.Timeout = time.Second
	_, err := Dial(context.Background(), cfg)
	var denied *transport.DeniedError
	if !errors.Is(err, ErrTimeout) || !errors.As(err, &denied) || denied.Reason != transport.RejectTotal {
		t.Errorf("Dial to a node at capacity: %v", err)
	}
	calls := func() uint64 { s := f.nodes[0].tcp.Stats(); return s.Rejected[transport.RejectTotal] }
	before := calls()
	if before > 12 {
		t.Errorf("dialed %d times in a second", before)
	}
	cfg.Timeout = 20 * time.Second
	second := make(chan error)
	go func() {
		c, err := Dial(context.Background(), cfg)
		if err == nil {
			err = c.Close()
		}
		second <- err
	}()
	eventually(t, "the next one is turned away", func() bool { return calls() > before })
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-second; err != nil {
		t.Errorf("Dial after the first client left: %v", err)
	}
}
