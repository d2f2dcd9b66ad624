package identity

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

// These tests are like those in decide_test.go, for the conditions in the Registry's methods.

// registry returns a Registry that is in the situation.
func (x *situation) registry() *Registry {
	disk := memfs.New()
	if err := disk.MkdirAll("data"); err != nil {
		panic(err)
	}
	f := &fakeCluster{view: x.v.View}
	c := Config{Node: 1, Joining: x.joining, FS: disk, File: "data/standing", Member: f.Knows, Cluster: f,
		StartRecovery: func(string) {}}
	from(NoOrigin)(&c)
	b, err := Open(c, 1, true)
	if err != nil {
		panic(err)
	}
	if b.state = x.state; x.v.saveErr != nil {
		failWrites(b, "")
	}
	for _, edit := range x.edits {
		edit(b)
	}
	return b
}

// failWrites makes the writes to each file whose name contains part fail.
func failWrites(b *Registry, part string) {
	b.c.FS.(*memfs.FS).SetHook(func(op memfs.Op) error {
		if op.Kind == "writev" && strings.Contains(op.Name, part) {
			return syscall.ENOSPC
		}
		return nil
	})
}

func edit(f func(*Registry)) func(*situation) {
	return func(x *situation) { x.edits = append(x.edits, f) }
}

// on observes a Registry that has heard x.s from node 2.
func on(f func(*Registry) bool) func(*situation) bool {
	return func(x *situation) bool {
		if x.s.Tells() {
			x.heard[2] = x.s
		}
		return f(x.registry())
	}
}

func confirmed(x *situation) { x.own.confirmed = true }
func noUUID(x *situation)    { x.own.uuid = 0 }
func notHeard(x *situation)  { x.s = transport.Standing{} }
func refused(x *situation)   { edit(func(b *Registry) { b.refused[2] = true })(x) }

var members = []wire.NodeID{1, 2}

func TestPollingClauses(t *testing.T) {
	polls := func(refused bool) func(*situation) bool {
		return on(func(b *Registry) bool { return len(b.PeersToPoll(members, refused)) > 0 })
	}
	vary(t, "polls", polls(false), peerHas(0), changes{
		"neither has a UUID": noUUID,
		"unverified":         all(peerHas(ownUUID), isEmpty, func(x *situation) { x.own.cleared = false }),
	}, changes{
		"same UUID": peerHas(ownUUID), "not heard": notHeard, "refused": refused,
		"cleared":   all(peerHas(ownUUID), isEmpty),
		"has voted": all(peerHas(ownUUID), func(x *situation) { x.own.cleared = false }),
		"joining":   all(peerHas(ownUUID), isEmpty, isJoining, func(x *situation) { x.own.cleared = false }),
		"itself":    all(notHeard, func(x *situation) { x.heard[1] = transport.Standing{} }),
	})
	vary(t, "polls refused peers", polls(true), refused, nil, nil)
	vary(t, "belongs", on(func(b *Registry) bool { return b.Belongs(2) }), confirmed,
		changes{"unconfirmed": all(peerHas(0), func(x *situation) { x.own.confirmed = false })},
		changes{"other UUID": peerHas(otherUUID), "empty": peerIs(empty)})

	changing, again := edit(func(b *Registry) { b.changing[2] = true }), edit(func(b *Registry) { b.JudgeAgain(2) })
	vary(t, "reviews", on(func(b *Registry) bool { return len(b.toReview()) > 0 }), changing, nil,
		changes{"non-member": voters(3, 1, 3)})
	parts := func(s transport.Standing, err error) func(*situation) bool {
		return on(func(b *Registry) (parted bool) {
			b.Review(func(wire.NodeID) (transport.Standing, error) { return s, err }, func(wire.NodeID) { parted = true })
			return parted
		})
	}
	onlyChanging := changes{"only a refresh": func(x *situation) { x.edits = x.edits[:1] }}
	vary(t, "parts without an answer", parts(answerOf(2, 0), errors.New("no answer")), all(changing, again), nil,
		onlyChanging)
	vary(t, "parts on a refusal", parts(transport.Standing{Founding: otherUUID, Life: 2}, nil),
		all(changing, again), nil, onlyChanging)
}

