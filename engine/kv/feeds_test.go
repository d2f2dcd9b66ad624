package kv

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv/internal/protocol"
	"github.com/paxbench/paxbench/wire"
)

// Each feed must hold exactly the changes under its prefix since the slot that it claims, however the prefixes nest
// and whatever was dropped for lack of space.
func TestFeeds(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	word := func() []byte {
		w := make([]byte, random.IntN(5))
		for i := range w {
			w[i] = "abc"[random.IntN(3)]
		}
		return w
	}
	var fs feeds
	var all []item
	values := make([]byte, 1<<20)
	for slot := wire.Slot(1); slot <= 300; slot++ {
		if slot%4 == 0 {
			fs.open(word(), slot-1)
		}
		for range random.IntN(6) {
			it := item{key: word(), value: values[:1<<random.IntN(21)], present: true, slot: slot, version: 1}
			all = append(all, it)
			fs.add(&it)
		}
	}
	total := 0
	for _, f := range fs.all {
		var want []byte
		for _, it := range all {
			if it.slot > f.from && bytes.HasPrefix(it.key, f.prefix) {
				want = appendRow(want, it, true)
			}
		}
		if total += len(want); !bytes.Equal(f.rows, want) {
			t.Errorf("the feed of %q has %d bytes after slot %d, want %d", f.prefix, len(f.rows), f.from, len(want))
		}
	}
	if int64(total) != fs.bytes.Used() || total > feedBytesMax || total == 0 {
		t.Errorf("%d bytes, counted as %d", total, fs.bytes.Used())
	}
}

// A snapshot replaces the state without passing its changes to the feeds, so it must wake each watch and make it list
// the keys again.
func TestRestoreDropsFeeds(t *testing.T) {
	source := New()
	source.slot = 5
	var state bytes.Buffer
	snapshot, _ := source.Snapshot()
	snapshot.WriteTo(&state)
	m := New()
	_, err := m.Query(nil, protocol.WatchRequest{}.Encode(protocol.WatchAwait))
	news, waits := err.(upkeep.NewsPending)
	if err := m.Restore(&state); err != nil || !waits {
		t.Fatal(err, waits)
	}
	<-news
	var a protocol.WatchAnswer
	if p, err := m.Query(nil, protocol.WatchRequest{}.Encode(protocol.WatchNext)); !a.Decode(p) || a.Status != protocol.WatchLost {
		t.Errorf("%+v, %v", a, err)
	}
}
