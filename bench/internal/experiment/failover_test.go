package experiment

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/fault"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
)

func losses() *Failover {
	return &Failover{Fault: "kill:leader", Kills: 20, Down: 2 * time.Second, Gap: 2 * time.Second}
}

// TestLosses checks that the scheduled faults do not overlap, have jittered gaps, and are determined by the seed.
func TestLosses(t *testing.T) {
	p := losses()
	faults, length, err := p.schedule(7)
	if err != nil || len(faults) != 20 {
		t.Fatal(len(faults), err)
	}
	if err := fault.CheckFaults(faults, 3, length); err != nil {
		t.Error(err)
	}
	gaps := map[time.Duration]bool{}
	for i, f := range faults[1:] {
		gap := f.At - faults[i].At - p.Down
		gaps[gap] = true
		if gap < p.Gap-time.Millisecond || gap > p.Gap*5/4+time.Millisecond {
			t.Errorf("%s follows %s", f, faults[i])
		}
	}
	if len(gaps) < 10 {
		t.Errorf("the gaps have too little jitter: %v", gaps)
	}
	again, _, _ := p.schedule(7)
	other, _, _ := p.schedule(8)
	if !slices.Equal(faults, again) || slices.Equal(faults, other) {
		t.Error("the seed does not determine the schedule")
	}
	for _, wrong := range []Failover{{Fault: "kill:leader"}, {Fault: "kill:king", Kills: 1, Down: 1, Gap: 1},
		{Fault: "kill:leader@1s+1s", Kills: 1, Down: 1, Gap: 1}} {
		if _, _, err := wrong.schedule(7); err == nil {
			t.Errorf("%+v was accepted", wrong)
		}
	}
}

// faulty simulates a run in which fault i causes i+1 ms of unavailability, and the cluster never recovers from the last
// fault.
func faulty(_ context.Context, c bench.Config) (*result.Result, error) {
	r := valid()
	r.Config.Rate = c.Load.Rate
	for i, f := range c.Faults {
		d := int64(i+1) * 1e6
		if i == len(c.Faults)-1 {
			d = result.Never
		}
		r.Faults = append(r.Faults, result.Fault{Kind: "kill", Target: "leader", At: int64(f.At),
			Healed: int64(f.At + f.For), CaughtUp: int64(f.At+f.For) + 5e6, Unavailable: d, UnavailableAfterHeal: 2e6})
	}
	return r, nil
}

// TestDistributions checks that an outage that never ended stays in the distribution, and that a run that lost writes
// shows no measurements.
func TestDistributions(t *testing.T) {
	r, err := try[*FailoverRecord](t, losses(), bench.DefaultConfig(), faulty)
	if err != nil {
		t.Fatal(err)
	}
	cut := r.Distributions[0]
	if cut.Count != 20 || cut.Never != 1 || cut.Min != 1e6 || cut.P50 != 10.5e6 || cut.P90 != 18e6 ||
		cut.Max != result.Never || cut.Lo < 4e6 || cut.Hi > 16e6 || cut.Lo >= cut.Hi {
		t.Errorf("%+v", cut)
	}
	if heal := r.Distributions[1]; heal.Name != "heal" || heal.P50 != 2e6 || heal.Never != 0 {
		t.Errorf("%+v", heal)
	}
	if up := r.Distributions[6]; up.Max != 5e6 {
		t.Errorf("%+v", up)
	}
	shows(t, r, "20 of 20 x kill:leader on 3 nodes", "never", "10.5 ms", "none lost")
	if r, err = try[*FailoverRecord](t, losses(), bench.DefaultConfig(), lossy(faulty)); err != nil {
		t.Fatal(err)
	}
	if text := shows(t, r, "3 lost"); strings.Contains(text, " ms") || len(r.Distributions) > 0 {
		t.Errorf("numbers of a lossy run:\n%s", text)
	}
}

// TestFewKills checks that three kills claim only the confidence that three values give, and that a disturbed run is
// repeated if there is time for it.
func TestFewKills(t *testing.T) {
	p, runs := losses(), 0
	p.Kills, p.RetryFor = 3, time.Minute
	r, err := try[*FailoverRecord](t, p, bench.DefaultConfig(),
		func(ctx context.Context, c bench.Config) (*result.Result, error) {
			r, err := faulty(ctx, c)
			if runs++; runs == 1 {
				r.Validity.Add(reason.MachineBusy.New("busy"))
			}
			return r, err
		})
	if err != nil {
		t.Fatal(err)
	}
	if text := shows(t, r, "(75%)"); strings.Contains(text, "95% interval") || runs != 2 || r.Run.Validity.Disturbed() {
		t.Errorf("after %d runs:\n%s", runs, text)
	}
}
