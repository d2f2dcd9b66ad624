package enginetest

import (
	"testing"
	"testing/synctest"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
)

// A state machine may report its commands on a channel that has no room for those of the replay. That must neither hang
// nor fail the test.
func TestReplayLeavesABlockedMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reports, ended := make(chan struct{}, 200), make(chan struct{})
		t.Cleanup(func() {
			if close(ended); len(reports) < cap(reports) {
				t.Error("the replay has never blocked")
			}
		})
		c := New(t, 3, func(c *engine.Config) {
			c.NewStateMachine = func(wire.GroupID) engine.StateMachine {
				sm := newStore("none").(engine.Simple)
				do := sm.Do
				sm.Do = func(cmd []byte) []byte {
					select {
					case reports <- struct{}{}:
					case <-ended:
					}
					return do(cmd)
				}
				return sm
			}
		})
		for range 10 {
			c.Do([]byte("a=1"))
		}
	})
}
