package identity

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// These tests are like those in decide_test.go, for the mutants of 'make recovery-mutants'.

func heardThird(uuid uint64, f transport.Flags) func(*situation) {
	return func(x *situation) { x.heard[3] = transport.Standing{Founding: uuid, Directory: 3, Life: 3, Flags: f} }
}

// TestWhoCountsForAnEmptyNode checks whose answers let an empty node vote. A wrong one lets it vote without its lost votes.
func TestWhoCountsForAnEmptyNode(t *testing.T) {
	wiped := (*situation).wipe
	vary(t, "may bootstrap", (*situation).mayBootstrap, heardThird(0, empty), nil, changes{
		"has data": heardThird(0, 0),
		"joining":  heardThird(0, empty|transport.Joining),
		"foreign":  heardThird(otherUUID, empty),
	})
	vary(t, "an empty peer has heard of data", func(x *situation) bool { return x.knowsOfData(true) },
		all(noUUID, heardThird(ownUUID, empty)), nil, changes{"so has this node": func(x *situation) { x.own.uuid = ownUUID }})
	vary(t, "waits for the first member", func(x *situation) bool { return slices.Contains(x.missing(), 4) },
		all(wiped, heardThird(ownUUID, judges|closed|empty), func(x *situation) {
			x.initialMembers = []wire.NodeID{4, 1, 2, 3}
			x.heard[2] = answerOf(2, closed)
		}), nil, changes{"a quorum has data": heardThird(ownUUID, judges|closed)})
	vary(t, "cleared", func(x *situation) bool { return x.decide().own.cleared }, all(wiped, heardThird(0, judges)), changes{
		"an empty node shows a confirmed UUID": func(x *situation) { x.heard[4] = answerOf(4, closed|empty) },
	}, changes{
		"no verdict":           heardThird(0, 0),
		"another cluster":      heardThird(otherUUID, judges|transport.Witness),
		"met, but still empty": all(heardThird(0, judges|empty), func(x *situation) { x.own.meet(3, meeting{directory: 3}) }),
	})
	vary(t, "admits once cleared", admits, all(wiped, heardThird(0, judges)), nil, nil)
}

// TestWhatANodePresents checks the claims on which peers base their own recovery.
func TestWhatANodePresents(t *testing.T) {
	shows := func(f transport.Flags) func(*situation) bool {
		return func(x *situation) bool { return x.identity(x.v, x.s).Flags&f != 0 }
	}
	vary(t, "witness", shows(transport.Witness), all(isEmpty, heardThird(0, judges)), nil, changes{"has voted": hasVoted})
	vary(t, "intact", shows(flagIntact), asIs, nil, changes{"a copy": func(x *situation) { x.behind = true }})
	vary(t, "count on record", func(x *situation) bool { return x.identity(x.v, x.s).Details.Get(metStartsKey) != "" },
		confirmed, changes{"bootstrap": func(x *situation) { x.own.confirmed = false }}, changes{"never met": neverMet})
	vary(t, "older", shows(transport.Older), func(x *situation) { x.s.Starts-- }, changes{"this node is empty": isEmpty},
		changes{"never met": neverMet})
	vary(t, "replaced", shows(forgotten), all(peerIs(empty), func(x *situation) { x.s.Directory++ }), nil,
		changes{"this node is empty": isEmpty})
	vary(t, "forgotten", shows(forgotten), all(confirmed, neverMet, peerIs(empty)), nil,
		changes{"met on that directory": func(x *situation) { x.own.meet(2, meeting{2, 2, 2}) }})
	vary(t, "abandoned", shows(transport.Older), all(peerIs(transport.Joining), func(x *situation) {
		x.own.meet(2, meeting{9, startsPerSlot + 1, 2})
		x.s.Starts = startsPerSlot
	}), nil, changes{"the same count": func(x *situation) { x.s.Starts++ }})
	vary(t, "invites", does(actInvite), peerIs(flagUninvited), nil, changes{"invited": peerIsNot(flagUninvited)})
}

// TestWhenAStartCounts checks that no start raises the count of a copy that its peers have yet to judge.
func TestWhenAStartCounts(t *testing.T) {
	counts := func(x *situation) bool { return x.decide().own.starts > x.own.starts }
	unjudged := func(x *situation) { x.unjudged = true }
	vary(t, "judged", counts, unjudged, nil, changes{"no verdict": peerIsNot(judges)})
	vary(t, "marks its home", does(actMarkHome), unjudged, nil, changes{"a copy": func(x *situation) { x.behind = true }})
	vary(t, "retried", func(x *situation) bool {
		d := decision{state: x.state, v: x.v}
		d.postponeCount()
		d.postponeCount()
		d.retryStart()
		return d.own.starts == x.own.starts
	}, asIs, nil, changes{"a copy": func(x *situation) { x.copied = true }})
}

