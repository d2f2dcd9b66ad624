package snapshot

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

// rows returns n bytes that compression shrinks by about a third.
func rows(n int) []byte {
	p := make([]byte, n)
	rng := rand.New(rand.NewPCG(1, uint64(n)))
	for i := range p {
		if i%32 >= 12 {
			p[i] = byte(rng.Uint32())
		}
	}
	return p
}

// packed writes body as a snapshot, using writes of piece bytes. It checks that the body reads back correctly and
// returns the file.
func packed(t *testing.T, body []byte, piece int) *File {
	t.Helper()
	dir := t.TempDir()
	_, _, err := Write(nil, dir, Meta{Cluster: 7, Group: 1, Slot: 1}, func(w io.Writer) error {
		for p := range slices.Chunk(body, piece) {
			if _, err := w.Write(p); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	f, err := Latest(nil, dir, 7, 1)
	if err != nil {
		t.Fatal(err)
	}
	r, err := f.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, body) {
		t.Fatalf("wrote a body of %d bytes, read back %d different bytes: %v", len(body), len(got), err)
	}
	return f
}

// TestBodiesAroundFrameEnds checks that no byte is lost when a body ends near a switch between compressed and
// uncompressed frames. It also checks that the file does not depend on how the body is split into writes, so that
// replicas with the same state write identical files.
func TestBodiesAroundFrameEnds(t *testing.T) {
	testutil.Long(t)
	all := rows(2*sampleBytes + storeBytes + 1)
	for _, end := range []int{sampleBytes, sampleBytes + blockBytes, sampleBytes + storeBytes,
		2*sampleBytes + storeBytes} {
		for n := end - 1; n <= end+1; n++ {
			if original, cut := packed(t, all[:n], n), packed(t, all[:n], 1001); original.Sum != cut.Sum {
				t.Errorf("%d bytes: files of %d and %d bytes, depending on the writes", n, original.Size, cut.Size)
			}
		}
	}
}

// TestOnlyWhatShrinksIsCompressed checks that no CPU time is spent on compressing data that barely shrinks, and that
// compression resumes after such data.
func TestOnlyWhatShrinksIsCompressed(t *testing.T) {
	testutil.Slow(t)
	const stored = sampleBytes + storeBytes
	zeros := make([]byte, stored)
	for name, c := range map[string]struct {
		body        []byte
		least, most int64
	}{
		"rows":            {rows(stored), storeBytes, stored},
		"zeros":           {zeros, 0, stored / 100},
		"rows then zeros": {slices.Concat(rows(stored), zeros), storeBytes, stored},
		"zeros then rows": {slices.Concat(zeros, rows(stored)), storeBytes, stored},
	} {
		if size := packed(t, c.body, 64<<10).Size; size < c.least || size > c.most {
			t.Errorf("%s: %d bytes, want %d to %d", name, size, c.least, c.most)
		}
	}
}

// failsOnce is a writer whose nth write fails.
type failsOnce struct{ n int }

func (f *failsOnce) Write(p []byte) (int, error) {
	if f.n--; f.n == 0 {
		return 0, io.ErrShortWrite
	}
	return len(p), nil
}

// TestFailedWriteEndsTheStream checks that Close reports an earlier write error even if the body function ignored it.
// Otherwise the log could be trimmed on the basis of a snapshot with missing data.
func TestFailedWriteEndsTheStream(t *testing.T) {
	body := rows(sampleBytes + 3*blockBytes + 1)
	for n := 1; ; n++ {
		file := &failsOnce{n}
		p := newPacker(file)
		for piece := range slices.Chunk(body, 1000) {
			_, _ = p.Write(piece)
		}
		err := p.Close()
		p.release()
		if failed := file.n <= 0; failed != errors.Is(err, io.ErrShortWrite) {
			t.Fatalf("write %d failed: %v; the stream ends with %v", n, failed, err)
		} else if !failed {
			return
		}
	}
}
