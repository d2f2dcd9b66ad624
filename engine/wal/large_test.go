package wal

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/wire"
)

// appendEach writes a vote of 2000 bytes for each slot from first through last, each in its own commit group.
func appendEach(t *testing.T, l *Log, first, last wire.Slot) {
	t.Helper()
	for s := first; s <= last; s++ {
		recs := []wire.Record{acceptRecord(1, s, wire.Ballot(1<<32|1), 2000)}
		_, err := l.Append(recs)
		releaseAll(recs)
		if err == nil {
			_, err = l.Sync()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// slowRemoval is a file system on which removing a segment takes a second.
type slowRemoval struct{ *memfs.FS }

func (s slowRemoval) Remove(name string) error {
	if !strings.HasSuffix(name, tmpSuffix) {
		time.Sleep(time.Second)
	}
	return s.FS.Remove(name)
}

// After a long log is trimmed, the next segments must not wait until all the old ones are removed.
func TestAppendOvertakesRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := memfs.New()
		c := memConfig(m)
		c.FS = slowRemoval{m}
		c.Foreground = false
		l := bootstrapped(t, c)
		defer l.Close()
		appendEach(t, l, 1, 40)
		if err := l.Trim(1, 40); err != nil {
			t.Fatal(err)
		}
		for s := wire.Slot(41); s < 50; s++ {
			began := time.Now()
			appendEach(t, l, s, s)
			if took := time.Since(began); took > time.Second {
				t.Fatalf("slot %d took %v", s, took)
			}
		}
	})
}

// Reading the log must not hold a whole segment in memory.
func TestScanHoldsPartOfASegment(t *testing.T) {
	c := memConfig(memfs.New())
	c.SegmentBytes = 512 << 10
	c.FirstBytes = c.SegmentBytes
	l := bootstrapped(t, c)
	defer l.Close()
	appendEach(t, l, 1, 300)
	h, err := readHistory(c.FS, c.Dir, l.id, historyVisitor{})
	if err != nil {
		t.Fatal(err)
	}
	if held := int64(cap(h.tail.p) + cap(h.tail.ahead)); held > c.SegmentBytes/4 {
		t.Errorf("%d bytes for segments of %d", held, c.SegmentBytes)
	}
}
