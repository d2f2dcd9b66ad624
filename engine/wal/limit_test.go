package wal

import (
	"slices"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/wire"
)

// A limit must give back the spares and the large segments, and a log with segments of both sizes must replay.
func TestLimitSegments(t *testing.T) {
	c := memConfig(memfs.New())
	c.SegmentBytes = 8 * segmentBytesMin
	l := bootstrapped(t, c)
	var last wire.Slot
	write := func() {
		for range 160 {
			last++
			appendVotes(t, l, segmentBytesMin/8, last)
		}
		mustSync(t, l)
	}
	for _, limit := range []int64{0, segmentBytesMin} {
		hidden.In(l).LimitSegments(limit)
		write()
		if err := l.Trim(1, last+1); err != nil {
			t.Fatal(err)
		}
	}
	if s := l.Stats(); s.Size > 2*segmentBytesMin {
		t.Errorf("%+v", s)
	}
	hidden.In(l).LimitSegments(0)
	write()
	l.Close()
	l, got, err := openReplay(c)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if slots := slotsOf(got.votes); !slices.Equal(slots[max(len(slots)-160, 0):], slotRange(last-159, last)) {
		t.Errorf("replayed %v", slots)
	}
}
