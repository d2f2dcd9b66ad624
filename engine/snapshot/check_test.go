package snapshot

import (
	"errors"
	"io"
	"os"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// TestCheck checks that Check accepts an intact snapshot however it is split into writes, and rejects one that was
// modified or truncated.
func TestCheck(t *testing.T) {
	path, _, err := Write(nil, t.TempDir(), Meta{Cluster: 7, Group: 1, Slot: 9, Ballot: wire.NewBallot(1, 1)},
		func(w io.Writer) error {
			_, err := w.Write(make([]byte, 5000))
			return err
		})
	if err != nil {
		t.Fatal(err)
	}
	original, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	check := func(p []byte, piece int) error {
		c := NewCheck()
		for len(p) > 0 {
			n := min(piece, len(p))
			c.Write(p[:n])
			p = p[n:]
		}
		return c.Err()
	}
	for _, piece := range []int{1, 7, 48, 49, len(original)} {
		if err := check(original, piece); err != nil {
			t.Errorf("in pieces of %d: %v", piece, err)
		}
	}
	for at := range original {
		changed := append([]byte(nil), original...)
		changed[at] ^= 1
		// Only Verify checks the file length field.
		inLength := at >= len(original)-trailerSize+48 && at < len(original)-len(tailMagic)
		if err := check(changed, 64); err == nil && !inLength {
			t.Errorf("a change to byte %d was not detected", at)
		}
		if err := check(original[:at], 64); !errors.Is(err, errCut) && !errors.Is(err, errDamaged) {
			t.Errorf("cut at %d: %v", at, err)
		}
	}
}