func TestLearningClauses(t *testing.T) {
	learns := func(confirmed bool) func(*situation) bool {
		return on(func(b *Registry) bool { return b.Learned(otherUUID, confirmed) == nil && b.own.uuid == otherUUID })
	}
	vary(t, "learns a confirmed UUID", learns(true), asIs, nil, changes{"has one": confirmed})
	vary(t, "learns an open UUID", learns(false), noUUID, nil,
		changes{"has one": func(x *situation) { x.own.uuid = ownUUID }})
	vary(t, "takes the recovered UUID",
		on(func(b *Registry) bool { return b.Refounded(otherUUID) == nil && b.own.uuid == otherUUID }), asIs,
		changes{"confirmed by its snapshot": all(confirmed, neverMet)},
		changes{"joining": isJoining, "confirmed among peers": confirmed})
	for _, is := range []bool{false, true} {
		vary(t, "needs no write", on(func(b *Registry) bool { return b.Learned(ownUUID, is) == nil }),
			func(x *situation) { cannotSave(x); x.own.confirmed = is }, nil, nil)
	}
	vary(t, "needs no retry", on((*Registry).RetrySave), confirmed, changes{"full disk": cannotSave}, changes{
		"open":    func(x *situation) { x.own.confirmed = false },
		"unsaved": all(cannotSave, edit(func(b *Registry) { b.learned = record{uuid: otherUUID} })),
	})
	vary(t, "awaits a UUID", on((*Registry).AwaitsUUID), noUUID, nil, changes{"has one": func(x *situation) { x.own.uuid = ownUUID }})
	vary(t, "confirms", on(func(b *Registry) bool { uuid, _ := b.Next([]wire.NodeID{3, 2}); return uuid != 0 }),
		func(x *situation) { x.heard[3] = answerOf(3, 0) }, nil, changes{
			"refused": refused, "last lacks it": peerHas(0),
			"first lacks it": func(x *situation) { x.heard[3] = transport.Standing{} },
		})
}

func TestAgreementClauses(t *testing.T) {
	agreement := func(f func(*Agreement)) func(*situation) { return edit(func(b *Registry) { f(b.c.Descriptor) }) }
	says := func(origin string, level int) func(*situation) {
		return func(x *situation) {
			d := usual
			d[Origin] = origin
			x.s.Details = d.details().With(levelKey, number(level)).With(supportsKey, number(Level))
		}
	}
	admitted := agreement(func(a *Agreement) { a.peers[2] = true })
	plain := says(NoOrigin, 0)
	noLevel := agreement(func(a *Agreement) { a.Stored.Level = 0 })
	atLowest := agreement(func(a *Agreement) { a.Stored.Level = feature.Lowest; a.publishLevels() })
	agrees := func(observe func(*Registry, *bool)) func(*situation) bool {
		return func(x *situation) (seen bool) {
			b := x.registry()
			observe(b, &seen)
			_ = b.agreeWith(x.s)
			return seen
		}
	}
	reconnects := agrees(func(b *Registry, seen *bool) { b.c.Descriptor.Reconnect = func([]wire.NodeID) { *seen = true } })
	vary(t, "reconnects", reconnects, all(admitted, atLowest, says(NoOrigin, Level)), changes{
		"new origin": all(isEmpty, says("a", feature.Lowest)),
	}, changes{
		"no peers": func(x *situation) { x.edits = nil }, "nothing new": plain, "empty peer": peerIs(empty),
		"first origin": all(plain, agreement(func(a *Agreement) { a.Own[Origin] = "" })),
	})
	marks := agrees(func(b *Registry, seen *bool) {
		b.c.Descriptor.MarkLog = func() error { *seen = true; return nil }
	})
	vary(t, "marks the log", marks, all(plain, noLevel), nil, changes{"closed": edit((*Registry).Close), "has a level": atLowest})

	counts := func(x *situation) bool { b := x.registry(); _ = b.Check(2, x.s); return b.AllAdmitted(members) }
	vary(t, "peer stays admitted", counts, all(admitted, plain, peerHas(otherUUID), neverMet), nil, changes{
		"other origin": says("a", 0), "older build": func(x *situation) { x.s.Details = "" },
	})
	vary(t, "all admitted", on(func(b *Registry) bool { return b.AllAdmitted(members) }), admitted, nil,
		changes{"non-member": edit(func(b *Registry) { b.c.Node = 3; b.c.Descriptor.peers[1] = true })})
	vary(t, "may be added", func(x *situation) bool { return x.registry().CheckNew(2, x.s) == nil },
		all(plain, peerIs(suspect)),
		nil, changes{"non-member": voters(3, 1, 3)})
	supported := agreement(func(a *Agreement) { a.offers[2] = a.Supported() })
	vary(t, "level raised", on(func(b *Registry) bool { return b.RaiseLevel(members, noLimit) }), supported, nil, changes{
		"empty": isEmpty, "non-member": edit(func(b *Registry) { b.c.Node = 3; b.c.Descriptor.offers[1] = Levels{Level: Level} })})
	vary(t, "raises once", on(func(b *Registry) bool {
		n := 0
		b.c.Descriptor.Reconnect = func([]wire.NodeID) { n++ }
		b.RaiseLevel(members, noLimit)
		return b.RaiseLevel(members, noLimit) && n == 1
	}), all(supported, admitted), nil, nil)
	vary(t, "reconnects for a rise", on(func(b *Registry) (seen bool) {
		b.c.Descriptor.Reconnect = func([]wire.NodeID) { seen = true }
		b.RaiseLevel(members, noLimit)
		return seen
	}), all(supported, admitted), nil, changes{"descriptor fails": edit(func(b *Registry) { failWrites(b, "descriptor") })})

	vary(t, "invited", on(func(b *Registry) bool { return b.Invited(2, invitation(1, ownUUID), 0) }), plain, nil, changes{
		"descriptor fails": all(noLevel, edit(func(b *Registry) { failWrites(b, "descriptor") })),
		"other UUID":       peerHas(otherUUID),
	})
}

