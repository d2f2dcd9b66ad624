package wal

import (
	"slices"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/wire"
)

// TestReread checks that Reread returns exactly the latest untrimmed votes of the requested Paxos group. It covers
// votes in older segments, and votes from several Appends that shared one Sync.
func TestReread(t *testing.T) {
	l := bootstrapped(t, memConfig(memfs.New()))
	defer l.Close()
	var want []vote
	for s := wire.Slot(1); s <= 200; s++ {
		first, second := wire.NewBallot(1, 1), wire.NewBallot(2, 1)
		recs := []wire.Record{acceptRecord(1, s, first, 50), acceptRecord(1, s, second, 3*int(s)),
			acceptRecord(2, s, first, 70)}
		if _, err := l.Append(recs); err != nil {
			t.Fatal(err)
		}
		want = append(want, voteOf(&recs[1]))
		releaseAll(recs)
		if s%3 == 0 {
			mustSync(t, l)
		}
	}
	for _, below := range []wire.Slot{1, 100, 128, 201} {
		for _, g := range []wire.GroupID{1, 2} {
			if err := l.Trim(g, below); err != nil {
				t.Fatal(err)
			}
		}
		recs, err := l.Reread(1, 1, 300)
		var got []vote
		for i := range recs {
			got = append(got, voteOf(&recs[i]))
		}
		releaseAll(recs)
		if err != nil || !slices.Equal(got, want[below-1:]) {
			t.Errorf("trimmed below %d: %v, %v", below, got, err)
		}
	}
	if spans := len(l.groups.get(1).spans); spans > 0 || l.oldest == 1 {
		t.Errorf("%d spans are left; the oldest segment is %d", spans, l.oldest)
	}
}
