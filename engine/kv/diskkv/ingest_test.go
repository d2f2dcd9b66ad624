package diskkv

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
)

// Restore takes two paths, so a row could be lost between them, or a repeated key be accepted. Sorted rows must be written
// only once.
func TestRestoreIngests(t *testing.T) {
	t.Parallel()
	const rows = 20
	for _, c := range []struct {
		name, lastKey        string
		valueBytes, ingested int
	}{
		{"sorted", "key99", 900_000, rows + 1}, // more than one table
		{"unsorted", "key0", 1000, rows},
		{"repeated", "keyXX", 1000, rows},
	} {
		memory := kv.New()
		for i := range rows {
			apply(memory, 1, kv.AppendPut(nil, fmt.Appendf(nil, "key%02d", i), make([]byte, c.valueBytes)))
		}
		apply(memory, 2, kv.AppendPut(nil, []byte(c.lastKey), make([]byte, c.valueBytes)))
		disk, db := openInMemory(t, nil)
		must(0, disk.Restore(bytes.NewReader(bytes.Replace(snapshot(memory), []byte("keyXX"), []byte("key19"), 1))))
		must(0, errors.Join(commit(disk, 2), scrub(disk)))
		if n := int(db.db.Metrics().Levels[6].BytesIngested) / c.valueBytes; n < c.ingested {
			t.Errorf("%s: %d rows went into the last level, want %d", c.name, n, c.ingested)
		}
		must(0, disk.Close())
		must(disk.Open("store"))
		s := must(disk.Snapshot())
		_, err := s.WriteTo(io.Discard)
		if s.Release(); c.name == "repeated" {
			if !errors.Is(err, engine.ErrStoreFailed) {
				t.Errorf("a repeated key: %v", err)
			}
		} else if err != nil || !bytes.Equal(snapshot(disk), snapshot(memory)) {
			t.Errorf("%s: the snapshots differ, or: %v", c.name, err)
		}
	}
}
