package main

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/enginetest"
	"github.com/paxbench/paxbench/wire"
)

// No number may be drawn twice or skipped, even if all three nodes crash.
func TestTickets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.New(t, 3, func(c *engine.Config) {
			c.NewStateMachine = func(wire.GroupID) engine.StateMachine { return &store{} }
		})
		for want := 1; want <= 3; want++ {
			if got := c.Do([]byte("next")); string(got) != fmt.Sprint(want) {
				t.Fatalf("drew ticket %s, want %d", got, want)
			}
			for _, each := range []func(wire.NodeID){c.Crash, c.Restart} {
				for id := range wire.NodeID(3) {
					each(id + 1)
				}
			}
		}
	})
}
