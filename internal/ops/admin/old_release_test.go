package admin

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

// supporting is a node that answers every operation with the highest level of its build.
type supporting struct {
	Session
	level int
}

func (s supporting) AdminOf(context.Context, wire.GroupID, string) ([]byte, error) {
	return fmt.Appendf(nil, `{"level_supported":%d}`, s.level), nil
}

// A command must refuse a cluster of an old release instead of misreading its answers, but must still work if only a
// minority was left behind.
func TestOldReleaseIsRefused(t *testing.T) {
	const old, last = feature.Lowest - 1, feature.Lowest
	for _, x := range []struct {
		levels  []int
		refused bool
	}{
		{[]int{0, 0, 0}, true},
		{[]int{old, old, feature.Highest}, true},
		{[]int{old, last, feature.Highest}, false},
		{[]int{last}, false},
	} {
		var all Conns
		for _, level := range x.levels {
			c := &Conn{Session: supporting{level: level}}
			c.Err = c.describe(t.Context())
			if err := c.refuseOldRelease(t.Context()); (err != nil) != (level < last) || (c.Err != nil) != (level < last) {
				t.Errorf("a node that supports level %d: %v, and in a survey: %v", level, err, c.Err)
			}
			all = append(all, c)
		}
		if err := all.refuseOldCluster(); errors.Is(err, ErrOldRelease) != x.refused {
			t.Errorf("nodes that support the levels %v: %v", x.levels, err)
		}
	}
}
