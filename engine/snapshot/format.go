package snapshot

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/wire"
)

var le = binary.LittleEndian

const (
	headMagic = "PAXSNAP1"
	tailMagic = "PAXSEND1"
	version   = 1

	headerSize  = 64
	trailerSize = 64

	// trailerHashed is the number of trailer bytes that the hash covers: the two length fields that precede the hash.
	trailerHashed = 16
)

// WindowBytes is the largest zstd window that a snapshot may use, which bounds the memory needed to read it.
const WindowBytes = 1 << 20

// Meta identifies a snapshot.
type Meta struct {
	Cluster wire.ClusterID
	Group   wire.GroupID
	Slot    wire.Slot   // the last slot included in the snapshot
	Ballot  wire.Ballot // the ballot of Slot as the writer learned it, or 0 if unknown

	Checksum uint32 // the log checksum up to Slot (see wire.ChainCRC), or 0 if unknown
	Notes    string // the engine's data about the log before Slot; at most NotesMax bytes
}

// NotesMax is the size limit of Meta.Notes.
const NotesMax = 1 << 20

// notesMagic starts a skippable zstd frame, which decoders ignore.
const notesMagic = 0x184D2A50

// appendNotes appends the frame that holds m.Checksum and m.Notes, unless both are empty. They are not in the header,
// because older builds would leave them out when they verify the file.
func appendNotes(dst []byte, m Meta) []byte {
	if m.Checksum == 0 && m.Notes == "" {
		return dst
	}
	dst = le.AppendUint32(le.AppendUint32(dst, notesMagic), uint32(4+len(m.Notes)))
	return append(le.AppendUint32(dst, m.Checksum), m.Notes...)
}

// readNotes adds the frame written by appendNotes to m, if the file has one. stream is the size of the zstd stream.
func readNotes(f FileHandle, stream uint64, m *Meta) error {
	var h [8]byte
	if err := readFull(f, h[:], headerSize); err != nil || le.Uint32(h[:]) != notesMagic {
		return err
	}
	n := uint64(le.Uint32(h[4:]))
	if n < 4 || n > min(4+NotesMax, stream) {
		return &Error{Err: errDamaged, Detail: fmt.Sprintf("notes of %d bytes", n)}
	}
	p := make([]byte, n)
	err := readFull(f, p, headerSize+int64(len(h)))
	m.Checksum, m.Notes = le.Uint32(p), string(p[4:])
	return err
}

// trailer is the decoded trailer of a snapshot file.
type trailer struct {
	raw    uint64 // uncompressed size of the body in bytes
	stream uint64 // size of the zstd stream in bytes
	sum    [sha256.Size]byte
}

func appendHeader(dst []byte, m Meta) []byte {
	var h [headerSize]byte
	copy(h[:], headMagic)
	le.PutUint32(h[8:], version)
	le.PutUint32(h[12:], uint32(m.Group))
	le.PutUint64(h[16:], uint64(m.Cluster))
	le.PutUint64(h[24:], uint64(m.Slot))
	le.PutUint64(h[32:], uint64(m.Ballot))
	le.PutUint32(h[60:], crc32.Checksum(h[:60], wire.Castagnoli))
	return append(dst, h[:]...)
}

// versionsAhead limits which version numbers are plausible. A header with a bad checksum is attributed to a newer
// format only if its version is less than this far ahead of ours. Otherwise it is reported as damaged.
const versionsAhead = 1000

// parseHeader decodes the header at the start of p. It checks the version before the CRC, because another format
// version may compute the CRC differently.
func parseHeader(p []byte) (Meta, error) {
	if len(p) < headerSize {
		return Meta{}, &Error{Err: errCut, Detail: fmt.Sprintf("%d bytes are too few for a header", len(p))}
	}
	if string(p[:8]) != headMagic {
		return Meta{}, &Error{Err: errDamaged, Detail: "not a snapshot file (bad magic)"}
	}
	crcOK := le.Uint32(p[60:]) == crc32.Checksum(p[:60], wire.Castagnoli)
	if v := le.Uint32(p[8:]); v != version && crcOK || v > version && v < version+versionsAhead && !versionDamaged(p) {
		return Meta{}, &Error{Err: ErrVersion,
			Detail: fmt.Sprintf("version %d, this build reads %d: run the build that wrote it", v, version)}
	}
	if !crcOK {
		return Meta{}, &Error{Err: errDamaged, Detail: "header checksum mismatch"}
	}
	return Meta{
		Group:   wire.GroupID(le.Uint32(p[12:])),
		Cluster: wire.ClusterID(le.Uint64(p[16:])),
		Slot:    wire.Slot(le.Uint64(p[24:])),
		Ballot:  wire.Ballot(le.Uint64(p[32:])),
	}, nil
}

