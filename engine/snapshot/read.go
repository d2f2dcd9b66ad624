package snapshot

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"path/filepath"

	"github.com/klauspost/compress/zstd"
)

// File describes a snapshot file whose entire content has been verified.
type File struct {
	Path string
	Meta Meta
	Size int64             // file size in bytes
	Raw  int64             // uncompressed size of the body in bytes
	Sum  [sha256.Size]byte // content hash; files with equal sums are identical

	// Refused holds an *Error for each newer file of the group that Latest skipped.
	Refused []error

	fs FS
	// open is the handle that the Receiver wrote the file through. It is kept so that Open needs no new file
	// descriptor. It is nil if the file was not received from a peer, and after Open or Close.
	open FileHandle
}

// Close closes the handle that a received file keeps for Open. It does nothing for other files.
func (f *File) Close() error {
	if f.open == nil {
		return nil
	}
	h := f.open
	f.open = nil
	return h.Close()
}

// readBytes is the size of the buffer used to hash a file.
const readBytes = 256 << 10

// Verify reads the snapshot at path and checks its lengths, its checksums, and that its name matches its header. Every
// error is an *Error. Verify makes one pass over the file and uses a fixed amount of memory.
func Verify(fs FS, path string) (*File, error) {
	fs = orOS(fs)
	f, err := fs.Open(path)
	if err != nil {
		return nil, at(path, err)
	}
	defer f.Close()
	v, err := verify(f)
	if err != nil {
		return nil, at(path, err)
	}
	if name := Name(v.Meta.Group, v.Meta.Slot); name != filepath.Base(path) {
		return nil, at(path, &Error{Err: errStale, Detail: "its header says " + name})
	}
	v.Path, v.fs = path, fs
	return v, nil
}

// verify is like Verify, but takes an open file and does not check the file's name.
func verify(f FileHandle) (*File, error) {
	m, t, size, err := readEnds(f)
	if err != nil {
		return nil, err
	}
	sum := sha256.New()
	hashed := size - trailerSize + trailerHashed
	if _, err := io.CopyBuffer(sum, io.NewSectionReader(f, 0, hashed),
		make([]byte, min(hashed, readBytes))); err != nil {
		return nil, err
	}
	if !bytes.Equal(sum.Sum(nil), t.sum[:]) {
		return nil, &Error{Err: errDamaged, Detail: "checksum mismatch"}
	}
	return &File{Meta: m, Size: size, Raw: int64(t.raw), Sum: t.sum}, nil
}

// readEnds reads and checks the file's header and trailer. It also returns the file's size.
func readEnds(f FileHandle) (Meta, trailer, int64, error) {
	size, err := f.Size()
	if err != nil {
		return Meta{}, trailer{}, 0, err
	}
	if size < headerSize+trailerSize {
		return Meta{}, trailer{}, 0,
			&Error{Err: errCut, Detail: fmt.Sprintf("%d bytes are too few for a snapshot", size)}
	}
	var b [headerSize]byte
	if err := readFull(f, b[:], 0); err != nil {
		return Meta{}, trailer{}, 0, err
	}
	m, err := parseHeader(b[:])
	if err != nil {
		return Meta{}, trailer{}, 0, err
	}
	var e [trailerSize]byte
	if err := readFull(f, e[:], size-trailerSize); err != nil {
		return Meta{}, trailer{}, 0, err
	}
	t, err := parseTrailer(e[:], size)
	if err == nil {
		err = readNotes(f, t.stream, &m)
	}
	return m, t, size, err
}

// readFull fills p from f at offset. It returns an error that wraps errCut if the file is too short.
func readFull(f FileHandle, p []byte, offset int64) error {
	n, err := f.ReadAt(p, offset)
	if n == len(p) {
		return nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		return &Error{Err: errCut, Detail: fmt.Sprintf("ends at byte %d", offset+int64(n))}
	}
	return err
}

// Open returns a reader for the uncompressed body. The reader hashes the file again as it goes, and returns io.EOF only
// if the length and checksum match. After any other error, which is an *Error, the caller must discard what it has
// read. Open is not safe for concurrent use.
func (f *File) Open() (io.ReadCloser, error) {
	h, err := f.open, error(nil)
	if f.open = nil; h == nil {
		h, err = f.fs.Open(f.Path)
	}
	if err != nil {
		return nil, at(f.Path, err)
	}
	t, _, err := f.recheck(h)
	if err != nil {
		return nil, err
	}
	r := &bodyReader{path: f.Path, f: h, t: t, sum: sha256.New()}
	r.sum.Write(appendHeader(nil, f.Meta))
	r.src = io.TeeReader(io.NewSectionReader(h, headerSize, int64(t.stream)), r.sum)
	r.z, err = zstd.NewReader(r.src, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxWindow(WindowBytes), zstd.WithDecoderMaxMemory(WindowBytes), zstd.WithDecodeBuffersBelow(0))
	if err != nil {
		_ = h.Close()
		return nil, at(f.Path, &Error{Err: errDamaged, Detail: err.Error()})
	}
	return r, nil
}

// recheck returns the trailer and the size of h, which was opened at f.Path. If h is no longer the file that was
// verified, recheck closes it and returns an error.
func (f *File) recheck(h FileHandle) (trailer, int64, error) {
	m, t, size, err := readEnds(h)
	if err == nil && (m != f.Meta || t.sum != f.Sum) {
		err = &Error{Err: errStale, Detail: "replaced since it was verified"}
	}
	if err != nil {
		_ = h.Close()
		err = at(f.Path, err)
	}
	return t, size, err
}

// bodyReader decompresses a body and checks it.
type bodyReader struct {
	path string
	f    FileHandle
	t    trailer
	src  io.Reader // the zstd stream; bytes read from it are also written to sum
	sum  hash.Hash
	z    *zstd.Decoder
	n    uint64 // uncompressed bytes read so far
	err  error  // the first error, returned by all later reads
}

func (r *bodyReader) Read(p []byte) (int, error) {
	if r.err != nil {
		return 0, r.err
	}
	n, err := r.z.Read(p)
	r.n += uint64(n)
	switch {
	case r.n > r.t.raw:
		n, err = 0, at(r.path, &Error{Err: errDamaged, Detail: "the body exceeds its recorded length"})
	case errors.Is(err, io.EOF):
		err = r.finish()
	case err != nil:
		err = at(r.path, &Error{Err: errDamaged, Detail: err.Error()})
	}
	r.err = err
	return n, err
}

// finish is called at the end of the stream. It returns io.EOF if the body's length and checksum match the trailer.
func (r *bodyReader) finish() error {
	if _, err := io.Copy(io.Discard, r.src); err != nil {
		return at(r.path, err)
	}
	r.sum.Write(appendLengths(nil, r.t.raw, r.t.stream))
	if r.n != r.t.raw || !bytes.Equal(r.sum.Sum(nil), r.t.sum[:]) {
		return at(r.path, &Error{Err: errDamaged, Detail: "the body does not match its checksum"})
	}
	return io.EOF
}

// Close releases the reader. It may be called before the end of the body.
func (r *bodyReader) Close() error {
	r.z.Close()
	if r.err == nil {
		r.err = fmt.Errorf("snapshot: %s: read after Close", r.path)
	}
	return r.f.Close()
}
