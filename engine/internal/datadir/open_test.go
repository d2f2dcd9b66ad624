package datadir

import (
	"bytes"
	"errors"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// TestWhichTailIsUnfinished removes a sector of the last write. That is damage if the write is known to have been
// complete, because the node may then have acknowledged it.
func TestWhichTailIsUnfinished(t *testing.T) {
	for name, c := range map[string]struct {
		size             wire.NodeID
		complete, strict bool
		want             remedy.Verdict
		refused          bool
	}{
		"power loss":        {size: 3, want: remedy.UnfinishedWrite},
		"complete":          {size: 3, complete: true, want: remedy.Damaged},
		"strict":            {size: 3, strict: true, want: remedy.Damaged},
		"alone, power loss": {size: 1, want: remedy.UnfinishedWrite},
		"alone, complete":   {size: 1, complete: true, refused: true},
		"alone, strict":     {size: 1, strict: true, refused: true},
	} {
		t.Run(name, func(t *testing.T) {
			d := newTestDir(t, c.size).bootstrap()
			noted := d.start(Loader{}).length
			var votes []wire.Record
			for s := range wire.Slot(20) {
				votes = append(votes, recordOf(wire.KindAccept, 1, 1, s+1, 0, emptyBatch()))
			}
			d.append(votes...)
			d.mem.Corrupt(d.segment(), func(p []byte) []byte {
				clear(p[bytes.Index(p, votes[10].Frame.Bytes())&^511:][:512])
				return p
			})
			if c.complete {
				noted++
			}
			d.NoteLogLength(noted)
			l := Loader{StrictTornTail: c.strict, Tuning: wal.Config{SuspectTorn: true}}
			if !c.refused {
				d.expect(l, c.want)
			} else if err := d.start(l).err; !errors.As(err, new(*wal.TornError)) {
				t.Errorf("the start returns %v", err)
			}
		})
	}
}

// TestJoinerIsNotAlone checks that a joining node may start empty although it lists only itself.
func TestJoinerIsNotAlone(t *testing.T) {
	d := newTestDir(t, 1)
	d.Join = true
	d.expect(Loader{Unattended: true}, remedy.Intact)
}

// TestRepeatedBootstrap checks that Bootstrap does not excuse an older copy of a log that has no votes yet.
func TestRepeatedBootstrap(t *testing.T) {
	d := newTestDir(t, 3).bootstrap()
	d.NoteLogLength(1000)
	d.expect(Loader{Bootstrap: true}, remedy.Damaged)
}

// TestHistoryOfAnyGroup checks that the state of any one group shows that the log was lost. A bootstrap would forget the
// node's votes.
func TestHistoryOfAnyGroup(t *testing.T) {
	for name, leave := range map[string]func(*testDir, wire.GroupID){
		"snapshot":         func(d *testDir, g wire.GroupID) { d.snapshot(nil, g, 5, 0) },
		"damaged snapshot": func(d *testDir, g wire.GroupID) { d.damage(d.snapshot(nil, g, 5, 0)) },
		"store":            func(d *testDir, g wire.GroupID) { d.addStore(g, nil) },
	} {
		inEachGroup(t, name, func(t *testing.T, d *testDir, g wire.GroupID) {
			d.mem = memfs.New()
			d.FS = d.mem
			leave(d, g)
			if err := d.start(Loader{Bootstrap: true}).err; !errors.Is(err, wal.ErrHistory) {
				t.Fatalf("a bootstrap returns %v", err)
			}
			d.expect(Loader{Unattended: true}, remedy.Lost)
		})
	}
}