// TestMismatchesAreBounded checks that a mismatch is forgotten once it is corrected or old, and that refused peers cannot
// fill the memory.
func TestMismatchesAreBounded(t *testing.T) {
	a := &Agreement{mismatches: map[wire.NodeID]seenMismatch{1: {at: time.Now().Add(-2 * mismatchKept)},
		2: {at: time.Now()}}}
	if a.noteMismatch(2, nil); len(a.mismatches) > 0 {
		t.Errorf("still has %v", a.mismatches)
	}
	for id := range wire.NodeID(wire.NodesMax + 1) {
		a.noteMismatch(id, &Mismatch{})
	}
	if len(a.mismatches) > wire.NodesMax {
		t.Errorf("%d mismatches", len(a.mismatches))
	}
}

func TestStartClauses(t *testing.T) {
	uncounted := func(x *situation) { x.uncounted = true }
	vary(t, "awaits a verdict", on(func(b *Registry) bool { b.Started(); return b.unjudged }), uncounted, nil, changes{
		"counted": func(x *situation) { x.uncounted = false }, "copy": func(x *situation) { x.copied = true }})
	vary(t, "review counts", on(func(b *Registry) bool { b.toReview(); return b.own.starts == 3 }), uncounted, nil,
		changes{"counted": func(x *situation) { x.uncounted = false }})
	vary(t, "counts for v0.2.0", func(x *situation) bool { return !x.decide().unjudged },
		all(peerIs(judges), func(x *situation) { x.unjudged = true; x.v.described = true }), nil,
		changes{"no verdict": peerIsNot(judges), "older copy": peerIs(transport.Older)})
	vary(t, "cleared by a vote", on(func(b *Registry) bool { b.Voted(); return b.own.cleared }), asIs,
		changes{"no identity file": func(x *situation) { x.own.cleared, x.older = false, true }}, nil)
	reason := func(x *situation) { x.own.recoveryReason = "why" }
	for _, is := range []bool{false, true} {
		vary(t, "record unchanged", on(func(b *Registry) bool { return b.SetRecovering(is) == nil && b.own.starts == 2 }),
			func(x *situation) {
				if is {
					reason(x)
				}
			}, nil, nil)
	}
	vary(t, "says that the cluster has data", on(func(b *Registry) bool { return b.Waits() != "" }), (*situation).wipe,
		nil,
		changes{"cleared": isCleared, "no data": func(x *situation) { peerIs(empty)(x); x.s.Founding = 0 }})
	vary(t, "waiting is no refusal", on(func(b *Registry) bool {
		b.c.Descriptor = nil
		return b.Check(2, answerOf(2, 0)) == ErrWait && !b.refused[2]
	}), uncounted, nil, nil)
}

