package admission

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/adminapi/health"
	"github.com/paxbench/paxbench/internal/base/feature"
	"github.com/paxbench/paxbench/wire"
)

// report delivers the samples of a node of group 1. Each letter is its state at the next slot, and "-" was not sampled.
func (f *fixture) report(node wire.NodeID, states string) {
	var samples []health.Sample
	for i, state := range []byte(states) {
		if state != '-' {
			samples = append(samples, health.Sample{Slot: wire.Slot(i + 1), Hash: uint64(state)})
		}
	}
	f.compareHashes(f.groups[0], node, samples)
}

func (f *fixture) outcome() string {
	switch {
	case f.outvoted:
		return "stops"
	case f.g.dispute.Waits():
		return "waits"
	case f.g.dispute != nil:
		return "refuses"
	}
	return "serves"
}

func (f *fixture) expectOutcome(want string) {
	f.t.Helper()
	if got := f.outcome(); got != want {
		f.t.Errorf("the node %s, want: it %s", got, want)
	}
}

// A node must stop only if a majority of the voters has one other state at one slot, and serve only if no voter differs or
// a majority has its state. The order in which the samples arrive must not matter.
func TestVerdict(t *testing.T) {
	for _, c := range []struct {
		states    []string // of nodes 1, 2 and so on; the node under test is 1
		voters    []wire.NodeID
		auxiliary []wire.NodeID
		want      string
	}{
		{states: []string{"aa", "aa", "aa"}, want: "serves"},
		{states: []string{"aa", "aa", "ab"}, want: "serves"},
		{states: []string{"aa", "a", "a"}, want: "serves"},
		{states: []string{"aa", "ab", "ab"}, want: "stops"},
		{states: []string{"aa", "ab", "ac"}, want: "waits"},
		{states: []string{"aa", "ab", "a"}, want: "waits"},
		{states: []string{"aa", "ab"}, want: "waits"},
		{states: []string{"aaa", "ab-", "a-b"}, want: "waits"}, // the peers were last compared before they differed
		{states: []string{"aa", "aa", "ab", "ab", "ab"}, want: "stops"},
		{states: []string{"aa", "aa", "aa", "ab", "ab"}, want: "serves"},
		{states: []string{"aa", "ab", "ab", "a", "a"}, want: "waits"},
		{states: []string{"aa", "aa", "ab", "ab"}, want: "waits"},
		{states: []string{"aa", "ab", "ab"}, voters: []wire.NodeID{1}, want: "serves"},
		{states: []string{"aa", "ab", "aa"}, voters: []wire.NodeID{2}, want: "stops"},
		{states: []string{"aa", "ab", "ab", "", ""}, auxiliary: []wire.NodeID{4, 5}, want: "stops"},
	} {
		ids := []wire.NodeID{1, 2, 3, 4, 5}[:len(c.states)]
		for first := range ids {
			f := newFixture(t, 3, Config{AuxiliaryNodes: c.auxiliary})
			f.g.members = membersOf(ids...)
			if c.voters != nil {
				f.g.members = membersOf(c.voters...)
				f.g.members.Senders = ids
			}
			for i := range ids {
				at := (first + i) % len(ids)
				f.report(ids[at], c.states[at])
			}
			if got := f.outcome(); got != c.want {
				t.Errorf("%+v, from node %d on: the node %s", c, ids[first], got)
			}
		}
	}
}

// A restart must not end a dispute, and neither must an agreement from before it.
func TestDisputeLastsUntilMajorityAgrees(t *testing.T) {
	f := newFixture(t, 3, Config{Descriptor: atLevel(feature.Highest)})
	f.report(1, "aa")
	f.report(2, "ab")
	f.run(time.Second)
	f = newFixture(t, 3, f.c)
	f.must(f.LoadVerdicts())
	f.expectOutcome("waits")
	f.run(compareWait + time.Second)
	f.expectOutcome("refuses")
	f.report(1, "aa")
	f.report(3, "a")
	f.expectOutcome("refuses")
	f.report(3, "aa")
	f.expectOutcome("serves")
	f.Close()

	f = newFixture(t, 3, f.c)
	f.must(f.LoadVerdicts())
	f.expectOutcome("serves")
	f.report(1, "b") // edited builds may agree before the confirmed slot
	f.report(2, "b")
	f.Close()

	f = newFixture(t, 3, f.c)
	f.must(f.LoadVerdicts())
	if want := (health.Sample{Slot: 2, Hash: 'a'}); f.g.expected != want {
		t.Errorf("the replay must reach %+v, want %+v", f.g.expected, want)
	}
}

// The stored sample must be read, and a changed digit in it must not make the node refuse its build.
func TestConfirmedFile(t *testing.T) {
	sample, err := os.ReadFile("testdata/confirmed-1")
	if err != nil {
		t.Fatal(err)
	}
	for _, damaged := range []bool{false, true} {
		f := newFixture(t, 3, Config{})
		text := sample
		want := health.Sample{Slot: 41, Hash: 1<<64 - 3, Results: true, Log: 7}
		if damaged {
			text = bytes.Replace(sample, []byte(":41"), []byte(":42"), 1)
			want = health.Sample{}
		}
		f.must(vfs.ReplaceSmall(f.c.FS, f.confirmedPath(), text))
		f.must(f.LoadVerdicts())
		if f.g.expected != want || (f.h.dispute == nil) != damaged {
			t.Errorf("damaged=%v: got %+v and the dispute %v", damaged, f.g.expected, f.h.dispute)
		}
	}
}