// versionDamaged reports whether the header at the start of p is a valid header of the current format in which only the
// version field is damaged.
func versionDamaged(p []byte) bool {
	var h [headerSize]byte
	copy(h[:], p)
	le.PutUint32(h[8:], version)
	return le.Uint32(h[60:]) == crc32.Checksum(h[:60], wire.Castagnoli)
}

// appendTrailer appends the encoded trailer to dst. t.sum must cover everything up to and including the two lengths.
func appendTrailer(dst []byte, t trailer) []byte {
	dst = appendLengths(dst, t.raw, t.stream)
	dst = append(dst, t.sum[:]...)
	dst = le.AppendUint64(dst, headerSize+t.stream+trailerSize)
	return append(dst, tailMagic...)
}

func appendLengths(dst []byte, raw, stream uint64) []byte {
	return le.AppendUint64(le.AppendUint64(dst, raw), stream)
}

// parseTrailer decodes the trailer p of a file of size bytes. It does not check the hash.
func parseTrailer(p []byte, size int64) (trailer, error) {
	var t trailer
	if len(p) != trailerSize || string(p[56:]) != tailMagic {
		return t, &Error{Err: errCut, Detail: "the trailer is missing"}
	}
	t.raw, t.stream = le.Uint64(p), le.Uint64(p[8:])
	copy(t.sum[:], p[trailerHashed:])
	if said := le.Uint64(p[48:]); said != uint64(size) || t.stream != uint64(size)-headerSize-trailerSize {
		return t, &Error{Err: errCut, Detail: fmt.Sprintf("the file has %d bytes instead of %d", size, said)}
	}
	return t, nil
}

const (
	namePrefix = "snap-"
	tmpSuffix  = ".tmp"
	partSuffix = ".part"
)

// Name returns the file name of the snapshot of group g at slot s.
func Name(g wire.GroupID, s wire.Slot) string {
	return fmt.Sprintf("%s%010d-%020d", namePrefix, uint32(g), uint64(s))
}

// partName returns the name of a part file, which holds a snapshot of total bytes while it is being received.
func partName(g wire.GroupID, s wire.Slot, total uint64) string {
	return fmt.Sprintf("%s-%d%s", Name(g, s), total, partSuffix)
}

// ParseName is the inverse of Name; ok is false for every other name.
func ParseName(name string) (g wire.GroupID, s wire.Slot, ok bool) {
	gs, ss, _ := strings.Cut(strings.TrimPrefix(name, namePrefix), "-")
	gn, _ := strconv.ParseUint(gs, 10, 32)
	sn, _ := strconv.ParseUint(ss, 10, 64)
	g, s = wire.GroupID(gn), wire.Slot(sn)
	return g, s, name == Name(g, s)
}

// parsePartName is the inverse of partName.
func parsePartName(name string) (g wire.GroupID, s wire.Slot, total uint64, ok bool) {
	base, isPart := strings.CutSuffix(name, partSuffix)
	finalName, size, found := strings.CutLast(base, "-")
	if !isPart || !found {
		return 0, 0, 0, false
	}
	g, s, ok = ParseName(finalName)
	total, err := strconv.ParseUint(size, 10, 64)
	return g, s, total, ok && err == nil && name == partName(g, s, total)
}

// at returns err as an *Error for the file at path. It sets the path if err is already an *Error, and wraps it
// otherwise.
func at(path string, err error) error {
	if e, ok := err.(*Error); ok {
		e.File = path
		return e
	}
	return &Error{File: filepath.Clean(path), Err: err}
}
