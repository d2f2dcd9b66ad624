package wal

import (
	"errors"
	"hash/crc32"
	"io/fs"
	"slices"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// image is the initial content of a segment: the segment header and the first commit group (see Log.opening).
type image struct {
	header segmentHeader
	group  groupHeader
	bytes  []byte // the encoded content, including the end marker and padding
	pos    int64  // offset of the next commit group
}

// newImage builds the initial content of a segment. The segment gets the requested size, unless it must be larger to
// fit one more record. The need argument is that record's size in bytes.
func newImage(h segmentHeader, opening []wire.Record, size int64, need int) *image {
	img := &image{header: h}
	length := 0
	for _, r := range opening {
		length += r.Frame.Len()
	}
	end := int64(segmentHeaderSize + groupHeaderSize + length)
	img.pos = alignUp(end, sectorSize)
	least := img.pos + alignUp(groupHeaderSize+int64(need), sectorSize) + sealSize
	for img.header.Size = max(size, alignUp(least, pageSize)); tableStart(img.header.Size) < least; {
		img.header.Size += pageSize
	}

	p := img.header.encode()
	var hdr [groupHeaderSize]byte
	p = append(p, hdr[:]...)
	for _, r := range opening {
		p = append(p, r.Frame.Bytes()...)
	}
	seed := img.header.seed()
	img.group = groupHeader{
		Segment: h.ID, First: h.First, Durable: h.First - 1, Oldest: h.Oldest,
		Count: uint32(len(opening)), Length: uint32(length), Prev: img.header.CRC,
		Body: crc32.Update(seed, wire.Castagnoli, p[segmentHeaderSize+groupHeaderSize:]),
	}
	img.group.encode(p[segmentHeaderSize:], seed)
	mark := img.group.endMark()
	mark.encode(hdr[:], seed)
	align, pad := padding(end, img.header.Size)
	img.bytes = slices.Concat(p, align, hdr[:], pad)
	return img
}

func (img *image) writeTo(f vfs.File) error { return f.Writev([][]byte{img.bytes}, 0) }

// next returns the LSN that follows the last record in the image.
func (img *image) next() wire.LSN { return img.group.First + wire.LSN(img.group.Count) }

// createZeroed creates a file of the given size that reads as zeros, and reserves its disk space.
func createZeroed(fsys FS, name string, size int64) (vfs.File, error) {
	if err := fsys.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	f, err := fsys.Create(name)
	if err != nil {
		return nil, err
	}
	if err = vfs.Reserve(f, size); err == nil {
		err = asSyncError(f.Sync())
	}
	if err != nil {
		f.Close()
		fsys.Remove(name) // a partial file is useless, and a full disk needs the space back
		return nil, err
	}
	return f, nil
}
