package wal

import (
	"math/rand/v2"
	"testing"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// TestIndexIsSparse writes like a node that catches up: old and new slots in turn, some of them twice, between the
// records of another group. A few spans must find the latest vote of every slot, also once their gaps are forgotten.
func TestIndexIsSparse(t *testing.T) {
	const half = 5000
	c := memConfig(vfs.NewMem())
	c.SegmentBytes = 1 << 20
	l := bootstrapped(t, c)
	defer l.Close()
	rng := rand.New(rand.NewPCG(1, 2))
	want := map[wire.Slot]vote{}
	var recs []wire.Record
	for s := wire.Slot(1); s <= half; s++ {
		for _, slot := range []wire.Slot{s, half + s, s - min(s-1, wire.Slot(rng.IntN(100)))} {
			recs = append(recs, acceptRecord(1, slot, wire.NewBallot(1, 1), 1+rng.IntN(100)))
			want[slot] = voteOf(&recs[len(recs)-1])
		}
		if s%25 == 0 {
			recs = append(recs, acceptRecord(2, s, wire.NewBallot(1, 1), 1+rng.IntN(3*gapMin)))
			if _, err := l.Append(recs); err != nil {
				t.Fatal(err)
			}
			releaseAll(recs)
			recs = nil
		}
	}
	if n := len(l.groups.get(1).spans); n > half/100 || l.groups.gapsBytes == 0 {
		t.Errorf("%d spans, with %d bytes for gaps", n, l.groups.gapsBytes)
	}
	for range 2 {
		for next := wire.Slot(1); next <= 2*half; {
			limit := rng.IntN(50_000)
			got, last, err := l.RereadAtMost(1, next, 2*half, int64(limit))
			for i := range got {
				limit -= got[i].Frame.Len()
				if voteOf(&got[i]) != want[next] || limit < 0 && i > 0 {
					t.Fatalf("slot %d: %v with %d bytes left, want %v", next, voteOf(&got[i]), limit, want[next])
				}
				next++
			}
			releaseAll(got)
			if err != nil || len(got) == 0 || last != next-1 {
				t.Fatalf("%d votes before slot %d, in a range up to %d: %v", len(got), next, last, err)
			}
		}
		for l.groups.gapsBytes > 0 {
			l.groups.dropOldestGaps()
		}
	}
}

// If damage changes the slot of the latest vote, a scan must not return the vote before it, whose value may have lost.
func TestDamageDoesNotUncoverAnOlderVote(t *testing.T) {
	l := bootstrapped(t, memConfig(vfs.NewMem()))
	defer l.Close()
	recs := []wire.Record{acceptRecord(1, 1, wire.NewBallot(1, 1), 10), acceptRecord(1, 1, wire.NewBallot(2, 1), 10)}
	defer releaseAll(recs)
	slotField := l.active.pos + groupHeaderSize + int64(recs[0].Frame.Len()) + wire.HeaderSize + 8
	if _, err := l.Append(recs); err != nil {
		t.Fatal(err)
	}
	if err := l.active.file.Writev([][]byte{{9}}, slotField); err != nil {
		t.Fatal(err)
	}
	if got, err := l.Reread(1, 1, 1); len(got) > 0 || err == nil {
		t.Errorf("%d votes, error %v", len(got), err)
	}
}
