package kv

import (
	"bytes"
	"io"
	"math/rand/v2"
	"testing"
	"testing/iotest"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
)

// interleaved is a buffer that calls a function before each write.
type interleaved struct {
	bytes.Buffer
	before func()
}

func (w *interleaved) Write(p []byte) (int, error) {
	w.before()
	return w.Buffer.Write(p)
}

// Writes during a snapshot must take little new memory, and must change neither that snapshot nor another open view.
func TestSnapshotUnderOverwrites(t *testing.T) {
	const keys = 2048
	for _, second := range []bool{false, true} {
		m, plain, random := New(), New(), rand.New(rand.NewPCG(1, 2))
		buffers := map[*byte]bool{}
		put := func(i int) {
			cmd := AppendPut(nil, key(i), bytes.Repeat([]byte{byte(random.Int())}, 2000))
			do(t, m, m.slot+1, cmd)
			do(t, plain, m.slot, cmd)
			buffers[&m.memory.lookup(key(i))[0]] = true
		}
		for i := range keys {
			put(i)
		}
		want := freeze(t, m)
		view, _ := m.Snapshot()
		other, _ := m.Snapshot()
		if !second {
			other.Release()
		}
		out := interleaved{before: func() {
			for range 32 { // as much as the snapshot writes
				put(random.IntN(keys))
			}
		}}
		if _, err := view.(upkeep.OnceWriter).WriteOnce(&out); err != nil || !bytes.Equal(out.Bytes(), want) {
			t.Errorf("second view %v: the snapshot has changed, error %v", second, err)
		}
		view.Release()
		if second {
			out.Reset()
			if _, err := other.WriteTo(&out); err != nil || !bytes.Equal(out.Bytes(), want) {
				t.Errorf("the second view has changed, error %v", err)
			}
			other.Release()
		} else if copies := len(buffers) - keys; copies > keys/3 { // 63% of the keys are written
			t.Errorf("%d new records for %d keys", copies, keys)
		}
		if !bytes.Equal(freeze(t, m), freeze(t, plain)) {
			t.Errorf("second view %v: the state differs from one without snapshots", second)
		}
	}
}

// A node's Restore must drop the old state before it reads. For any other caller, a failed Restore must keep it.
func TestRestoreDropsTheStateOnlyForANode(t *testing.T) {
	m := New()
	do(t, m, 1, AppendPut(nil, key(1), []byte("value")))
	want := freeze(t, m)
	broken := iotest.ErrReader(io.ErrClosedPipe)
	if m.Restore(broken) == nil || !bytes.Equal(freeze(t, m), want) {
		t.Error("a failed Restore has changed the state")
	}
	if m.Restore(upkeep.FinalSource{Reader: broken}) == nil || m.records.len() != 0 {
		t.Error("the old state was held while the new one was read")
	}
	if err := m.Restore(upkeep.FinalSource{Reader: bytes.NewReader(want)}); err != nil || !bytes.Equal(freeze(t, m), want) {
		t.Errorf("the state was not restored, error %v", err)
	}
}