// TestOpenClauses checks which starts Open postpones or fails. A first start has no count that peers could remember.
func TestOpenClauses(t *testing.T) {
	w := newTestNet(t)
	home := filepath.Join(t.TempDir(), "home")
	if err := os.WriteFile(home, []byte("1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	disk := w.start("", 1, nil, nil).disk.(*memfs.FS)
	c := w.start("", 1, disk, nil).c
	if b, err := Open(c, 9, true); err != nil || b.own.starts != 1 {
		t.Errorf("a fresh directory keeps its identity: %+v, %v", b.own, err)
	}
	if err := disk.Remove(c.File); err != nil {
		t.Fatal(err)
	}
	p := w.start("", 1, disk, func(c *Config) { from("a")(c); c.Home, c.Loading = home, true })
	if p.copied || p.uncounted || !p.own.withDescriptor {
		t.Errorf("first start on a restored directory: %+v", p.state)
	}
	failWrites(p.Registry, "")
	if _, err := Open(c, 9, true); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a fresh directory without an identity: %v", err)
	}
	if err := os.WriteFile(home, nil, 0o600); err != nil || isCopy(home) {
		t.Errorf("a file that a full disk left empty is taken for a copy (%v)", err)
	}
}

func TestExchangeClauses(t *testing.T) {
	x := NewExchange(1, vfs.OS(), &Agreement{Dir: t.TempDir(), Own: Descriptor{Origin: NoOrigin}})
	x.Receive(2, NewExchange(2, vfs.OS(), &Agreement{Own: Descriptor{Origin: "a"}}).Ask(1))
	if x.RaiseLevel(members, false, noLimit); x.Refuses(2) || x.a.Level() != 0 {
		t.Errorf("a node without an origin that is not ready: refuses: %v, level %d", x.Refuses(2), x.a.Level())
	}
	if d := (Descriptor{Quorums: "p1=1,p2=1"}); d.Normal() != d {
		t.Error("quorum sizes count as a majority of unknown members")
	}
}

// TestRecoveryClauses checks that a recovering node does not take its UUID from a leftover node of another cluster, and
// that a copy stays one until it has caught up. After a restart, it would otherwise vote without its peers' votes.
func TestRecoveryClauses(t *testing.T) {
	vary(t, "waits for a second opinion", func(x *situation) bool { return x.decide().verdict == ErrWait },
		all(noUUID, isRecovering, neverMet), nil, changes{
			"not recovering": func(x *situation) { x.recovering = false },
			"has a UUID":     func(x *situation) { x.own.uuid = ownUUID },
			"peer has none":  peerHas(0),
			"met before":     func(x *situation) { x.own.meet(2, meeting{2, 2, 2}) },
			"two agree":      func(x *situation) { x.heard[3] = answerOf(3, 0) },
		})
	vary(t, "older copy recovers", recovers, peerIs(transport.Older), nil, changes{"already recovering": isRecovering})
	vary(t, "ceases to be a copy", on(func(b *Registry) bool {
		b.c.Home = filepath.Join(t.TempDir(), "home")
		b.CaughtUp()
		_, err := os.Stat(b.c.Home)
		return err == nil
	}), func(x *situation) { x.behind = true }, nil, changes{
		"was none":    func(x *situation) { x.behind = false },
		"unconfirmed": func(x *situation) { x.copied = true },
		"closed":      edit((*Registry).Close),
	})
}

// TestEmptyNodeClauses checks that an empty node takes no frames from a lone peer that remembers it on another directory,
// or from a cluster whose UUID it has failed to save. It could vote again, or adopt an earlier cluster's UUID.
func TestEmptyNodeClauses(t *testing.T) {
	vary(t, "waits beside its past", func(x *situation) bool { return x.decide().verdict == ErrWait },
		all((*situation).wipe, peerIs(forgotten)), nil, nil)
	vary(t, "needs the UUID saved", on(func(b *Registry) bool {
		fault := error(syscall.EIO)
		b.c.FS.(*memfs.FS).SetHook(func(op memfs.Op) (err error) {
			if op.Kind == "writev" {
				err, fault = fault, nil
			}
			return err
		})
		return !b.Invited(2, 0, 0)
	}), noUUID, nil, nil)
}

// TestNoCopyWithoutCreationTime reads a home file from a pipe, which has no creation time. If that counted as a copy, a
// node on such a file system would wait for its peers at every start.
func TestNoCopyWithoutCreationTime(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	_, err = w.WriteString("1\n")
	if err = errors.Join(err, w.Close()); err != nil || isCopy(fmt.Sprint("/dev/fd/", r.Fd())) {
		t.Errorf("a file without a creation time is taken for a copy (%v)", err)
	}
}
