package quorumclock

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
		{[]time.Duration{Tolerance, 0, 0}, Tolerance},
		{[]time.Duration{Tolerance + 1, 0, 0}, 0},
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
		got, ok := r.agreed(voters, 1, origin+now+int64(test.clocks[0]), now)
		if off := time.Duration(got - origin - now); ok != (test.want != silent) || ok && off != test.want {
			t.Errorf("clocks %v: the time is off by %v, and known: %v", test.clocks, off, ok)
		}
	}
}
