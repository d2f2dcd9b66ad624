package identity

import (
	"testing"

	"github.com/paxbench/paxbench/engine/transport"
)

// TestRecordOutlastsUnfinishedRecovery checks when a peer's new directory replaces the one on record. If a start without
// the volume did that, an older copy of the volume would pass afterwards.
func TestRecordOutlastsUnfinishedRecovery(t *testing.T) {
	keeps := func(x *situation) bool { return admits(x) && x.decide().own.met[2] == x.own.met[2] }
	vary(t, "record kept", keeps, func(x *situation) {
		x.own.confirmed = true
		x.s.Directory = 9
		x.s.Flags |= suspect
	}, changes{
		"unconfirmed UUID":                        func(x *situation) { x.own.confirmed = false },
		"neither confirmed nor known to the peer": all(peerHas(0), func(x *situation) { x.own.confirmed = false }),
	}, changes{
		"recovered": peerIsNot(suspect),
		"unconfirmed UUID, and never met": func(x *situation) {
			x.own.confirmed = false
			x.own.met = nil
		},
		"no UUID": func(x *situation) {
			x.own.confirmed = false
			x.own.uuid = 0
		},
	})
}

// TestDirectoriesHaveAnOrder checks the verdict on a peer that presents another directory than the one on record.
func TestDirectoriesHaveAnOrder(t *testing.T) {
	for name, c := range map[string]struct {
		recorded, presented uint64
		change              func(*situation)
		want                transport.Flags
	}{
		"from before a recovery":    {startsSkipped + 2, 900, asIs, transport.Older},
		"earlier and still empty":   {startsSkipped + 2, 900, peerIs(empty), transport.Older},
		"earlier, without a UUID":   {startsSkipped + 2, 900, peerHas(0), forgotten},
		"of a read replica":         {startsSkipped + 2, 900, func(x *situation) { x.v.member = false }, 0},
		"after a crash loop":        {900, 3, asIs, 0},
		"recovered":                 {900, startsSkipped, asIs, 0},
		"recovered and still empty": {900, startsSkipped, peerIs(empty), 0},
		"empty":                     {2, 900, peerIs(empty), forgotten},
		"recovered without a UUID":  {2, startsSkipped, all(peerHas(0), func(x *situation) { x.own.uuid = 0 }), forgotten},
		"recovered elsewhere":       {2, startsSkipped, peerHas(otherUUID), forgotten},
	} {
		x := settled()
		x.v.member = true
		x.own.meet(2, meeting{directory: 9, starts: c.recorded})
		x.s.Starts = c.presented
		c.change(x)
		if got := x.checkHistory(x.v, x.s); got != c.want {
			t.Errorf("%s: got %b, want %b", name, got, c.want)
		}
	}
}

// TestRecoveryContinuesTheCount checks that only a node that durably recovers takes over its peer's count. Any other node
// would hide its own rollback with it.
func TestRecoveryContinuesTheCount(t *testing.T) {
	told := func(count uint64) func(*situation) {
		return func(x *situation) {
			peer := settled()
			peer.own.confirmed = true
			peer.own.meet(2, meeting{starts: count, runID: x.runID})
			x.s.Details = peer.identity(peer.v, transport.Standing{}).Details
		}
	}
	saved := func(x *situation) { x.own.recoveryReason = "damage" }
	vary(t, "count continued", func(x *situation) bool { return x.decide().own.starts == 50 }, all(told(50), isRecovering), changes{
		"reason saved": saved,
		"a foreign node knows more": func(x *situation) {
			x.heard[3] = transport.Standing{Founding: otherUUID, Details: transport.Details("").With(metStartsKey, "70")}
		},
	}, changes{
		"not recovering": func(x *situation) { x.recovering = false },
		"cannot save":    cannotSave,
	})
	vary(t, "rollback behind damage", recovers, all(told(3), isRecovering), changes{
		"a copy, as saved by v0.6.0": func(x *situation) {
			x.own.recoveryReason = "its data directory is a copy, and may be an older copy"
		},
	}, changes{
		"reason saved": saved,
		"same count":   told(2),
	})
	anotherRun := func(x *situation) { x.runID++ }
	vary(t, "one start behind", recovers, all(told(2), anotherRun, isRecovering), nil, changes{
		"the previous start": all(told(1), anotherRun),
		"no run ID":          func(x *situation) { x.s.Details = transport.Details("").With(metStartsKey, "2") },
		"this start is not counted yet": all(peerIsNot(judges), func(x *situation) {
			x.unjudged = true
			x.v.knows = false
		}),
	})
}

// TestOnlyARecoverySucceeds checks that restarts alone do not put a directory ahead of another.
func TestOnlyARecoverySucceeds(t *testing.T) {
	for count, want := range map[uint64]bool{900: false, startsSkipped: true} {
		if got := (Start{Count: count}).Succeeds(Start{Count: 2}); got != want {
			t.Errorf("count %d: got %v", count, got)
		}
	}
}
