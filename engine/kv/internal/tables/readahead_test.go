package tables

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

// A scan must get the right bytes whatever it has read before, also from a reused ReadAhead. Sorted runs must take one read
// for each block.
func TestReadAhead(t *testing.T) {
	const blocks = 100
	source := rand.NewChaCha8([32]byte{})
	rng := rand.New(source)
	for range 2 {
		var files [3][blocks * BlockBytes]byte
		for i := range files {
			_, _ = source.Read(files[i][:]) // it never fails
		}
		r, reads := NewReadAhead(), 0
		check := func(file, offset, size int) {
			body := make([]byte, size)
			err := r.Read(body, uint64(file), int64(offset), func(p []byte, at int64) error {
				reads++
				copy(p, files[file][at:][:len(p)])
				return nil
			})
			if err != nil || !bytes.Equal(body, files[file][offset:][:size]) {
				t.Fatalf("file %d, %d bytes at %d: wrong bytes, or %v", file, size, offset, err)
			}
		}
		for offset := 0; offset+600 <= len(files[0]); offset += 600 {
			for file := range files {
				check(file, offset, 600)
			}
		}
		if reads != len(files)*blocks {
			t.Errorf("%d reads for %d blocks", reads, len(files)*blocks)
		}
		for range 10_000 {
			size := BodyBytesMin + rng.IntN(BlockBytes)
			check(rng.IntN(len(files)), rng.IntN(len(files[0])-size+1), size)
		}
		r.Release()
	}
}
