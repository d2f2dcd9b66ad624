package headroom

import (
	"log/slog"
	"strings"
	"testing"
	"time"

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
	for _, r := range []Reading{d.Reading(), MemoryReading(512<<30, 1<<30, 1<<30, true)} {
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

// A pause that frees nothing must end, or no deletion could be executed.
func TestPauseEnds(t *testing.T) {
	var p Pacer
	now := time.Now()
	for i, x := range []struct {
		written        int64
		saving, paused bool
	}{{100, false, false}, {2 << 20, false, true}, {2 << 20, true, true}, {2 << 20, false, false}, {2<<20 + 9, false, false}} {
		now = now.Add(pauseIdle)
		p.Step(Disk{Size: 1 << 30, Free: 1 << 20}, x.written, x.saving, now)
		if p.Paused != x.paused {
			t.Fatalf("step %d: paused is %v", i, p.Paused)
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

// On a full disk, the log must last for a restart however fast the clients write. A voter that stays away must neither fill
// the disk nor slow the others for ever.
func TestLogLastsForRestart(t *testing.T) {
	d := Disk{Size: 1 << 30, Data: 900 << 20}
	d.Free = d.Reading().Reserve
	var a Absence
	var written int64
	start := time.Now()
	now := start
	for a.Step(d, true, written, now); a.Holds; a.Step(d, true, written, now) {
		if !a.Paces || written < a.Allowed {
			written += 1 << 20
			d.Free -= 1 << 20
		}
		now = now.Add(50 * time.Millisecond)
	}
	if lasted := now.Sub(start); lasted < restartTime || lasted > 2*restartTime || d.Critical() {
		t.Errorf("the log lasted %v, and left %d bytes", lasted, d.Free)
	}
	d.Free += written
	if a.Step(d, true, written, now); a.Holds || a.Paces {
		t.Error("a log that was trimmed is held again")
	}
	if a.Step(d, true, written, now.Add(time.Minute)); !a.Holds {
		t.Error("the log is not held for the next restart")
	}
}

func TestLongSnapshotDoesNotProlongPause(t *testing.T) {
	var p Pacer
	d := Disk{Size: 1 << 30}
	now := time.Now()
	if !p.Step(d, pauseEvery, true, now) {
		t.Fatal("no pause begins")
	}
	if p.Step(d, pauseEvery, true, now.Add(pauseMax)); p.Paused {
		t.Error("the pause outlasts its bound")
	}
}
