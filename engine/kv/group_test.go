package kv

import (
	"fmt"
	"hash/fnv"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// TestGroupOfNeverChanges pins the mapping from keys to groups. If it changed, clients would look for existing data in
// the wrong group.
func TestGroupOfNeverChanges(t *testing.T) {
	for _, groups := range []int{1, 2, 16, 4096} {
		for i := range 1000 {
			key := []byte(fmt.Sprint(i, "key")[:i%5])
			h := fnv.New64a()
			h.Write(key)
			if got, want := GroupOf(key, groups), wire.GroupID(1+h.Sum64()%uint64(groups)); got != want {
				t.Fatalf("key %q of %d groups is in %d, want %d", key, groups, got, want)
			}
		}
	}
	if n := testing.AllocsPerRun(100, func() { GroupOf([]byte("key"), 16) }); n != 0 {
		t.Errorf("%v allocations for a key", n)
	}
}
