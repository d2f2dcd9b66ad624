package identity

import (
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// TestStartCountJumpsAfterFullDisk recovers a node whose identity could not record the start of that recovery. Its start
// count must jump once anyway, or a peer that was down would send it into recovery again.
func TestStartCountJumpsAfterFullDisk(t *testing.T) {
	for _, c := range []struct{ fullAtEnd, vouched bool }{{}, {fullAtEnd: true}, {vouched: true}} {
		p := newTestNet(t).start("a", 1, nil, func(config *Config) { config.Vouched = c.vouched })
		full := true
		p.disk.(*memfs.FS).SetHook(func(memfs.Op) error {
			if full {
				return syscall.ENOSPC
			}
			return nil
		})
		if p.Doubt("a group has lost votes") == nil || p.SetRecovering(true) != nil {
			t.Fatal("the recovery is saved on a full disk, or does not start")
		}
		full = c.fullAtEnd
		if err := p.SetRecovering(false); (err != nil) != full {
			t.Fatal(err)
		}
		full = false
		p.Review(nil, nil)
		p.Review(nil, nil)
		want := uint64(1 + startsSkipped)
		if c.vouched {
			want = 1
		}
		if got, err := read(p.disk, p.c.File); err != nil || got.starts != want || got.recoveryReason != "" {
			t.Errorf("%+v: stored %+v, %v", c, got, err)
		}
	}
}

// TestEmptyUncountedPeerIsRecorded checks that a peer's first directory is on record before it can vote. The record must not
// hold a count that the peer has yet to save, or its next start would look like a rollback.
func TestEmptyUncountedPeerIsRecorded(t *testing.T) {
	recorded := func(x *situation) bool {
		return x.decide().own.met[2] == meeting{x.s.Directory, x.s.Starts - 1, x.s.Life}
	}
	neverMet := func(x *situation) { x.own.met = nil }
	vary(t, "recorded", recorded, all(neverMet, peerIs(empty|flagUncounted)), nil, changes{
		"has data":    peerIsNot(empty),
		"first start": func(x *situation) { x.s.Starts = 1 },
		"no member":   fromNonMember,
		"met":         func(x *situation) { x.own.meet(2, meeting{x.s.Directory, 1, 77}) },
	})
}

// TestLeftoverNodeDoesNotHoldStart checks when an empty node's startup check is held. Beside a node of an earlier bootstrap
// the node is never cleared, so it would stay passive for ever.
func TestLeftoverNodeDoesNotHoldStart(t *testing.T) {
	for flags, want := range map[transport.Flags]bool{0: true, forgotten: false, empty: false} {
		b := Registry{state: state{empty: true, heard: map[wire.NodeID]transport.Standing{2: answerOf(2, flags)}}}
		b.own.uuid = ownUUID
		if got := b.AwaitsClearance(); got != want {
			t.Errorf("beside a peer with the flags %b, held: %v", flags, got)
		}
	}
}
