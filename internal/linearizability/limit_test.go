package linearizability

import (
	"testing"
	"time"
)

// TestTooManyOps checks that a history stops growing at opsMax, and that the operations it had to leave out are not
// reported as violations.
func TestTooManyOps(t *testing.T) {
	calls := newScript(11).run(400)
	h := New(true)
	h.ops = opsMax - 150
	rejected := 0
	for i := range calls {
		if !h.Add(&calls[i]) {
			rejected++
		}
	}
	slots, keys := h.BySlot(), h.ByKey(time.Minute)
	if rejected == 0 || h.ops > opsMax || slots.Ops == 0 || slots.Violations+keys.Violations != 0 {
		t.Errorf("%d calls rejected, %d operations kept: %+v %+v", rejected, h.ops, slots, keys)
	}
}
