package wal

import (
	"fmt"
	"path/filepath"
	"sync"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// places says where the last vote in each of a group's slots was appended. The key is the slot divided by placesPerPage.
type places map[wire.Slot]*placePage

type placePage [placesPerPage]location

const placesPerPage = 64

var placePages = sync.Pool{New: func() any { return new(placePage) }}

// location is where a record lies.
type location struct {
	segment uint64 // 0: nowhere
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

// trim forgets the pages that hold only slots below this one.
func (ps places) trim(below wire.Slot) {
	for key, page := range ps {
		if key < below/placesPerPage {
			delete(ps, key)
			*page = placePage{}
			placePages.Put(page)
		}
	}
}

// notePlaces notes that recs were written to the active segment from this offset on.
func (l *Log) notePlaces(recs []wire.Record, offset int64) {
	for i := range recs {
		r := &recs[i]
		if r.Kind == wire.KindAccept || r.Kind == wire.KindLearn || r.Kind == wire.KindRecVote {
			l.groups.get(r.Group).places.set(r.Slot, location{l.active.id, offset, r.Frame.Len()})
		}
		offset += int64(r.Frame.Len())
	}
}

// Reread returns group g's last vote in each of the slots first to last. It leaves out slots that are trimmed, or have had no vote
// appended since Replay. The caller releases the frames, also after an error. An error does not end the log.
//
// Only the log's owner may call it: a read beside a direct write could leave a stale page in the kernel's cache.
func (l *Log) Reread(g wire.GroupID, first, last wire.Slot) (recs []wire.Record, err error) {
	if err := l.ready(); err != nil {
		return nil, err
	}
	group, files := l.groups.get(g), map[uint64]vfs.File{l.active.id: l.active.file}
	for s := max(first, group.asked+1); s <= last; s++ {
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
			return recs, fmt.Errorf("wal: read slot %d in %s at offset %d: %w", s, segmentName(at.segment), at.offset, err)
		}
		recs = append(recs, rec)
	}
	return recs, nil
}

// read reads and checks the record at this place of f.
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
