package admission

import (
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

// report delivers the samples of a node of group 1. Each letter is its state at the next slot, and "-" was not sampled.
func (f *fixture) report(node wire.NodeID, states string) {
	var samples []adminapi.Sample
	for i, state := range []byte(states) {
		if state != '-' {
			samples = append(samples, adminapi.Sample{Slot: wire.Slot(i + 1), Hash: uint64(state)})
		}
	}
	f.compareHashes(f.groups[0], node, samples)
}

func (f *fixture) outcome() string {
	switch {
	case f.outvoted:
		return "stops"
	case f.g.divergence.Waits():
		return "waits"
	case f.g.divergence != nil:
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

// A benchmark's node must survive until the audit, which would otherwise report a crash instead of a violation.
func TestAuditedNodeGoesOn(t *testing.T) {
	f := newFixture(t, 3, Config{Audited: true})
	for i, states := range []string{"aa", "ab", "ab"} {
		f.report(wire.NodeID(i+1), states)
	}
	f.expectOutcome("serves")
}

// A restart must not end a divergence, and neither must an agreement from before it.
func TestDivergenceLastsUntilMajorityAgrees(t *testing.T) {
	f := newFixture(t, 3, Config{Descriptor: atLevel(feature.Highest), Simulated: true})
	f.report(1, "aa")
	f.report(2, "ab")
	f.run(time.Second)
	f = newFixture(t, 3, f.c)
	f.must(f.LoadVerdicts([]wire.Slot{2, 0}))
	f.expectOutcome("waits")
	f.run(compareWait + time.Second)
	f.expectOutcome("refuses")
	f.report(1, "aa")
	f.report(3, "a")
	f.expectOutcome("refuses")
	f.report(3, "aa")
	f.expectOutcome("serves")
	f = f.restart(2)
	f.expectOutcome("serves")
	f.report(1, "b") // edited builds may agree before the confirmed slot
	f.report(2, "b")
	f = f.restart(2)
	if want := (adminapi.Sample{Slot: 2, Hash: 'a'}); f.g.expected != want {
		t.Errorf("the replay must reach %+v, want %+v", f.g.expected, want)
	}
}

// A log that has lost its end must not keep the node from confirming the slots that are chosen again.
func TestConfirmationBeyondTheLog(t *testing.T) {
	f := newFixture(t, 1, Config{})
	f.report(1, "aaa")
	f = f.restart(1)
	f.report(1, "ab")
	if f = f.restart(f.g.chosen); f.g.expected != (adminapi.Sample{Slot: 2, Hash: 'b'}) {
		t.Errorf("the replay must reach %+v", f.g.expected)
	}
}

// restart stops the node, and starts it with a log that is chosen up to the given slot.
func (f *fixture) restart(chosen wire.Slot) *fixture {
	f.Close()
	f = newFixture(f.t, len(f.c.Nodes), f.c)
	f.must(f.LoadVerdicts([]wire.Slot{chosen, 0}))
	return f
}
