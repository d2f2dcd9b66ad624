package paxos

import (
	"slices"
	"testing"

	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// mark is a method of State, with the verdict that it causes alone.
type mark struct {
	set     func(*State, string)
	verdict remedy.Verdict
}

// inEveryOrder calls fn with each ordering of each subset of rest, appended to chosen.
func inEveryOrder(chosen, rest []mark, fn func([]mark)) {
	fn(chosen)
	for i, m := range rest {
		inEveryOrder(append(slices.Clip(chosen), m), slices.Concat(rest[:i], rest[i+1:]), fn)
	}
}

// TestNoDoubtHidesAnother starts a replica with every combination of marks in every order, and then gives it each kind of
// evidence from a peer. A mark that hid a graver one, or the peer's evidence, would let it vote too early.
func TestNoDoubtHidesAnother(t *testing.T) {
	marks := []mark{
		{func(s *State, _ string) { s.Vouch() }, remedy.Vouched},
		{(*State).TornTail, remedy.UnfinishedWrite},
		{(*State).Rebooted, remedy.Rebooted},
		{(*State).Moved, remedy.Moved},
		{(*State).Copied, remedy.Copied},
		{(*State).Suspect, remedy.Damaged},
	}
	later := wire.AppendIncarnation(nil, wire.Incarnation{Node: 1, Number: 2 * vouchJump})
	reports := []struct {
		name           string
		give           func(*Replica)
		want, unsynced remedy.Verdict // an unsynced log is expected to lack its last records
	}{
		{"nothing", func(*Replica) {}, remedy.Intact, remedy.Intact},
		{"the handshake", func(r *Replica) { r.Doubt("test") }, remedy.Damaged, remedy.Damaged},
		{"a lost vote", func(r *Replica) {
			r.recovery.checkSeen(&wire.Message{Slot: 5, Incarnations: r.incarnations.stamp})
		}, remedy.Damaged, remedy.Copied},
		{"a later incarnation", func(r *Replica) {
			r.recovery.noteIncarnations(&wire.Message{Incarnations: later})
		}, remedy.Damaged, remedy.Copied},
	}
	config := played(t, "cluster nodes=3").c.node(1).r.Config()
	inEveryOrder(nil, marks, func(order []mark) {
		for _, report := range reports {
			st := NewState(0)
			verdicts := []remedy.Verdict{remedy.Intact}
			for _, m := range order {
				m.set(st, "test")
				verdicts = append(verdicts, m.verdict)
			}
			want := max(slices.Max(verdicts), report.want)
			if slices.Contains(verdicts, remedy.Vouched) {
				want = max(remedy.Vouched, report.want)
			} else if slices.Contains(verdicts, remedy.Rebooted) {
				want = max(slices.Max(verdicts), report.unsynced)
			}
			r := New(config, st)
			report.give(r)
			if got := r.recovery.state.verdict; got != want {
				t.Fatalf("%v, then %s: got %v, want %v", verdicts, report.name, got, want)
			}
			r.Close()
		}
	})
}

// TestRecoveringNodeForgetsLeader checks that a replica that does not vote stops naming a leader that is gone. Clients and
// damaged peers act on that name.
func TestRecoveringNodeForgetsLeader(t *testing.T) {
	tr := played(t, "cluster nodes=3; elect node=1; crash node=2; crash node=3; rot node=3; restart node=3; run ticks=5")
	before := tr.c.node(3).r.Status().Leader
	if after := tr.then(t, "crash node=1; run ticks=100").c.node(3).r.Status().Leader; before != 1 || after != 0 {
		t.Errorf("it names leader %d, and then %d", before, after)
	}
}

// TestDeadlineIsNotPutOff lets two of three nodes return from a reboot, of which one reaches its deadline first. Its
// second reply must not make the other one wait another ten election timeouts.
func TestDeadlineIsNotPutOff(t *testing.T) {
	c := played(t, "cluster nodes=3; crash node=1; crash node=2; crash node=3; torn node=1 reboot; torn node=2 reboot; "+
		"restart node=1; restart node=2; run ticks=2; tick node=1 count=100; run ticks=305").c
	if why := c.node(2).r.Status().Suspect; why != "" {
		t.Errorf("node 2 still recovers: %s", why)
	}
}
