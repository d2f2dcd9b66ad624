package wal

import (
	"errors"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// zeros supplies the padding that is written after a commit group.
var zeros [aheadMax]byte

// Append writes recs to the end of the log and returns the LSN of the last one. The records are not durable until Sync.
// Append passes the frames to the file system without copying them and keeps no reference, so the caller may release
// them when Append returns. Under the policy Always, it first syncs the records of an earlier Append. A trim record
// among recs has the effect of Trim, at the next Sync.
//
// After a transient failure, such as a full disk, Append returns a *FullError, and the caller may retry with
// recs[FullError.Written:].
//
// The LSNs of consecutive Appends need not be adjacent, because the log writes records of its own at the start of each
// segment.
func (l *Log) Append(recs []wire.Record) (wire.LSN, error) {
	if err := l.ready(); err != nil {
		return 0, err
	}
	if err := l.catchUp(); err != nil {
		return 0, err
	}
	for done := 0; done < len(recs); {
		n, bytes := l.fit(recs[done:])
		var err error
		if n == 0 {
			err = l.rotate(recs[done].Frame.Len())
		} else {
			err = l.write(recs[done:done+n], bytes)
		}
		if err != nil {
			return 0, partial(err, done)
		}
		done += n
	}
	return wire.LSN(l.appended.Load()), nil
}

// partial sets the Written field of err if it is a *FullError, and returns err.
func partial(err error, written int) error {
	if full, ok := errors.AsType[*FullError](err); ok {
		full.Written = written
	}
	return err
}

// fit returns how many of the leading records in recs fit into the active segment, and their total size.
func (l *Log) fit(recs []wire.Record) (n int, bytes int) {
	space := tableStart(l.active.size) - sealSize - l.active.pos - groupHeaderSize
	for i := range recs {
		size := recs[i].Frame.Len()
		if int64(bytes+size) > space {
			break
		}
		n, bytes = n+1, bytes+size
	}
	return n, bytes
}

// write appends recs to the active segment as one commit group. The caller must have checked that they fit.
func (l *Log) write(recs []wire.Record, bytes int) error {
	a := &l.active
	h := groupHeader{Segment: a.id, First: a.next, Count: uint32(len(recs)), Length: uint32(bytes), Prev: a.chain,
		Body: a.seed}
	if l.c.Policy.Mode != Always {
		h.Flags = flagRelaxed
	} else if err := l.flush(); err != nil { // Replay takes a commit group as proof that the one before it was durable
		return err
	}
	obsolete := l.obsoleteAfter(recs)
	h.Durable, h.Oldest = wire.LSN(l.durable.Load()), l.oldest+uint64(obsolete)
	l.vec = append(l.vec[:0], l.hdr[:])
	for i := range recs {
		p := recs[i].Frame.Bytes()
		l.note(&recs[i], p)
		h.Body = wire.UpdateFrameCRC(h.Body, p)
		l.vec = append(l.vec, p)
	}
	h.encode(l.hdr[:], a.seed)
	end := a.pos + groupHeaderSize + int64(bytes)
	mark := h.endMark()
	mark.encode(l.mark[:], a.seed)
	align, pad := padding(end, a.size)
	l.vec = append(l.vec, align)
	table := a.table.add(l.vec...)
	l.vec = append(l.vec, l.mark[:], pad)
	padded := end + int64(len(align)+len(l.mark)+len(pad))
	ahead := l.zerosAhead(padded, bytes)
	if ahead > 0 {
		l.vec = append(l.vec, zeros[:ahead])
	}
	err := l.writeGroup(padded - a.pos)
	clear(l.vec)
	if err == nil {
		err = l.clearCuts()
	}
	if err != nil {
		if isTransient(err) {
			l.noteCut()
		}
		// The log's write position has not advanced, so the next write overwrites any partial data from this failed
		// write.
		return l.failWrite(fmt.Errorf("wal: append to segment %d: %w", a.id, err))
	}
	l.groups.indexAll(recs, location{a.id, a.pos + groupHeaderSize})
	l.noteTrims(recs, obsolete)
	l.stats.groups.Add(1)
	l.stats.records.Add(uint64(len(recs)))
	l.stats.bytes.Add(uint64(bytes))
	l.stats.written.Add(uint64(alignUp(end, sectorSize) - a.pos))
	a.next += wire.LSN(len(recs))
	a.pos, a.chain, a.table = alignUp(end, sectorSize), h.CRC, table
	a.filled = max(a.filled, padded+ahead)
	l.appended.Store(uint64(a.next - 1))
	if !a.ahead && a.pos >= a.size/spareShare {
		a.ahead = true
		l.spareManager.ask(l.nextSize())
	}
	return nil
}

// writeGroup writes l.vec, of which the commit group and its end marker take size bytes. If a kill could interrupt that,
// it writes the header last. Replay would otherwise find a header whose records are missing, as it does after damage.
func (l *Log) writeGroup(size int64) error {
	a := &l.active
	if vfs.Uninterrupted(a.file, l.vec, a.pos, size) || plant.Is(plant.HeaderWrittenFirst) {
		return a.file.Writev(l.vec, a.pos)
	}
	for i, n := 0, 0; n < sectorSize; i++ { // a whole sector, because direct I/O writes no less
		n += copy(l.sector[n:], l.vec[i])
	}
	writing := writingMark(a.id, a.next, a.chain)
	writing.encode(l.hdr[:], a.seed)
	if err := a.file.Writev(l.vec, a.pos); err != nil {
		return err
	}
	l.vec[0] = l.sector[:]
	return a.file.Writev(l.vec[:1], a.pos)
}

// spareShare determines how early the log prepares the file for its next segment. The log requests that file once the
// active segment is 1/spareShare full, so an idle log creates no extra file.
const spareShare = 4

// These constants control how many zeros a small write adds after its records (see zerosAhead).
const (
	largeWrite  = 32 << 10
	aheadWrites = 32 // zero enough space for this many more writes of the same size
	aheadMin    = 128 << 10
	aheadMax    = largeWrite * aheadWrites
)

// zerosAhead returns how many zero bytes to add to a write that ends at file offset end. The bytes argument is the
// total size of the records in the write.
//
// A segment's disk blocks are preallocated. The first write into such a block changes the file's metadata, which the
// next fdatasync must then write too. To pay that cost less often, a small write also zeroes the blocks that the next
// writes will use. For a large write, the zeros would cost more than the metadata does.
func (l *Log) zerosAhead(end int64, bytes int) int64 {
	a := &l.active
	if end <= a.filled || bytes >= largeWrite || l.c.Policy.Mode != Always {
		return 0
	}
	return min(max(alignUp(int64(bytes)*aheadWrites, pageSize), aheadMin), tableStart(a.size)-end)
}

// padding returns the zeros to write before and after the end marker, which is the header that marks the end of the
// log. The end argument is the offset just after the last record, and size is the segment's size. The align result
// fills the gap up to the next sector boundary, where the marker goes. The pad result fills the rest of the marker's
// page.
//
// Padding to a page boundary avoids a disk read. The pages of a reused segment are usually not cached, and the kernel
// must read a page before it can change part of it. The write's first page is already cached, because the previous
// write covered it. The end marker is part of the same write, so it costs no extra write or sync.
//
// The marker goes exactly where the next commit group would start. If replay finds anything else there, it knows that a
// write was torn or the log is damaged.
func padding(end, size int64) (align, pad []byte) {
	mark := alignUp(end, sectorSize)
	to := min(alignUp(mark+sectorSize, pageSize), size)
	return zeros[:mark-end], zeros[:to-mark-groupHeaderSize]
}

// note updates the log's in-memory state for record r, whose encoded frame is p. A trim record waits for noteTrims.
func (l *Log) note(r *wire.Record, p []byte) {
	h, err := wire.ParseHeader(p)
	if err != nil || h.Size() != len(p) || h.Kind != r.Kind || h.Group != r.Group || h.Cluster != l.id.Cluster {
		panic(fmt.Sprintf("BUG: wal: %v record of group %d does not match its frame of %d bytes with header %+v (%v)",
			r.Kind, r.Group, len(p), h, err))
	}
	if r.Kind == wire.KindRecMembers {
		l.noteMembers(p)
	} else if r.Kind != wire.KindRecTrim {
		l.groups.note(r)
	}
}

func (l *Log) noteMembers(frame []byte) {
	m, err := wire.ParseMembers(frame)
	if err != nil {
		panic("BUG: wal: append of a members record: " + err.Error())
	}
	l.members.Store(&m)
}

// Sync applies the fsync policy and returns the LSN up to which the caller may act on records. Under Always it calls
// fdatasync once, unless nothing was appended since the last sync. Under Interval and Never it does so only if a trim
// record has made segments obsolete. It then frees those.
func (l *Log) Sync() (wire.LSN, error) {
	if err := l.ready(); err != nil {
		return 0, err
	}
	if plant.Is(plant.SegmentReusedEarly) {
		_ = l.freeObsolete() // flush reports a fatal error too
	}
	if l.c.Policy.Mode == Always || len(l.obsolete) > 0 {
		if err := l.flush(); err != nil {
			return 0, err
		}
	}
	return wire.LSN(l.appended.Load()), l.freeObsolete()
}

// Flush makes every appended record durable, regardless of the fsync policy.
func (l *Log) Flush() error {
	if err := l.ready(); err != nil {
		return err
	}
	return l.flush()
}

// flush calls fdatasync on the active segment. It reads the last appended LSN before it syncs, because records that are
// written during the sync may not reach the disk. Under the Interval policy, the background sync goroutine also calls
// flush, concurrently with Append.
func (l *Log) flush() error {
	l.syncMu.Lock()
	defer l.syncMu.Unlock()
	upTo := l.appended.Load()
	if upTo == l.durable.Load() {
		return nil
	}
	err := l.datasync(l.active.file)
	if err != nil && plant.Is(plant.SyncRetried) {
		err = l.datasync(l.active.file)
	}
	if err != nil {
		return l.fail(fmt.Errorf("wal: sync segment %d: %w", l.active.id, err))
	}
	l.durable.Store(upTo)
	return nil
}

// datasync calls f.Datasync, counts the call, and reports its duration to Config.OnSync.
func (l *Log) datasync(f interface{ Datasync() error }) error {
	var begin time.Time
	if l.c.OnSync != nil {
		begin = time.Now()
	}
	err := asSyncError(f.Datasync())
	l.stats.fsyncs.Add(1)
	if l.c.OnSync != nil {
		l.c.OnSync(time.Since(begin).Nanoseconds())
	}
	return err
}
