package main

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/enginetest"
)

// The store must count correctly across a crash. enginetest also checks that it is deterministic, and that its snapshots
// restore it. In virtual time, the election after the crash ends at once.
func TestStore(t *testing.T) { synctest.Test(t, testStore) }

func testStore(t *testing.T) {
	c := enginetest.New(t, 3, func(c *engine.Config) { c.NewStateMachine = app.NewStateMachine })
	for want := int64(1); want <= 2; want++ {
		if got, err := add.Do(t.Context(), c.Group(1), increment{"tea", "1h"}); got != want {
			t.Errorf("the count is %d, want %d: %v", got, want, err)
		}
		c.Restart(c.Leader())
	}
	if _, err := add.Do(t.Context(), c.Group(1), increment{"tea", "soon"}); !errors.Is(err, errInvalid) {
		t.Errorf("an invalid ttl: %v", err)
	}
	c.CheckEmptyArguments()
	if got, err := count.Read(t.Context(), c.Group(1), "tea"); got != 2 {
		t.Errorf("the count is %d: %v", got, err)
	}
}
