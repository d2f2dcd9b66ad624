package wal

import (
	"math/rand/v2"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/wire"
)

// TestIndexIsSparse writes like a node that catches up: old and new slots in turn, some of them twice, between the
// records of another group. A few spans must find the latest vote of every slot, also once their gaps are forgotten.
func TestIndexIsSparse(t *testing.T) {
	const half = 5000
	c := memConfig(memfs.New())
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
			got, last, err := hidden.In(l).RereadAtMost(1, next, 2*half, int64(limit))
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

// Damage to the latest vote must not uncover the vote before it, whose value may have lost. Damage to the padding, which a
// start does not notice, must not matter.
func TestScanOfDamagedSpan(t *testing.T) {
	recs := []wire.Record{acceptRecord(1, 1, wire.NewBallot(1, 1), 10), acceptRecord(1, 1, wire.NewBallot(2, 1), 10),
		acceptRecord(1, 2, wire.NewBallot(2, 1), 10)}
	defer releaseAll(recs)
	size := int64(recs[0].Frame.Len())
	for name, offset := range map[string]int64{"magic": size, "slot": size + wire.HeaderSize + 8, "padding": 2 * size} {
		l := bootstrapped(t, memConfig(memfs.New()))
		offset += l.active.pos + groupHeaderSize
		for _, group := range [][]wire.Record{recs[:2], recs[2:]} {
			if _, err := l.Append(group); err != nil {
				t.Fatal(err)
			}
		}
		if err := l.active.file.Writev([][]byte{{9}}, offset); err != nil {
			t.Fatal(err)
		}
		got, err := l.Reread(1, 1, 1)
		if intact := name == "padding"; (len(got) > 0) != intact || (err == nil) != intact {
			t.Errorf("%s: %d votes, error %v", name, len(got), err)
		}
		releaseAll(got)
		l.Close()
	}
}
