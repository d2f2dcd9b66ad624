package diskkv

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"hash/maphash"
	"io"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/paxbench/paxbench/engine/kv/internal/tables"
	"github.com/paxbench/paxbench/wire"
)

// A store of format 1 is a bbolt file with three buckets:
//
//	bucket  key                         value
//	0       "head"                      "PAXKVD01" | hash u64 | slot u64 | commands u64 | rows u64 | the engine's mark;
//	                                    or "restoring"
//	0       "sum"                       CRC32C of the value of "head" u32; optional
//	1       0 u8 | key                  row number u32, big endian
//	2       row number u32, big endian  version u64 | slot u64 | row number u32 | CRC32C of the rest u32 |
//	                                    value length u32 | key length u16 | present u8 | 0 | key | value
//
// This file reads the pages itself. bbolt trusts them, so a damaged one can send it into endless recursion, which no
// program can recover from.
type format1 struct {
	file      vfs.File
	pageBytes uint64
	pages     uint64 // the pages in use have lower numbers
	buckets   [3][]byte
}

// readFormat1 opens the file and calls fn, which panics if it finds damage.
func readFormat1(fsys vfs.FS, name string, fn func(*format1)) (err error) {
	file, err := fsys.Open(name)
	if err != nil {
		return err
	}
	defer file.Close()
	defer func() {
		switch p := recover().(type) {
		case nil:
		case writeError:
			err = p.error
		default:
			err = failed(fmt.Errorf("%s is damaged: %v", name, p))
		}
	}()
	f := &format1{file: file}
	f.walk(f.page(f.readMeta()), 0, func(key, value []byte) { f.buckets[key[0]] = bytes.Clone(value) })
	fn(f)
	return nil
}

type writeError struct{ error }

func expect(ok bool, otherwise string) {
	if !ok {
		panic(otherwise)
	}
}

func (f *format1) read(offset, n uint64) []byte {
	p := make([]byte, n)
	if k, err := f.file.ReadAt(p, int64(offset)); k < len(p) {
		panic(err)
	}
	return p
}

// readMeta returns the root page of the newer of the two meta pages. Like bbolt, it takes an invalid one for the torn
// write of a commit. If that is wrong, the store has an older mark, which the engine refuses.
func (f *format1) readMeta() (root uint64) {
	var newest uint64
	for offset := uint64(0); offset <= 64<<10 && (f.pageBytes == 0 || offset <= f.pageBytes); offset += 4 << 10 {
		p, sum := f.read(offset+16, 64), fnv.New64a()
		sum.Write(p[:56])
		if le.Uint32(p) == 0xED0CDAED && le.Uint64(p[56:]) == sum.Sum64() && le.Uint64(p[48:]) >= newest {
			f.pageBytes, root, f.pages, newest = uint64(le.Uint32(p[8:])), le.Uint64(p[16:]), le.Uint64(p[40:]), le.Uint64(p[48:])
		}
	}
	expect(root != 0, "it is not a store")
	return root
}

// page returns a page with its overflow pages.
func (f *format1) page(id uint64) []byte {
	p := f.read(id*f.pageBytes, f.pageBytes)
	more := uint64(le.Uint32(p[12:]))
	expect(le.Uint64(p) == id && id+more < f.pages && more*f.pageBytes <= 16*wire.CommandBytesMax, "a page is invalid")
	if more > 0 {
		return f.read(id*f.pageBytes, (1+more)*f.pageBytes)
	}
	return p
}

// walk calls fn for each element of the tree below page p.
func (f *format1) walk(p []byte, depth int, fn func(key, value []byte)) {
	const branch, leaf = 1, 2
	kind := le.Uint16(p[8:])
	expect(depth < 32 && (kind == branch || kind == leaf), "a page is invalid")
	for i := range int(le.Uint16(p[10:])) {
		element := p[16+16*i:]
		if kind == branch {
			f.walk(f.page(le.Uint64(element[8:])), depth+1, fn)
			continue
		}
		data, keyBytes := element[le.Uint32(element[4:]):], le.Uint32(element[8:])
		fn(data[:keyBytes], data[keyBytes:][:le.Uint32(element[12:])])
	}
}

func (f *format1) each(bucket int, fn func(key, value []byte)) {
	switch b := f.buckets[bucket]; {
	case b == nil:
	case le.Uint64(b) == 0: // the bucket is small enough to be inline
		f.walk(b[16:], 0, fn)
	default:
		f.walk(f.page(le.Uint64(b)), 0, fn)
	}
}

// head returns the verified value of "head", or nil if the store holds no commit.
func (f *format1) head() (head []byte) {
	var sum []byte
	f.each(0, func(key, value []byte) {
		if string(key) == "head" {
			head = value
		} else {
			expect(string(key) == "sum", "its header is invalid")
			sum = value
		}
	})
	if head == nil {
		expect(f.buckets[0] == nil && f.buckets[1] == nil && f.buckets[2] == nil, "its header is missing")
		return nil
	}
	expect(sum == nil || le.Uint32(sum) == crc32.Checksum(head, wire.Castagnoli), "its header is invalid")
	if string(head) == "restoring" {
		return nil
	}
	expect(len(head) >= 40 && string(head[:8]) == "PAXKVD01", "its header is invalid")
	return head
}

// writeSnapshot writes the rows in the snapshot format of the same builds. It also compares them with the index, because
// a node whose index was damaged may have executed commands wrongly.
func (f *format1) writeSnapshot(w io.Writer) (written int64) {
	head, out, seed := f.head(), bufio.NewWriterSize(w, 64<<10), maphash.MakeSeed()
	check := func(n int, err error) {
		if written += int64(n); err != nil {
			panic(writeError{err})
		}
	}
	check(out.Write(append([]byte("PAXKV001"), head[8:40]...)))
	var rows, indexSum uint64
	entry := func(key, row []byte) uint64 { return maphash.Bytes(seed, key) * uint64(binary.BigEndian.Uint32(row)+1) }
	f.each(2, func(row, r []byte) {
		sum := crc32.Update(crc32.Checksum(r[:20], wire.Castagnoli), wire.Castagnoli, r[24:])
		expect(le.Uint32(r[20:]) == sum && uint64(le.Uint32(r[16:])) == rows, "a row is invalid or missing")
		key, value := r[32:][:le.Uint16(r[28:])], r[32+int(le.Uint16(r[28:])):]
		p := append(append(binary.AppendUvarint(out.AvailableBuffer(), uint64(len(key))), key...), r[30])
		p = binary.AppendUvarint(binary.AppendUvarint(p, le.Uint64(r)), le.Uint64(r[8:]))
		check(out.Write(append(binary.AppendUvarint(p, uint64(len(value))), value...)))
		rows, indexSum = rows+1, indexSum+entry(key, row)
	})
	f.each(1, func(key, row []byte) { indexSum -= entry(key[1:], row) })
	expect(rows == le.Uint64(head[32:]) && indexSum == 0, "its rows and its index disagree")
	check(0, out.Flush())
	return written
}

// openFormat1 returns nil if the store holds no commit.
func openFormat1(fsys vfs.FS, name string) (old *tables.Old, err error) {
	err = readFormat1(fsys, name, func(f *format1) {
		if head := f.head(); head != nil {
			old = &tables.Old{Mark: string(head[40:]), WriteTo: func(w io.Writer) (n int64, err error) {
				err = readFormat1(fsys, name, func(f *format1) { n = f.writeSnapshot(w) })
				return n, err
			}}
		}
	})
	return old, err
}
