package headroom

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/wire"
)

// A resource that hovers at a threshold must not flood the log, or let writes fail and succeed by turns.
func TestGauge(t *testing.T) {
	var text strings.Builder
	var g Gauge
	for _, x := range []struct {
		free, room int64
		lines      int
	}{{500, 210, 0}, {198, 59, 1}, {202, 61, 1}, {99, 0, 2}, {119, 0, 2}, {120, 20, 3}, {250, 85, 4}} {
		r := Reading{Size: 1000, Free: x.free, Reserve: 100, Warning: 200, Slack: 20}
		g.Update(r, slog.New(slog.NewTextHandler(&text, nil)))
		if g.Room() != x.room || strings.Count(text.String(), "\n") != x.lines {
			t.Fatalf("%+v: room %d, log:\n%s", x, g.Room(), &text)
		}
	}
}

// A fixed fraction of a large disk or machine would refuse loads that fit.
func TestLargeMachineMayBeNearlyFull(t *testing.T) {
	d := Disk{Size: 1 << 40, Free: 10 << 30, Data: 900 << 30}
	for _, r := range []Reading{d.Reading(), MemoryReading(512<<30, 1<<30, 1<<30, 1<<30, true)} {
		if r.Free < r.Warning {
			t.Errorf("%+v", r)
		}
	}
	if limit := d.LogLimit(false); limit != 0 {
		t.Errorf("the log is limited to %d bytes", limit)
	}
}

// One short node must not stop writes unless the cluster depends on it, and a new leader must keep its predecessor's
// ceiling until it knows better.
func TestCeilingFollowsQuorum(t *testing.T) {
	const size = 100
	for name, x := range map[string]struct {
		reports       []int64
		waited        bool
		ceiling, want int64
	}{
		"one is full":           {[]int64{0, Unlimited, Unlimited}, true, size, 0},
		"two are full":          {[]int64{0, 0, Unlimited}, false, 0, size},
		"the second decides":    {[]int64{0, 1 << 30, 2 << 30}, false, 0, 1 << 30},
		"all are nearly full":   {[]int64{0, 500, 900}, false, 0, size},
		"about right":           {[]int64{500, 500, 900}, false, 480, 480},
		"one has yet to answer": {[]int64{0, Unlimited}, false, 0, 0},
		"one is down":           {[]int64{0, Unlimited}, true, 0, size},
		"a new leader":          {[]int64{Unlimited}, false, size | upkeep.Strict, size | upkeep.Strict},
		"critical":              {[]int64{Critical, Critical, 0}, false, size, size | upkeep.Strict},
		"no longer critical":    {[]int64{0, 0, 0}, false, size | upkeep.Strict, size},
	} {
		var v Voters
		var end int64
		if x.waited {
			end = ReportLife
		}
		for _, now := range []int64{0, end / 2, end} {
			for i, capacity := range x.reports {
				r, _ := Decode(Report{Capacity: capacity, Asks: true}.Append(nil))
				v.Receive(wire.NodeID(i+1), r, now)
			}
		}
		voters := []wire.NodeID{1, 2, 3}
		room := v.Capacity(voters, v.Needed(voters, 2, size, end), end).Room(size)
		if got := NextCeiling(x.ceiling, size, room); got != x.want {
			t.Errorf("%s: ceiling %d, want %d", name, got, x.want)
		}
	}
}

// A small volume for the log must not be charged with the reserve of a large store on another.
func TestVolumesAreChargedSeparately(t *testing.T) {
	free := map[string]int64{"/dev": 1 << 30, ".": 1 << 40}
	v := Volumes{Space: func(dir string) (int64, int64, error) { return free[dir], 2 * free[dir], nil }}
	v.Of("/dev").Log = 400 << 20
	v.Of(".").Data = 100 << 30
	if d, _ := v.Fullest(); d.Log == 0 || d.Margin() < 0 || v.Of("..").Data == 0 {
		t.Errorf("%+v", d)
	}
}

// While the disks drain, blocks of any size must trickle through, however many arrive before the log has written one.
func TestThrottleTrickles(t *testing.T) {
	const steps = 1000
	for _, size := range []int{smallBlock, 200_000, wire.CommandBytesMax} {
		var throttle Throttle
		var written int64
		for range steps {
			throttle.Step(0, true, written)
			before := written
			for range 100 {
				if throttle.Admit(size, before) {
					written += int64(size)
				}
			}
			if !throttle.Admit(40, before+trickleBytes) || throttle.Admit(40, before+2*trickleBytes) {
				t.Fatal("small blocks have no share of their own, or no limit")
			}
		}
		if excess := written - steps*trickleBytes; excess < 0 || excess > int64(size) {
			t.Errorf("blocks of %d bytes: %d bytes have passed", size, written)
		}
		if throttle.Step(Unlimited, false, written); throttle.Limits() {
			t.Error("the limit outlasts the shortage")
		}
	}
}

// A program's own heap may cause a warning, but must not keep a small store from growing.
func TestReserveFollowsState(t *testing.T) {
	for state, full := range map[int64]bool{0: false, 20 << 20: false, 800 << 20: true} {
		r := MemoryReading(1<<30, 124<<20, 900<<20, state, true)
		if (r.Free < r.Reserve) != full || r.Free > r.Warning {
			t.Errorf("a state of %d bytes: %+v", state, r)
		}
	}
}

// However short the memory is, a store of constant size must leave its host's heap alone. Garbage must not end the
// process, though, and reads make garbage without any write.
func TestOnlyOwnWorkForcesCollections(t *testing.T) {
	var c Collector
	var g Gauge
	m := MemoryMeter{Used: 1000 << 20}
	w := Work{State: 100 << 20}
	expect := func(what string, free int64, want int) {
		t.Helper()
		g.Update(MemoryReading(1<<30, free, m.Used, w.State, true), slog.New(slog.DiscardHandler))
		got := 0
		for range 100 {
			w.Written += 1000
			c.step(&g, &m, w, func(bool) bool { got++; return true })
		}
		if got != want {
			t.Errorf("%s: %d collections, want %d", what, got, want)
		}
	}
	expect("a warning", 200<<20, 0)
	expect("the start", 0, 2)
	expect("small writes", 0, 0)
	for range 20 {
		w.Written += 20 << 20
		expect("overwrites", 0, 0)
	}
	w.Written += m.Used
	expect("writes of the size of the heap", 0, 2)
	w.State /= 2
	expect("a deletion", 0, 2)
	m.Garbage = 200 << 20
	expect("garbage that fits", m.Garbage+30<<20, 0)
	expect("garbage at the limit", m.Garbage, 100)
}
