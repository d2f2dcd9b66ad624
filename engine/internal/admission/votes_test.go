package admission

import (
	"os"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// TestLossSpreadsToAllGroups checks that one group's loss puts every group into recovery, once, and that the node's
// identity says so until the last has finished. Another group would otherwise vote although the shared log lacks votes.
func TestLossSpreadsToAllGroups(t *testing.T) {
	for _, how := range []string{"handshake", "no handshake", "cannot save"} {
		for _, from := range []State{Intact, TornTail} {
			c := Config{RunID: 1}
			if how == "no handshake" {
				c.RunID = 0
			}
			f := newFixture(t, 3, c)
			if how == "cannot save" {
				f.Close()
			}
			expect := func(want State) {
				t.Helper()
				if f.State() != want || (f.RecoveryReason() != "") != (want == VotesLost && how == "handshake") {
					t.Errorf("%s: state %v, want %v, with the reason %q", how, f.State(), want, f.RecoveryReason())
				}
				if f.HasHandshake() && (f.registry.Own().Flags&transport.Suspect != 0) != (want == VotesLost) {
					t.Errorf("%s: in state %v, peers see %+v", how, want, f.registry.Own())
				}
			}
			f.Loaded(from)
			expect(from)
			f.Recovering(1)
			f.Recovered(1, 1)
			expect(VotesLost)
			f.Recovering(2)
			f.Recovered(2, 1)
			expect(Intact)
			if f.g.losses != 1 || f.h.losses != 1 || f.discards != 1 {
				t.Errorf("%s: group 2 was told %d times, and the frames were dropped %d times", how, f.h.losses, f.discards)
			}
		}
	}
}

// TestCopyStaysACopy checks that the sign of a copy stays while any group is in either kind of recovery. After a restart
// without it, that group would vote although it lacks votes.
func TestCopyStaysACopy(t *testing.T) {
	for _, s := range []State{TornTail, VotesLost} {
		f := onCopy(t, 1)
		f.Loaded(s)
		f.run(time.Second) // without peers, this confirms the copy
		for _, id := range []wire.GroupID{1, 2} {
			f.Recovered(id, 1)
			if text, err := os.ReadFile(f.c.Home); err != nil || (string(text) == copiedHome) != (id == 1) {
				t.Errorf("state %v: after group %d, the home file holds %q: %v", s, id, text, err)
			}
		}
	}
}

// TestWhoWaitsForAllMembers checks that only an unattended start needs every initial member. An operator could
// otherwise not bootstrap a cluster while one of its nodes is down.
func TestWhoWaitsForAllMembers(t *testing.T) {
	for _, unattended := range []bool{false, true} {
		f := newFixture(t, 3, Config{RunID: 1, Bootstrap: true, Unattended: unattended})
		if why := f.Waits(); (why != "") != unattended {
			t.Errorf("unattended: %v, waits: %q", unattended, why)
		}
	}
}

// A recovery that ends just as a peer reports a loss must not clear that loss, or a crash would let the node vote.
func TestStaleRecoveryKeepsLoss(t *testing.T) {
	f := newFixture(t, 3, Config{RunID: 1})
	f.Loaded(TornTail)
	f.StartRecovery("a peer knows of a later start")
	for handled, want := range []State{VotesLost, Intact} {
		f.Recovered(1, uint64(handled))
		f.Recovered(2, uint64(handled))
		if f.State() != want {
			t.Errorf("state %v after %d handled losses, want %v", f.State(), handled, want)
		}
	}
}

// TestWhatPeersSeeOfAVerdict checks that a node tells its peers only of the doubts that make it wait for a recovery quorum
// or an operator. They do not check such a node for a rollback.
func TestWhatPeersSeeOfAVerdict(t *testing.T) {
	for verdict, want := range map[remedy.Verdict]State{
		remedy.Intact: Intact, remedy.Vouched: VotesLost, remedy.UnfinishedWrite: TornTail, remedy.Copied: TornTail, remedy.Lost: VotesLost,
	} {
		f := newFixture(t, 3, Config{RunID: 1})
		f.Loaded(StateOf(verdict))
		if suspect := f.registry.Own().Flags&transport.Suspect != 0; f.State() != want || suspect != (want == VotesLost) {
			t.Errorf("%v: state %v, suspect: %v", verdict, f.State(), suspect)
		}
	}
}
