package systems

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/proxy"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// The part must get through suspensions and a restart, measure exactly its writes, and tell reads from writes.
func TestKnownFilled(t *testing.T) {
	testutil.Long(t)
	r, _ := measureKnown(t, &Plan{Overwrites: 300, Slice: 200 * time.Millisecond}, nil, proxy.Network{})
	f := r.Filled[0]
	const fill, measured = 20, 300 * 20
	if w := f.Writes[0]; w.Ops != measured || w.P50 < int64(knownLatency) {
		t.Errorf("writes: %+v", w)
	}
	if f.Acked != fill+measured+filledCalls || len(f.Reads) != 1 || f.Restarts[0] <= 0 {
		t.Errorf("%+v", f)
	}
	// A node's code is resident, but not anonymous.
	if f.Peak.Memory == 0 || f.Peak.Resident <= f.Peak.Memory {
		t.Errorf("peaks: %+v", f.Peak)
	}
}

// A slow round must lower the overall rate, and a failed or unsafe cluster must have no figures.
func TestFilledTable(t *testing.T) {
	var writes []FilledWrites
	for _, rate := range []float64{1000, 1000, 100} {
		writes = append(writes, FilledWrites{Point: Point{OpsPerSec: rate}, Ops: 1000})
	}
	r := &Record{Plan: Plan{Systems: []string{"a", "b", "c", "d"}}, NotFilled: map[string]string{"d": "too large"},
		Filled: []Filled{
			{Trial: Trial{System: "a"}, Writes: writes},
			{Trial: Trial{System: "b", Error: "crashed"}, Writes: writes},
			{Trial: Trial{System: "c", Safety: result.Violated}, Writes: writes},
		}}
	got := strings.Join(r.FilledTable(r.Plan.Systems).Rows[FilledOverall][1:], "|")
	if verdict, _ := r.Outcome(); got != "250|FAILED|UNSAFE in 1 of 1|not run" || verdict != result.Violated {
		t.Errorf("%s, with the verdict %s", got, verdict)
	}
}

// The rounds must cover the whole store, and only a heap that is too small may keep a system out.
func TestFilledPlan(t *testing.T) {
	p := &Plan{Rounds: 3, Overwrites: 2}
	if n := p.roundWrites(250_000); n != 166_667 {
		t.Errorf("%d writes in a round", n)
	}
	l := bench.DefaultConfig().Load
	l.Keys = 250_000
	l.Values.Sizes = load.FixedSize(8 << 10)
	if p.tooLarge(jvm, &l) == "" || p.tooLarge("etcd", &l) != "" {
		t.Error("the default heap holds 2 GB, or etcd does not")
	}
	p.Options = map[string]map[string]string{jvm: {"heap": "4GiB"}}
	if why := p.tooLarge(jvm, &l); why != "" {
		t.Error(why)
	}
}

// A system that is set apart must not share the machine, and every system must be measured once.
func TestFilledSets(t *testing.T) {
	for apart, want := range map[string]string{"": "[[a b c]]", "a a": "[[b c] [a]]", "c b a": "[[a] [b] [c]]"} {
		p := Plan{Systems: []string{"a", "b", "c"}, Apart: strings.Fields(apart)}
		if got := fmt.Sprint(p.filledSets()); got != want {
			t.Errorf("with %q apart: got %s, want %s", apart, got, want)
		}
	}
}
