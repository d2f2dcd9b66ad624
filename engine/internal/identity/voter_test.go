package identity

import (
	"testing"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// TestWhoNamesAVoter checks that only an intact member of a running cluster sends a peer into recovery. A leftover node
// could otherwise keep a new cluster from bootstrapping.
func TestWhoNamesAVoter(t *testing.T) {
	names := func(x *situation) bool { return x.identity(x.v, x.s).Details.Get(voterInKey) == "7" }
	ledBy := func(id wire.NodeID) func(*situation) { return func(x *situation) { x.v.Leader = id } }
	changed := func(x *situation) {
		x.v.Members.Slot = 7
	}
	vary(t, "names a voter", names, all(changed, ledBy(3)), changes{
		"two members": all(voters(2, 1, 2), changed, ledBy(0)),
	}, changes{
		"no leader":      ledBy(0),
		"the peer leads": ledBy(2),
		"no voter":       func(x *situation) { x.v.member = false },
		"recovering":     isRecovering,
		"not running":    notRunning,
	})
	withoutSlot := func(x *situation) bool { return x.identity(x.v, x.s).Details.Get(voterInKey) == "0" }
	vary(t, "a voter only in other groups", withoutSlot, all(voters(1, 1), changed, ledBy(1)), nil, nil)
	vary(t, "after a change", func(x *situation) bool { return x.namesVoter(x.v) }, all(changed, ledBy(3)), nil,
		changes{"initial members": func(x *situation) { x.v.Members.Slot = 0 }})
}

// TestNamedVoterRecovers checks which nodes act on being named as a voter. One that did not would wait for members that
// are gone, and any other would give up its vote for nothing.
func TestNamedVoterRecovers(t *testing.T) {
	check := func(x *situation) *decision {
		d := &decision{state: x.state, v: x.v}
		d.verdict = d.checkNamedVoter(2, x.s)
		return d
	}
	starts := func(x *situation) bool { return len(check(x).actions) > 0 }
	named := all(peerIs(flagServing), func(x *situation) { x.s.Details = x.s.Details.With(voterInKey, "7") })
	wiped := (*situation).wipe
	vary(t, "empty", starts, all(named, wiped), changes{
		"joining":                       isJoining,
		"invited":                       all(isJoining, isCleared),
		"an unknown peer with a leader": fromNonMember,
		"a known peer without one":      peerIsNot(flagServing),
	}, changes{
		"an unknown peer without one": all(fromNonMember, peerIsNot(flagServing)),
		"cleared":                     isCleared,
		"the only voter":              voters(1, 1),
	})
	vary(t, "copy", starts, all(named, func(x *situation) { x.copied = true }), nil, changes{
		"no copy":         func(x *situation) { x.copied = false },
		"no leader":       peerIsNot(flagServing),
		"another UUID":    peerHas(otherUUID),
		"voted for it":    func(x *situation) { x.v.Last = 7 },
		"the same change": func(x *situation) { x.v.Members.Slot = 7 },
		"recovering":      isRecovering,
	})
	// A copy that lags may have votes beyond the newest change, while the members that it knows are gone.
	secondVoter := func(f transport.Flags, uuid uint64, slot string) func(*situation) {
		return func(x *situation) {
			s := answerOf(3, f)
			s.Founding = uuid
			s.Details = s.Details.With(voterInKey, slot)
			x.heard[3] = s
		}
	}
	lagging := func(x *situation) {
		x.copied = true
		x.v.Last = 9
		x.s.Flags |= flagVotes
		x.heard[2] = x.s
	}
	vary(t, "lagging copy", starts, all(named, lagging, secondVoter(flagVotes, ownUUID, "7")), nil, changes{
		"only one peer":          func(x *situation) { delete(x.heard, 3) },
		"a removed peer":         secondVoter(0, ownUUID, "7"),
		"another cluster's peer": secondVoter(flagVotes, otherUUID, "7"),
		"a peer that lags too":   secondVoter(flagVotes, ownUUID, "0"),
	})
	vary(t, "takes the UUID", func(x *situation) bool { return check(x).own.uuid == ownUUID }, all(named, wiped),
		changes{"recovering": isRecovering}, changes{"not named": func(x *situation) { x.s.Details = transport.Details("") }})
}
