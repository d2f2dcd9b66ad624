package measure

import "testing"

// TestHistogramSummary checks the maximum and the mean, and that a reset leaves nothing of them behind.
func TestHistogramSummary(t *testing.T) {
	h := new(Histogram)
	for _, most := range []int64{1e9, 1000} {
		for range 99_999 {
			h.Record(10)
		}
		h.Record(most)
		if l := h.Read(true); l.Max < most || l.Max > most+most/1000 || l.Mean != (999_990+most)/100_000 {
			t.Errorf("with a maximum of %d: %+v", most, l)
		}
	}
	if l := h.Read(false); l != (Summary{}) {
		t.Errorf("after a reset: %+v", l)
	}
}

// TestStagesWeighCommands checks that one slow batch of many commands is not outvoted by many fast batches of one.
func TestStagesWeighCommands(t *testing.T) {
	var c Commands
	for range 100 {
		c.Answered(1, 0, 10, 0)
	}
	c.Answered(100, 0, 1000, 0)
	if l := c.Quorum.Read(true); l.Count != 200 || l.Mean != 505 || l.P90 != 1000 {
		t.Errorf("%+v", l)
	}
}
