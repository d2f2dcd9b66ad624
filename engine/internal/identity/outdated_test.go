package identity

import (
	"testing"

	"github.com/paxbench/paxbench/engine/transport"
)

// TestUnknownMemberReportsRollback checks that only a report from the node's own cluster about its current start counts. Any
// other would take an intact node's vote away.
func TestUnknownMemberReportsRollback(t *testing.T) {
	reported := func(x *situation) {
		x.s.Details = x.s.Details.With(outdatedKey, startName(x.identity(x.v, transport.Standing{})))
	}
	vary(t, "recovers", recovers, all(confirmed, fromNonMember, reported), nil, changes{
		"has restarted":  func(x *situation) { x.runID++ },
		"has recovered":  func(x *situation) { x.own.starts += startsSkipped },
		"another UUID":   peerHas(otherUUID),
		"was removed":    func(x *situation) { x.v.removed = true },
		"has no UUID":    noUUID,
		"neither has":    all(noUUID, peerHas(0)),
		"the only voter": voters(1, 1),
	})

	reports := func(x *situation) bool {
		return x.decide().identity(x.v, transport.Standing{}).Details.Get(outdatedKey) == startName(x.s)
	}
	metLater := func(x *situation) { x.own.meet(2, meeting{directory: x.s.Directory, starts: x.s.Starts + 1}) }
	vary(t, "reports", reports, metLater, nil, changes{
		"a later start": func(x *situation) { x.s.Starts += 2 },
		"recovering":    peerIs(transport.Suspect),
		"no member":     fromNonMember,
	})
}
