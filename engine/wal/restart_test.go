package wal

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// TestRestartChangesNoWrite checks that a log writes the same bytes whether or not it was restarted before. Replay must
// rebuild everything that a write depends on: the durable LSN, the oldest segment, the chain, the sector table and the
// groups' state. What the other tests show for a running log then holds for the first write after a restart too.
func TestRestartChangesNoWrite(t *testing.T) {
	const writes = 40
	// run returns a description of the log after each write, and the contents of its active segment.
	run := func(policy Policy, restartAt wire.Slot) (states []string, contents [][]byte) {
		m := memfs.New()
		c := memConfig(m)
		c.Policy = policy
		l := bootstrapped(t, c)
		for s := wire.Slot(1); s <= writes; s++ {
			if s == restartAt {
				m.Reboot()
				l, _ = reopenClean(t, c)
			}
			recs := []wire.Record{acceptRecord(wire.GroupID(1+s%2), s, wire.NewBallot(uint32(s), 2), segmentBytesMin/8)}
			if s > 8 && s%3 == 0 {
				recs = append(recs, wire.TrimRecord(testCluster, wire.GroupID(1+s%2), 1, s-8))
			}
			_, err := l.Append(recs)
			releaseAll(recs)
			before := l.Durable()
			mustSync(t, l)
			if err := errors.Join(err, l.Flush()); err != nil {
				t.Fatal(err)
			}
			states = append(states, fmt.Sprint(before, l.Durable(), l.oldest, l.sealed, l.active.table))
			p, _ := vfs.ReadFile(m, segmentFile(l.active.id))
			contents = append(contents, p[:l.active.pos+groupHeaderSize])
		}
		if l.oldest < 3 {
			t.Fatal("too few segments were trimmed")
		}
		l.Close()
		return states, contents
	}
	for _, policy := range []Policy{{Mode: Always}, {Mode: Never}} {
		wantStates, wantContents := run(policy, 0)
		for at := wire.Slot(1); at <= writes; at++ {
			states, contents := run(policy, at)
			for i := range states {
				if states[i] != wantStates[i] || !bytes.Equal(contents[i], wantContents[i]) {
					t.Fatalf("%v: a restart before write %d changes write %d:\n%s\n%s", policy, at, i+1, states[i], wantStates[i])
				}
			}
		}
	}
}

// TestFirstWriteAfterRestart checks that the first write after a restart is synced, and proves that the write before it
// was durable. Damage to that earlier write must not pass for a torn tail, which would drop both.
func TestFirstWriteAfterRestart(t *testing.T) {
	for _, policy := range []Policy{{Mode: Always}, {Mode: Never}} {
		m := memfs.New()
		c := memConfig(m)
		c.Policy = policy
		l := bootstrapped(t, c)
		earlier := l.active.pos
		appendVotes(t, l, 100, 1)
		m.Reboot()
		l, _ = reopenClean(t, c)
		appendVotes(t, l, 100, 2)
		if err := l.Flush(); err != nil {
			t.Fatal(err)
		}
		m.PowerLoss(memfs.LoseAll, 0)
		if _, slots := reopenClean(t, memConfig(m.Clone())); len(slots) != 2 {
			t.Errorf("%v: replayed slots %v", policy, slots)
		}
		m.Corrupt(segmentFile(1), func(p []byte) []byte {
			clear(p[earlier:][:sectorSize])
			return p
		})
		if _, _, err := openReplay(c); !errors.As(err, new(*CorruptError)) {
			t.Errorf("%v: a log with a hole before its last write opens with %v", policy, err)
		}
	}
}
