package main

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/enginetest"
	"github.com/paxbench/paxbench/wire"
)

// The store must count correctly across a crash. enginetest also checks that it is deterministic, and that its snapshots
// restore it. In virtual time, the election after the crash ends at once.
func TestStore(t *testing.T) { synctest.Test(t, testStore) }

func testStore(t *testing.T) {
	c := enginetest.New(t, 3, func(c *engine.Config) {
		c.NewStateMachine = func(wire.GroupID) engine.StateMachine { return &store{} }
	})
	c.Do([]byte("add 1h tea"))
	c.Crash(c.Leader())
	c.Do([]byte("add 1h tea"))
	if count := c.Read([]byte("tea")); string(count) != "2" {
		t.Errorf("the count is %s", count)
	}
}

// The node closes the store after a failed Restore, which must not panic.
func TestCloseAfterFailedRestore(t *testing.T) {
	s := &store{}
	if _, err := s.Open(t.TempDir()); err != nil {
		t.Fatal(err)
	}
	if s.Restore(strings.NewReader("not a database")) == nil {
		t.Error("no error")
	}
	_ = s.Close()
}
