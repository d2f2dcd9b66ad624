package main

import (
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/enginetest"
	"github.com/paxbench/paxbench/wire"
)

// The store must count correctly across a crash. enginetest also checks that it is deterministic, and that its snapshots
// restore it.
func TestStore(t *testing.T) {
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
