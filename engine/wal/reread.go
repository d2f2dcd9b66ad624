package wal

import (
	"fmt"
	"path/filepath"
	"sync"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// places maps a Paxos group's slots to the location of their latest vote in the log. It stores the locations in pages,
// and the map key is the slot divided by placesPerPage.
type places map[wire.Slot]*placePage

type placePage [placesPerPage]location

const placesPerPage = 64

var placePages = sync.Pool{New: func() any { return new(placePage) }}

// location is the position of a record in the log.
type location struct {
	segment uint64 // 0 if there is no record
	offset  int64
	size    int
}

func (ps places) set(s wire.Slot, at location) {
	page := ps[s/placesPerPage]
	if page == nil {
		page = placePages.Get().(*placePage)
		ps[s/placesPerPage] = page
	}
	page[s%placesPerPage] = at
}

func (ps places) get(s wire.Slot) location {
	if page := ps[s/placesPerPage]; page != nil {
		return page[s%placesPerPage]
	}
	return location{}
}

// trim drops the pages that hold only slots below the given one.
func (ps places) trim(below wire.Slot) {
	for key, page := range ps {
		if key < below/placesPerPage {
			delete(ps, key)
			*page = placePage{}
			placePages.Put(page)
		}
	}
}

// notePlaces records the locations of the votes in recs, which were written to the active segment starting at offset.
func (l *Log) notePlaces(recs []wire.Record, offset int64) {
	for i := range recs {
		l.notePlace(&recs[i], l.active.id, offset)
		offset += int64(recs[i].Frame.Len())
	}
}

func (l *Log) notePlace(r *wire.Record, segment uint64, offset int64) {
	switch r.Kind {
	case wire.KindAccept, wire.KindLearn, wire.KindRecVote:
		l.groups.get(r.Group).places.set(r.Slot, location{segment, offset, r.Frame.Len()})
	case wire.KindRecTrim:
		l.groups.get(r.Group).places.trim(r.Slot + 1)
	}
}

// Reread returns Paxos group g's latest vote for each slot in the range [first, last]. It omits slots that are trimmed
// or have no vote. The caller must release the returned frames, even after an error. The
// log remains usable after an error.
//
// Reread must be called on the same goroutine as Append, because a read that runs concurrently with a direct I/O write
// could leave a stale page in the page cache.
func (l *Log) Reread(g wire.GroupID, first, last wire.Slot) (recs []wire.Record, err error) {
	if err := l.ready(); err != nil {
		return nil, err
	}
	group, files := l.groups.get(g), map[uint64]vfs.File{l.active.id: l.active.file}
	for s := max(first, group.asked+1, group.trimmed+1); s <= last; s++ {
		at := group.places.get(s)
		if at.segment == 0 {
			continue
		}
		f := files[at.segment]
		if f == nil {
			if f, err = l.c.FS.OpenRead(filepath.Join(l.c.Dir, segmentName(at.segment))); err != nil {
				return recs, fmt.Errorf("wal: read slot %d: %w", s, err)
			}
			defer f.Close()
			files[at.segment] = f
		}
		rec, err := at.read(f)
		if err != nil {
			return recs, fmt.Errorf("wal: read slot %d in %s at offset %d: %w", s, segmentName(at.segment),
				at.offset, err)
		}
		recs = append(recs, rec)
	}
	return recs, nil
}

// read reads the record at this location in f and verifies its CRC.
func (at location) read(f vfs.File) (rec wire.Record, err error) {
	frame := wire.Get(at.size)
	if _, err = f.ReadAt(frame.Extend(at.size), at.offset); err == nil {
		_, err = wire.CheckFrame(frame.Bytes())
	}
	if err == nil {
		err = wire.DecodeRecord(frame, &rec)
	}
	if err != nil {
		frame.Release()
	}
	return rec, err
}
