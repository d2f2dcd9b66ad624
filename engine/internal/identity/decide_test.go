package identity

import (
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

// The tests in this file start from a situation in which a condition holds, and change one fact at a time. They fail if
// a clause of the condition is lost ('make clauses').

// situation is the input of a decision.
type situation struct {
	state
	v view
	s transport.Standing

	edits []func(*Registry) // the facts that only a Registry has (see registry)
}

const (
	ownUUID, otherUUID = 5, 6
	empty, suspect     = transport.Empty, transport.Suspect
	closed, judges     = transport.Closed, transport.Judges
	forgotten          = transport.Forgotten
)

// settled returns node 1 of a healthy cluster, as it hears the answer of node 2, which it has met before.
func settled() *situation {
	own := record{uuid: ownUUID, directory: 1, starts: 2, cleared: true}
	own.meet(2, meeting{2, 2, 2})
	return &situation{
		state: state{node: 1, recoveryQuorum: 2, runID: 1, own: own, heard: map[wire.NodeID]transport.Standing{}},
		v:     viewOf(1), s: answerOf(2, 0)}
}

func answerOf(id uint64, f transport.Flags) transport.Standing {
	return transport.Standing{Founding: ownUUID, Directory: id, Starts: 2, Life: id, Flags: judges | f}
}

func (x *situation) decide() *decision {
	d := decide(x.state, x.v, x.s)
	return &d
}

func (x *situation) wipe() { x.empty, x.own = true, record{directory: 1, starts: 1} }

// Common observations.
func admits(x *situation) bool   { return x.decide().verdict == nil }
func recovers(x *situation) bool { return does(actRecover)(x) }

func does(a action) func(*situation) bool {
	return func(x *situation) bool { return slices.Contains(x.decide().actions, a) }
}

// changes maps a description to a change of a situation.
type changes map[string]func(*situation)

// vary checks that holds is true after setup and after each further change in same, and false after each in flips.
func vary(t *testing.T, name string, holds func(*situation) bool, setup func(*situation), same, flips changes) {
	t.Helper()
	check := func(what string, change func(*situation), want bool) {
		t.Helper()
		x := settled()
		setup(x)
		if change(x); holds(x) != want {
			t.Errorf("%s, %s: got %v", name, what, !want)
		}
	}
	check("unchanged", asIs, true)
	for what, change := range same {
		check(what, change, true)
	}
	for what, change := range flips {
		check(what, change, false)
	}
}

// Common changes.
func asIs(*situation)            {}
func isEmpty(x *situation)       { x.empty = true }
func hasVoted(x *situation)      { x.empty = false }
func isRecovering(x *situation)  { x.recovering = true }
func isJoining(x *situation)     { x.joining = true }
func isCleared(x *situation)     { x.own.cleared = true }
func fromNonMember(x *situation) { x.v.knows = false }
func neverMet(x *situation)      { x.own.met = nil }
func notRunning(x *situation)    { x.v.running = false }
func cannotSave(x *situation)    { x.v.saveErr = errors.New("the disk is full") }

func peerIs(f transport.Flags) func(*situation)    { return func(x *situation) { x.s.Flags |= f } }
func peerIsNot(f transport.Flags) func(*situation) { return func(x *situation) { x.s.Flags &^= f } }
func peerHas(uuid uint64) func(*situation)         { return func(x *situation) { x.s.Founding = uuid } }

func voters(last wire.NodeID, ids ...wire.NodeID) func(*situation) {
	return func(x *situation) {
		x.v.Members = wire.Membership{Last: last}
		for _, id := range ids {
			x.v.Members.Members = append(x.v.Members.Members, wire.Member{Node: id})
		}
	}
}

func all(list ...func(*situation)) func(*situation) {
	return func(x *situation) {
		for _, change := range list {
			change(x)
		}
	}
}

// TestDecideIsPure checks that a decision leaves its input alone. Registry.apply uses that input again if a save fails.
func TestDecideIsPure(t *testing.T) {
	x := settled()
	x.s.Starts, x.s.Flags = 3, judges|transport.Older
	before := x.state
	before.heard, before.own.met = maps.Clone(x.heard), maps.Clone(x.own.met)
	if d := x.decide(); !d.save || d.own.met[2].starts != 3 || !reflect.DeepEqual(x.state, before) {
		t.Errorf("decision %+v, input %+v", d, x.state)
	}
}

func TestCopyClauses(t *testing.T) {
	copied := func(x *situation) {
		x.copied, x.uncounted, x.heard[3] = true, true, answerOf(3, flagIntact)
		x.s.Flags |= flagIntact
	}
	third := func(f transport.Flags, uuid uint64) func(*situation) {
		return func(x *situation) { x.heard[3] = transport.Standing{Founding: uuid, Directory: 3, Life: 3, Flags: f} }
	}
	vary(t, "copy confirmed", func(x *situation) bool { return !x.decide().copied }, copied, changes{
		"known empty witness": all(third(judges|empty, 0), func(x *situation) { x.own.meet(3, meeting{directory: 3}) }),
		"both empty":          all(third(judges|empty, 0), isEmpty),
		"members unknown":     voters(0),
		"recovering alone":    all(third(0, 0), isRecovering),
		"removed":             all(third(0, 0), voters(3, 2, 3)),
	}, changes{
		"no verdict":          third(0, ownUUID),
		"recovering witness":  third(judges|suspect, ownUUID),
		"foreign witness":     third(judges, otherUUID),
		"wiped witness":       third(judges|empty, 0),
		"witness is no voter": voters(3, 1, 2),
		"cannot save":         cannotSave,
	})
	vary(t, "copy recovers", recovers, copied, nil, changes{
		"members changed":    func(x *situation) { x.v.Unchanged = false },
		"peer cannot help":   peerIsNot(flagIntact),
		"trusted":            func(x *situation) { x.trustsCopy = true },
		"already recovering": isRecovering,
	})
}

func TestEmptyClauses(t *testing.T) {
	third := func(f transport.Flags, uuid uint64) func(*situation) {
		return func(x *situation) { x.heard[3] = transport.Standing{Founding: uuid, Directory: 3, Life: 3, Flags: f} }
	}
	wipe := (*situation).wipe
	vary(t, "unverified", (*situation).unverified, wipe, nil,
		changes{"voted": hasVoted, "recovering": isRecovering, "cleared": isCleared, "joining": isJoining})
	vary(t, "waits for members", func(x *situation) bool { return len(x.missing()) > 0 },
		func(x *situation) { x.wipe(); x.initialMembers = []wire.NodeID{1, 2, 3} }, nil, changes{"voted": hasVoted})
	vary(t, "witness", func(x *situation) bool { return x.identity(x.v, x.s).Flags&transport.Witness != 0 },
		all(wipe, third(judges, ownUUID)),
		changes{"empty peer without a verdict": func(x *situation) { x.heard[2] = transport.Standing{Flags: empty} }},
		changes{"voted": hasVoted, "no data": third(judges|empty, 0), "no verdict": third(0, ownUUID),
			"forgotten": third(judges|forgotten, ownUUID)})
	vary(t, "lost directory recovers", recovers, all(wipe, peerIs(forgotten), third(judges, ownUUID)), changes{
		"second peer has no UUID yet": third(judges, 0),
		"first peer has no UUID yet":  peerHas(0),
		"met the peer before":         func(x *situation) { x.own.meet(3, meeting{directory: 3}) },
		"empty node shows a confirmed UUID": all(third(judges, 0),
			func(x *situation) { x.heard[4] = transport.Standing{Flags: empty | closed} }),
	}, changes{
		"two clusters":                   third(judges, otherUUID),
		"no UUID beside a confirmed one": all(third(judges, 0), peerIs(closed)),
		"heard in the other order":       all(third(judges|closed, ownUUID), peerHas(0)),
		"new bootstrap": all(third(judges, 0),
			func(x *situation) { x.own.meet(3, meeting{directory: 3}) }),
	})
	vary(t, "late member admitted", admits, all(wipe, third(judges|empty|transport.Witness, 0)), nil, changes{
		"second peer may have lost data": third(judges|empty, 0),
		"even if they have met": all(third(judges|empty, 0),
			func(x *situation) { x.own.meet(3, meeting{directory: 3}) }),
	})
	vary(t, "bootstraps again", admits, all(wipe, peerIs(empty), peerHas(0), third(judges|forgotten, ownUUID)), nil,
		changes{"peer with data has no memory of it": third(judges, ownUUID)})
}

func TestHistoryClauses(t *testing.T) {
	is := func(f transport.Flags) func(*situation) bool {
		return func(x *situation) bool { return x.checkHistory(x.v, x.s) == f }
	}
	moved := func(x *situation) { x.s.Directory = 9 }
	vary(t, "recovered on a new directory", is(0), moved, changes{"this node is empty": all(isEmpty, peerHas(0))},
		changes{
			"empty": peerIs(empty), "other UUID": peerHas(otherUUID),
			"no UUIDs": func(x *situation) { x.s.Founding, x.own.uuid = 0, 0 },
		})
	vary(t, "late member", is(0), all(neverMet, peerIs(empty)), nil, changes{
		"confirmed":        func(x *situation) { x.own.confirmed = true },
		"no identity file": func(x *situation) { x.older = true },
	})
	vary(t, "abandoned directory", is(transport.Older),
		all(moved, peerIs(transport.Joining), func(x *situation) {
			x.own.meet(2, meeting{2, startsPerSlot + 1, 2})
			x.s.Starts = startsPerSlot
		}), nil,
		changes{
			"initial member": peerIsNot(transport.Joining),
			"read replica":   func(x *situation) { x.v.member = false },
			"later one":      func(x *situation) { x.s.Starts += 2 },
			"never invited": func(x *situation) {
				x.own.meet(2, meeting{2, 3, 2})
				x.s.Starts = 2
			},
		})
	vary(t, "keeps a verdict", func(x *situation) bool { return x.decide().heard[2].Flags&forgotten != 0 },
		all(peerIsNot(judges), func(x *situation) { x.heard[2] = answerOf(2, forgotten) }), nil,
		changes{"new verdict": peerIs(judges), "new process": func(x *situation) { x.s.Life++ }})
	vary(t, "waits for a verdict", func(x *situation) bool { return x.decide().verdict == ErrWait },
		all(peerIsNot(judges), func(x *situation) { x.unjudged = true }), nil, changes{"non-member": fromNonMember})
	vary(t, "records the peer", func(x *situation) bool { return x.decide().save }, neverMet,
		changes{"joining": all(fromNonMember, isJoining)}, changes{"non-member": fromNonMember})
}

func TestUUIDClauses(t *testing.T) {
	takes := func(x *situation) bool { return x.decide().own.uuid != x.own.uuid }
	none := func(x *situation) { x.own.uuid = 0 }
	vary(t, "settles a conflict", takes, peerHas(ownUUID+1),
		changes{"lower but confirmed": all(peerHas(1), peerIs(closed))},
		changes{"lower": peerHas(1)})
	vary(t, "adopts", func(x *situation) bool { return x.adoptsUUID(x.s) }, none,
		changes{"recovering": all(isRecovering, peerIs(forgotten))},
		changes{"has one": func(x *situation) { x.own.uuid = otherUUID }, "peer has none": peerHas(0)})
	vary(t, "lacks the confirmed UUID", recovers, all(none, peerIs(closed)), nil,
		changes{"never met": neverMet, "no verdict": peerIsNot(judges), "removed": peerIs(flagRemoved)})
	vary(t, "admitted without a verdict", admits, all(none, peerIsNot(judges), peerHas(0)),
		changes{"empty": all(isEmpty, peerHas(ownUUID))}, changes{"peer has a UUID": peerHas(ownUUID)})
	vary(t, "joins", func(x *situation) bool { d := decision{state: x.state}; return d.join(x.s) == nil && d.save },
		none, nil,
		changes{"has one": func(x *situation) { x.own.uuid = otherUUID }, "peer has none": peerHas(0)})
}

func TestMemberClauses(t *testing.T) {
	waiting := all((*situation).wipe, isJoining)
	vary(t, "uninvited", (*situation).uninvited, waiting, nil, changes{"voted": hasVoted, "recovering": isRecovering})
	vary(t, "stranger", func(x *situation) bool { return x.stranger(x.v) }, all(waiting, fromNonMember), nil,
		changes{"invited": isCleared})
	vary(t, "invites", does(actInvite), peerIs(flagUninvited), nil, changes{"not running": notRunning})
	vary(t, "dismissed", does(actDismiss), all(peerIs(flagRemoved), neverMet), changes{
		"met before":       all(peerHas(0), func(x *situation) { x.own.meet(2, meeting{2, 2, 2}) }),
		"no identity file": all(peerHas(0), func(x *situation) { x.older = true }),
		"joining":          waiting,
	}, changes{
		"not running": notRunning, "peer has no UUID": peerHas(0),
		"neither has": func(x *situation) { x.s.Founding, x.own.uuid = 0, 0 },
	})
	claims := peerIs(flagClaims | closed | flagVotes)
	vary(t, "second cluster", does(actForeignPeer), all(claims, fromNonMember, peerHas(otherUUID)), nil, changes{
		"not running": notRunning, "recovering": isRecovering, "unverified": (*situation).wipe,
		"same UUID": peerHas(ownUUID), "member": func(x *situation) { x.v.knows = true },
	})
	vary(t, "outgrown", does(actOutgrown), all(claims, voters(1, 1)), nil, changes{
		"other UUID": peerHas(otherUUID), "no voter": peerIsNot(flagVotes), "removed peer": voters(2, 1),
		"not alone": voters(3, 1, 2, 3), "another is alone": voters(2, 2),
	})
}

func TestPresentedFlagClauses(t *testing.T) {
	shows := func(f transport.Flags) func(*situation) bool {
		return func(x *situation) bool { return x.identity(x.v, x.s).Flags&f != 0 }
	}
	uncounted := func(x *situation) { x.uncounted = true }
	vary(t, "intact", shows(flagIntact), asIs, nil, changes{"empty": isEmpty, "recovering": isRecovering,
		"uncounted": uncounted, "members changed": func(x *situation) { x.v.Unchanged = false }})
	vary(t, "uncounted", shows(flagUncounted), func(x *situation) { x.unjudged = true }, nil, nil)
	vary(t, "judges", shows(judges), asIs, nil, changes{"foreign": peerHas(otherUUID)})
	vary(t, "claims", shows(flagClaims), func(x *situation) { x.s = transport.Standing{} },
		changes{"read replica": all(voters(3, 2, 3),
			func(x *situation) { x.v.Members.ReadReplicas = []wire.Member{{Node: 1}} })},
		changes{"peer was never a member": voters(1, 1), "removed": voters(3, 2, 3)})
	vary(t, "serving", shows(flagServing), func(x *situation) { x.v.Leader = 3 }, nil, changes{
		"no leader": func(x *situation) { x.v.Leader = 0 }, "the peer leads": func(x *situation) { x.v.Leader = 2 }})
}

func TestSettingClauses(t *testing.T) {
	restored := func(x *situation) { x.v.stored.Restored = true }
	peerSays := func(key, value string) func(*situation) {
		return func(x *situation) { x.s.Details = x.s.Details.With(key, value) }
	}
	peerOrigin := func(origin string) func(*situation) {
		return func(x *situation) {
			d := usual
			d[Origin] = origin
			x.v.described, x.v.settings, x.s.Details = true, usual, d.details().With(supportsKey, number(feature.Lowest))
		}
	}
	differs := func(x *situation) bool { return x.decide().differs }
	vary(t, "level too low", differs, all(peerOrigin(NoOrigin), func(x *situation) { x.v.stored.Level = Level }),
		changes{"restored": all(isEmpty, restored)}, changes{"empty": isEmpty})
	vary(t, "other origin", differs, all(peerOrigin("a"), peerHas(otherUUID)), changes{
		"restored peer": all(peerIs(empty), peerSays(restoredKey, "yes")), "restored node": all(isEmpty, restored),
	}, changes{"same UUID": peerHas(ownUUID), "empty peer": peerIs(empty)})
	vary(t, "names the UUID", func(x *situation) bool {
		return strings.Contains(x.decide().verdict.Error(),
			"cluster UUID")
	},
		all(peerOrigin("a"), peerHas(otherUUID), neverMet), nil, changes{"no UUID": peerHas(0)})
	vary(t, "keeps its level", func(x *situation) bool {
		return x.levelsWith(x.v.stored, x.s, Levels{Level: Level}) == x.v.stored.levels()
	},
		isEmpty,
		changes{"empty peer is higher": all(peerIs(empty), peerSays(levelKey, "1")),
			"restored": func(x *situation) { x.v.stored = Stored{Restored: true, Level: 1} }},
		changes{"peer is lower": func(x *situation) { x.v.stored.Level = 1 }})
	// An empty node that followed such a peer would alternate between two levels, and reconnect each time.
	atLevel1 := func(uuid uint64, f transport.Flags) func(*situation) {
		return func(x *situation) {
			x.heard[3] = transport.Standing{Founding: uuid, Flags: f, Details: transport.Details("").With(levelKey, "1")}
		}
	}
	vary(t, "refuses an empty peer below its cluster", func(x *situation) bool { return !admits(x) },
		all(func(x *situation) { x.v.described = true }, isEmpty, peerIs(empty), peerSays(supportsKey, number(Level)),
			atLevel1(ownUUID, 0)), nil, changes{
			"the peer has caught up":       peerSays(levelKey, "1"),
			"the peer has data":            peerIsNot(empty),
			"this node has data":           hasVoted,
			"only an empty node is higher": atLevel1(ownUUID, empty),
			"another cluster is higher":    atLevel1(otherUUID, 0),
			"no UUID":                      all(atLevel1(0, 0), func(x *situation) { x.own.uuid = 0 }),
		})
}
