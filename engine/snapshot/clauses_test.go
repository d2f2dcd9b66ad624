package snapshot

import (
	"bytes"
	"errors"
	"io"
	"testing"
)

// TestRemovalsSpareOtherFiles checks that cleaning up one group removes neither another group's files nor files with
// similar names, and that such a name never counts as a newer snapshot.
func TestRemovalsSpareOtherFiles(t *testing.T) {
	fs, g := newMemFS(), testMeta.Group
	mustWrite(t, fs, "d", testMeta, nil)
	others := []string{
		Name(g+1, 1) + tmpSuffix, partName(g+1, 1, 200), Name(g, 1) + "-0200.part", "3-1", "3-99", "3-1.tmp", "x.part",
	}
	for _, name := range others {
		fs.WriteFile("d/"+name, nil)
	}
	err := errors.Join(Clean(fs, "d", g, testMeta.Slot), RemoveOlder(fs, "d", g, testMeta.Slot), KeepNewest(fs, "d", g, 1))
	if names, _ := fs.List("d"); err != nil || len(names) != len(others)+1 {
		t.Errorf("%v are left: %v", names, err)
	}
}

// TestIndexInventsNothing checks that the cache lists neither the target of a failed rename, for which KeepNewest would
// remove the only snapshot, nor its own files for another directory.
func TestIndexInventsNothing(t *testing.T) {
	mem, g := newMemFS(), testMeta.Group
	fs := Index(mem, "d")
	mustWrite(t, fs, "d", testMeta, nil)
	if err := errors.Join(mem.MkdirAll("e"), KeepNewest(fs, "d", g, 1)); err != nil { // fills the cache
		t.Fatal(err)
	}
	if newer := "d/" + Name(g, testMeta.Slot+1); fs.Rename(newer+tmpSuffix, newer) == nil {
		t.Fatal("renamed a missing file")
	}
	if err := KeepNewest(fs, "d", g, 1); err != nil {
		t.Fatal(err)
	}
	if _, err := Latest(fs, "d", testMeta.Cluster, g); err != nil {
		t.Error(err)
	}
	if _, err := Latest(fs, "e", testMeta.Cluster, g); !errors.Is(err, ErrNone) {
		t.Errorf("in an empty directory: %v", err)
	}
}

// TestChecksumOrNotesAlone checks that neither the log checksum nor the notes are lost if the other is empty.
func TestChecksumOrNotesAlone(t *testing.T) {
	for _, m := range []Meta{{Group: 1, Slot: 1, Checksum: 5}, {Group: 1, Slot: 1, Notes: "notes"}} {
		fs := newMemFS()
		if f, err := Verify(fs, mustWrite(t, fs, "d", m, nil)); err != nil || f.Meta != m {
			t.Errorf("wrote %+v, read %+v, %v", m, f, err)
		}
	}
}

// TestVersionOrDamage checks that a file of another version is not reported as damaged, or the other way round. The two
// have different remedies.
func TestVersionOrDamage(t *testing.T) {
	for _, test := range []struct {
		version uint32
		crcOK   bool
		want    error
	}{
		{version + versionsAhead, true, ErrVersion},
		{version + 1, false, ErrVersion},
		{version + versionsAhead, false, errDamaged},
		{version, false, errDamaged},
	} {
		p := appendHeader(nil, testMeta)
		le.PutUint32(p[8:], test.version)
		if p[50]++; test.crcOK {
			fixHeader(p)
		}
		if _, err := parseHeader(p); !errors.Is(err, test.want) {
			t.Errorf("%+v: %v", test, err)
		}
	}
}

// TestErrorAtTheEndOfAStoredRun fails the last write of an uncompressed run. If the switch back to compression cleared
// the error, the snapshot would lack a block.
func TestErrorAtTheEndOfAStoredRun(t *testing.T) {
	r, w := io.Pipe()
	r.Close()
	p := newPacker(w)
	defer p.release()
	p.storing, p.left = true, blockBytes
	if _, err := p.Write(make([]byte, blockBytes)); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("write: %v", err)
	}
}

// TestChangedSinceVerify checks that a file that has changed since Verify is neither restored nor sent.
func TestChangedSinceVerify(t *testing.T) {
	_, original := source(t, testMeta, []byte("body"))
	_, other := source(t, testMeta, []byte("other body"))
	for _, test := range []struct {
		name    string
		content []byte
		want    error
	}{
		{"another body", other, errStale},
		{"other notes", bytes.Replace(original, []byte(testMeta.Notes), []byte("NOTES"), 1), errStale},
		{"truncated", original[:len(original)-1], errCut},
	} {
		fs := place(original)
		f, err := Latest(fs, "d", testMeta.Cluster, testMeta.Group)
		if err != nil {
			t.Fatal(err)
		}
		fs.WriteFile(f.Path, test.content)
		_, opening := f.Open()
		_, sending := NewSender(f, 0)
		if !errors.Is(opening, test.want) || !errors.Is(sending, test.want) {
			t.Errorf("%s: Open: %v, NewSender: %v", test.name, opening, sending)
		}
	}
}

// TestShortBodyIsRefused checks that a body that ends before its recorded length does not pass as complete, although
// the file's checksum is valid.
func TestShortBodyIsRefused(t *testing.T) {
	for raw, want := range map[uint64]error{4: nil, 5: errDamaged} {
		fs := place(forged(testMeta, raw, []byte(frameHead+"\x21\x00\x00body"))) // one raw block of 4 bytes
		f, err := Latest(fs, "d", testMeta.Cluster, testMeta.Group)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := readBody(f); !errors.Is(err, want) {
			t.Errorf("recorded length %d: %v", raw, err)
		}
	}
}

// TestBadChunksDoNotStopATransfer checks that another group's snapshot is not installed, and that stray chunks neither
// block a transfer nor discard its progress.
func TestBadChunksDoNotStopATransfer(t *testing.T) {
	foreign := testMeta
	foreign.Group++
	_, other := source(t, foreign, nil)
	_, original := source(t, testMeta, nil)
	r, slot, total := receiver(newMemFS(), "d"), testMeta.Slot, uint64(len(original))
	defer r.Close()
	for _, step := range []struct {
		name          string
		newer         bool
		total, offset uint64
		data          []byte
		have          uint64
		err           error
	}{
		{"another group's snapshot", false, uint64(len(other)), 0, other, 0, errForeign},
		{"part of a newer header", true, total, 0, original[:10], 10, nil},
		{"the start of the file", false, total, 0, original[:100], 100, nil},
		{"a file that is too small", true, 10, 0, original[:10], 0, errCut},
		{"the rest of the file", false, total, 100, original[100:], total, nil},
	} {
		s := slot
		if step.newer {
			s++
		}
		if ack, err := r.Chunk(s, step.total, step.offset, step.data); !errors.Is(err, step.err) || ack.Offset != step.have {
			t.Fatalf("%s: %+v, %v", step.name, ack, err)
		}
	}
}

// TestChunkLargerThanTheWindow checks that a small window does not stall a transfer forever.
func TestChunkLargerThanTheWindow(t *testing.T) {
	f, _ := source(t, testMeta, nil)
	s, err := NewSender(f, 10)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if _, n, err := s.Next(make([]byte, 100)); n != 100 || err != nil {
		t.Errorf("sent %d bytes: %v", n, err)
	}
}
