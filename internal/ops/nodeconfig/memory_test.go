package nodeconfig

import (
	"math"
	"strings"
	"testing"
)

// A derived budget that the engine refuses would keep a node from starting after an upgrade.
func TestBudgetFollowsLimit(t *testing.T) {
	for _, x := range []struct {
		settings    Settings
		limit, want int64
	}{
		{Settings{}, math.MaxInt64, 1 << 30},
		{Settings{}, 256 << 20, 128 << 20},
		{Settings{}, 32 << 20, 64 << 20},
		{Settings{Groups: 4096}, 256 << 20, 256 << 20},
		{Settings{BatchBytes: 8 << 20}, 256 << 20, 256 << 20},
		{Settings{MemoryBudget: 4 << 30}, 256 << 20, 4 << 30},
	} {
		s := x.settings
		s.MemoryBudget = s.budgetWithin(x.limit)
		if err := s.CheckMemory(); s.MemoryBudget != x.want || err != nil {
			t.Errorf("%+v within %d bytes: budget %d, want %d; error: %v", x.settings, x.limit, s.MemoryBudget, x.want, err)
		}
	}
	small := Settings{MemoryBudget: 100 << 20, Groups: 2048}
	if err := small.CheckMemory(); err == nil || !strings.Contains(err.Error(), "128MiB") {
		t.Errorf("a budget that is too small: %v", err)
	}
}
