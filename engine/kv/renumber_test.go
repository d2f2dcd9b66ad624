package kv

import (
	"bytes"
	"os"
	"testing"
)

// After a jump, a value must keep its version, and every other version must be above the old cluster's, also in a snapshot.
func TestRenumber(t *testing.T) {
	const base = 32 << 40
	m := New()
	m.slot = 1
	for _, cmd := range [][]byte{putOf([]byte("kept")), putOf([]byte("gone")), AppendDelete(nil, []byte("gone"))} {
		m.execute(nil, cmd)
	}
	m.Renumber(1 << 40)
	sample, err := os.ReadFile("testdata/level7.snapshot")
	if err != nil || !bytes.Equal(Freeze(t, m), sample) {
		t.Fatalf("the snapshot differs from the sample (%v)", err)
	}
	m = New()
	if err := m.Restore(bytes.NewReader(sample)); err != nil {
		t.Fatal(err)
	}
	for key, want := range map[string]uint64{"kept": 1, "gone": base, "new": base} {
		read := lookup(t, m, []byte(key)).Version
		written, _ := DecodeResult(m.execute(nil, putOf([]byte(key))))
		if read != want || written.Version != base+1 {
			t.Errorf("%s has version %d, and after a write %d", key, read, written.Version)
		}
	}
}
