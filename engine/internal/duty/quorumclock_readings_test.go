package duty

import (
	"testing"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// No minority of wrong clocks may move the time ahead, whichever node has them and whichever voters are silent.
func TestAgreed(t *testing.T) {
	const year, silent = 365 * 24 * time.Hour, time.Duration(1)
	for _, test := range []struct {
		clocks []time.Duration // their errors; the first is the node's own
		want   time.Duration
	}{
		{[]time.Duration{year}, year},
		{[]time.Duration{year, 0}, 0},
		{[]time.Duration{year, 0, 0}, 0},
		{[]time.Duration{-year, 0, 0}, 0},
		{[]time.Duration{0, year, silent}, 0},
		{[]time.Duration{year, 0, silent}, 0},
		{[]time.Duration{year, silent, silent}, silent},
		{[]time.Duration{year, year, 0, silent, silent}, 0},
		{[]time.Duration{ClockTolerance, 0, 0}, ClockTolerance},
		{[]time.Duration{ClockTolerance + 1, 0, 0}, 0},
	} {
		const heardAt, now, origin = 5, 105, 1 << 60
		var r readings
		var voters []wire.Member
		for i, off := range test.clocks {
			voters = append(voters, wire.Member{Node: wire.NodeID(i + 1)})
			if i > 0 && off != silent {
				r.record(wire.NodeID(i+1), origin+heardAt+int64(off), heardAt)
			}
		}
		r.record(99, origin+int64(year), heardAt) // no voter
		got, ok := r.agreed(voters, 1, origin+now+int64(test.clocks[0]), now, anyAge)
		if off := time.Duration(got - origin - now); ok != (test.want != silent) || ok && off != test.want {
			t.Errorf("clocks %v: the time is off by %v, and known: %v", test.clocks, off, ok)
		}
	}
}

// A corrected clock must not be outvoted by readings from before the correction.
func TestAgreedSince(t *testing.T) {
	const ahead, since = 1 << 60, 10
	voters := []wire.Member{{Node: 1}, {Node: 2}, {Node: 3}}
	var r readings
	r.record(2, ahead, since)
	r.record(3, ahead, since)
	if wall, ok := r.agreed(voters, 1, 20, 20, since); ok {
		t.Errorf("old readings give the time %d", wall)
	}
	r.record(2, 15, 15)
	if wall, ok := r.agreed(voters, 1, 20, 20, since); !ok || wall != 20 {
		t.Errorf("the time is %d, and known: %v", wall, ok)
	}
	if n := testing.AllocsPerRun(10, func() { r.agreed(voters, 1, 20, 20, anyAge) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// A peer that went down with a wrong clock must not form a majority with the next node whose clock goes wrong.
func TestOldReadingYields(t *testing.T) {
	const ahead, now = 1 << 60, int64(time.Minute)
	voters := []wire.Member{{Node: 1}, {Node: 2}, {Node: 3}}
	var r readings
	r.record(2, ahead, 0)
	r.record(3, now, now)
	if wall, ok := r.agreed(voters, 1, ahead+now, now, anyAge); !ok || wall != now {
		t.Errorf("the time is %d, and known: %v", wall, ok)
	}
}