// TestEndOfRecovery checks what the end of a recovery saves. Too low a count makes the new directory look outdated.
func TestEndOfRecovery(t *testing.T) {
	const slot = 3
	for name, c := range map[string]struct {
		change func(*situation)
		want   uint64
	}{
		"an initial member": {asIs, 2 + startsSkipped},
		"a joined member":   {isJoining, slot*startsPerSlot + startsSkipped},
		"vouched for":       {edit(func(b *Registry) { b.c.Vouched = true }), 2 + startsSkipped},
	} {
		x := settled()
		x.v.Members.Slot = slot
		c.change(x)
		b := x.registry()
		for _, why := range []string{"first", "second"} {
			if err := b.Doubt(why); err != nil || b.RecoveryReason() != "first" {
				t.Errorf("%s: the reason is %q: %v", name, b.RecoveryReason(), err)
			}
		}
		if err := b.UpdateRecovering(func() bool { return false }); err != nil || b.own.starts != c.want {
			t.Errorf("%s: count %d, want %d: %v", name, b.own.starts, c.want, err)
		}
	}
}

// copiedDisk is a file system on which every directory is a copy.
type copiedDisk struct{ *memfs.FS }

func (copiedDisk) IsCopy(string) bool { return true }
func (copiedDisk) MarkHome(string)    {}

// TestWhenACopyIsTrusted checks that an operator's word spares a copy its recovery only if that has begun and cannot end,
// or if the operator has also removed the sign of a copy.
func TestWhenACopyIsTrusted(t *testing.T) {
	for facts := range 8 {
		c := settled().registry().c
		c.FS = copiedDisk{c.FS.(*memfs.FS)}
		b, err := Open(c, 1, true)
		if err == nil && facts&1 != 0 {
			err = b.Doubt(reasonCopy)
		}
		if err != nil || b.Copied() {
			t.Fatalf("a new directory counts as a copy, or: %v", err)
		}
		c.Vouched = facts&2 != 0
		c.CannotRecover = facts&4 != 0
		if b, err = Open(c, 2, false); err != nil {
			t.Fatal(err)
		}
		if !b.Copied() || b.trustsCopy != (facts == 7) {
			t.Errorf("facts %03b: copied: %v, trusted: %v", facts, b.Copied(), b.trustsCopy)
		}
		c.FS = c.FS.(copiedDisk).FS
		if b, err = Open(c, 3, false); err != nil {
			t.Fatal(err)
		}
		if b.TrustsCopy() != (facts&3 == 3) {
			t.Errorf("facts %03b: trusted without the file home: %v", facts, b.TrustsCopy())
		}
	}
}

// TestOnlyASavedInvitationCounts checks that a node does not vote on an invitation that a crash would undo.
func TestOnlyASavedInvitationCounts(t *testing.T) {
	vary(t, "newly invited", on(func(b *Registry) bool {
		return b.Invited(2, invitation(1, ownUUID), 1) && b.NewlyInvited()
	}), asIs, nil, changes{
		"not heard":   notHeard,
		"cannot save": edit(func(b *Registry) { failWrites(b, "standing") }),
	})
}

// TestEveryActionIsPerformed checks that the start of a recovery is not lost behind another action of the same decision.
func TestEveryActionIsPerformed(t *testing.T) {
	b := settled().registry()
	started := false
	b.c.StartRecovery = func(string) { started = true }
	b.apply(view{}, func(d *decision) { d.actions = []action{actMarkHome, actRecover} })
	if !started {
		t.Error("the recovery has not started")
	}
}

// TestUnopenableHomeStopsTheStart checks that a node does not replace the only sign of a copy because it cannot read it.
func TestUnopenableHomeStopsTheStart(t *testing.T) {
	c := settled().registry().c
	c.Home = filepath.Join(t.TempDir(), "home")
	if err := os.Symlink(c.Home, c.Home); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(c, 2, false); !errors.Is(err, syscall.ELOOP) {
		t.Errorf("error: %v", err)
	}
}

// TestVouchedCopyAwaitsWitnesses covers the moment after a start, before the operator's word has ended the old recovery.
// Only a new recovery ends the wait without witnesses.
func TestVouchedCopyAwaitsWitnesses(t *testing.T) {
	d := decision{state: state{copied: true, uncounted: true, recovering: true, trustsCopy: true}}
	d.v.Witnesses = 2
	if d.retryStart(); !d.copied {
		t.Fatal("the copy is confirmed without a witness")
	}
	if err := d.startRecovery("a peer knows of a later start"); err != nil {
		t.Fatal(err)
	}
	if d.retryStart(); d.copied {
		t.Error("the copy still waits, although it recovers again")
	}
}
