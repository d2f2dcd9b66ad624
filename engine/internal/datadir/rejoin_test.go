package datadir

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// TestRejoinAfterTrimming starts a node whose log begins after slot 5. Without a state that reaches the log, a normal start
// must fail. A rejoin may give up the log only if that state is really lost.
func TestRejoinAfterTrimming(t *testing.T) {
	snap := func(d *testDir, g wire.GroupID) string { return d.snapshot(nil, g, 5, 0) }
	for name, c := range map[string]struct {
		state   func(*testDir, wire.GroupID)
		lost    bool
		refusal error
	}{
		"snapshot":         {state: func(d *testDir, g wire.GroupID) { snap(d, g) }},
		"store":            {state: func(d *testDir, g wire.GroupID) { d.addStore(g, nil) }},
		"nothing":          {state: func(*testDir, wire.GroupID) {}, lost: true},
		"older snapshot":   {state: func(d *testDir, g wire.GroupID) { d.snapshot(nil, g, 4, 0) }, lost: true},
		"damaged snapshot": {state: func(d *testDir, g wire.GroupID) { d.damage(snap(d, g)) }, lost: true},
		"bad sector":       {state: func(d *testDir, g wire.GroupID) { d.failOpen(snap(d, g), syscall.EIO) }, lost: true},
		"damaged store":    {state: func(d *testDir, g wire.GroupID) { d.addStore(g, errCorrupt) }, lost: true},
		"denied snapshot": {refusal: syscall.EACCES, state: func(d *testDir, g wire.GroupID) {
			d.failOpen(snap(d, g), syscall.EACCES)
		}},
		"denied snapshot and an older one": {refusal: syscall.EACCES, state: func(d *testDir, g wire.GroupID) {
			d.snapshot(nil, g, 4, 0)
			d.failOpen(snap(d, g), syscall.EACCES)
		}},
		"snapshot of a later build": {refusal: snapshot.ErrVersion, state: func(d *testDir, g wire.GroupID) {
			d.raiseVersion(snap(d, g))
		}},
		"store on a stale mount": {refusal: syscall.ESTALE, state: func(d *testDir, g wire.GroupID) {
			d.addStore(g, syscall.ESTALE)
		}},
	} {
		inEachGroup(t, name, func(t *testing.T, d *testDir, g wire.GroupID) {
			d.trim(g, 5)
			c.state(d, g)
			if err := d.start(Loader{}).err; isDamage(err) != c.lost || !c.lost && !errors.Is(err, c.refusal) {
				t.Errorf("a normal start returns %v", err)
			}
			if err := d.start(Loader{Rejoin: true}).err; !errors.Is(err, c.refusal) {
				t.Errorf("a rejoin returns %v", err)
			}
			if aside := d.hasAside(d.WALDir()); aside != c.lost {
				t.Errorf("the log was set aside: %v", aside)
			}
			if !c.lost && d.hasAside(d.StoreDir(g)) {
				t.Error("the store was set aside")
			}
		})
	}
}

func (d *testDir) corruptLog() {
	d.mem.Corrupt(d.segment(), func(p []byte) []byte {
		p[20] ^= 1
		return p
	})
}

// TestRejoinReplacesAnUnusableLog checks that a rejoin gets a node past each way of losing its log.
func TestRejoinReplacesAnUnusableLog(t *testing.T) {
	for name, lose := range map[string]func(*testDir){
		"corrupt":      (*testDir).corruptLog,
		"no identity":  func(d *testDir) { d.must(d.mem.Remove(filepath.Join(d.WALDir(), "identity"))) },
		"no directory": func(d *testDir) { d.FS = memfs.New() },
		"only a checkpoint": func(d *testDir) {
			d.FS = nil
			d.snapshot(snapshotter.Checkpoints(nil), 1, 5, 0)
		},
		"empty directory": func(d *testDir) {
			d.FS = memfs.New()
			d.must(d.FS.MkdirAll(d.WALDir()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := twoGroups(t)
			lose(d)
			d.expect(Loader{Rejoin: true}, remedy.Lost)
		})
	}
}

// TestRefusedRejoinMovesNothing gives a node with a damaged log and a damaged store a reason not to rejoin. Both must stay
// in place for the node or the build that can use them.
func TestRefusedRejoinMovesNothing(t *testing.T) {
	for name, obstacle := range map[string]func(*testDir){
		"the node runs":   (*testDir).holdLog,
		"another node":    func(d *testDir) { d.Node = 2 },
		"another cluster": func(d *testDir) { d.Cluster = 8 },
		"denied log":      func(d *testDir) { d.fail("list", d.WALDir(), syscall.EACCES) },
		"identity of a later build": func(d *testDir) {
			d.mem.WriteFile(filepath.Join(d.Dir, IdentityFile), []byte("paxbench-standing 99\n"))
		},
		"snapshot with a later layout": func(d *testDir) {
			_, _, err := snapshot.Write(nil, d.SnapDir(), snapshot.Meta{Cluster: 7, Group: 2, Slot: 5},
				func(w io.Writer) error { return binary.Write(w, binary.LittleEndian, uint64(99)) })
			d.must(err)
		},
	} {
		d := twoGroups(t)
		d.addStore(1, errCorrupt)
		d.corruptLog()
		obstacle(d)
		err := d.start(Loader{Rejoin: true}).err
		if log, store := d.hasAside(d.WALDir()), d.hasAside(d.StoreDir(1)); err == nil || log || store {
			t.Errorf("%s: has moved the log: %v, the store: %v: %v", name, log, store, err)
		}
	}
}

// TestWhoCannotRejoin checks that a node that could never recover keeps its log, and learns why.
func TestWhoCannotRejoin(t *testing.T) {
	three := []wire.NodeID{1, 2, 3}
	for want, s := range map[string]api.Situation{
		"<nil>":         {Node: 1, Members: three, Changed: true},
		"was removed":   {Node: 4, Members: three, Changed: true, Removed: true},
		"these quorums": {Node: 1, Members: three, NeedsAll: true},
		"too few nodes": {Node: 1, Members: three[:1], Whole: true},
	} {
		if err := checkRejoin(s); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// TestRejoinInMemoryKeepsTheStore checks that a store is not moved aside because the state machine cannot read it.
func TestRejoinInMemoryKeepsTheStore(t *testing.T) {
	d := twoGroups(t)
	d.addStore(1, nil)
	clear(d.stores)
	d.expect(Loader{Rejoin: true}, remedy.Damaged)
	if d.hasAside(d.StoreDir(1)) {
		t.Error("the store was set aside")
	}
}
