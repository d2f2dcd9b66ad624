package wal

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/wire"
)

// RepairConfig specifies which log to repair and where to look for the missing records.
type RepairConfig struct {
	Dir string // the directory of the log to repair, which must not be open
	// From lists the log directories of other nodes, or older copies of this log. They may be damaged or in use.
	From []string

	// DryRun makes Repair report what it would do without writing anything.
	DryRun bool

	FS FS // nil means the operating system's file system
}

// RepairReport describes what Repair found and changed.
type RepairReport struct {
	Dir      string
	Identity Identity
	Places   []RepairedPlace // the repaired ranges, in log order
	Files    []string        // the replaced files; their old content is kept with the suffix .lost
	Verdict  Verdict         // how the log ends after the repair; an incomplete last write may remain
}

// RepairedPlace describes one damaged byte range of a segment that Repair restored.
type RepairedPlace struct {
	File    string
	Offset  int64    // start of the range, at a commit group or at the segment header
	Bytes   int64    // length of the range, up to the next intact commit group
	LSN     wire.LSN // LSN of the first record in the range, or 0 for the segment header
	Groups  int
	Records int // number of records restored, not counting those that were intact
}

// UnrepairableError reports that Repair could not find the original content of a damaged range. Nothing was changed on
// disk.
type UnrepairableError struct {
	File    string
	Offset  int64
	Reason  string // describes the damage
	Missing string // describes what Repair would need to fix it
	Err     error  // the error that describes the damage, if any
}

func (e *UnrepairableError) Error() string {
	return fmt.Sprintf("wal: %s cannot be repaired at offset %d: %s; %s. Nothing was changed", e.File, e.Offset,
		e.Reason, e.Missing)
}

func (e *UnrepairableError) Unwrap() error { return e.Err }

// Repair restores a damaged log, using records from other nodes' logs and data that it can derive from the intact
// parts. It writes only bytes that match a checksum in the damaged log itself (see "Repair" in the package comment), so
// the result is the original log and the node has lost nothing. If any needed part cannot be restored, Repair changes
// nothing.
//
// Repair can fail with ErrInUse, ErrNotBootstrapped, *IdentityError, *VersionError, one or more joined
// *UnrepairableError values, or a file system error. After an error, the report covers what was found up to that point.
func Repair(c RepairConfig) (rep RepairReport, err error) {
	c.FS = cmp.Or(c.FS, vfs.OS())
	rep.Dir = c.Dir
	if rep.Identity, err = inspectIdentity(c.FS, c.Dir); err != nil {
		return rep, err
	}
	lock, err := lockDir(&Config{Dir: c.Dir, FS: c.FS})
	if err != nil {
		return rep, err
	}
	r := &repair{c: c, rep: &rep, owner: rep.Identity}
	if err = checkVersions(c.FS, c.Dir); err == nil {
		err = r.run()
	}
	r.pool.close()
	return rep, errors.Join(err, lock.Close())
}

// repair holds the state of one call to Repair.
type repair struct {
	c     RepairConfig
	rep   *RepairReport
	owner Identity

	files history // only its lists of files are set
	segs  []*repairTarget
	pool  pool

	// These fields summarize the records read so far. Repair uses them only as hints for guessing the damaged records,
	// and verifies every guess against a checksum.
	groups groupSet
	last   map[wire.GroupID]lastVote
	prev   frameKey // key of the previous record
	flags  uint16   // flags of the previous commit group
}

// lastVote describes the latest vote of a Paxos group.
type lastVote struct {
	slot wire.Slot
	head []byte // the vote's frame header and fixed-size fields, without the value
}

// repairTarget holds the state of one segment during a repair.
type repairTarget struct {
	id     uint64
	name   string
	p      []byte // the file's content; dropped if the segment needs no repair
	header segmentHeader
	known  bool // whether header is valid
	dirty  bool
	err    error // why the segment cannot be repaired, or nil
	oldest uint64

	next  wire.LSN // the LSN that follows the segment's last record
	chain uint32   // CRC of the last commit group's header
}

func (r *repair) run() error {
	ids, err := r.files.list(r.c.FS, r.c.Dir)
	if err != nil {
		return err
	}
	from := len(ids) - 1
	for from > 0 && ids[from-1] == ids[from]-1 {
		from--
	}
	for _, id := range ids[from:] {
		r.segs = append(r.segs, &repairTarget{id: id, name: filepath.Join(r.c.Dir, segmentName(id))})
	}
	r.groups.init()
	r.last = map[wire.GroupID]lastVote{}
	r.pool.init(r)
	for _, s := range r.segs {
		r.readHeader(s)
	}
	for i := range r.segs {
		if err := r.repairSegment(i); err != nil {
			return err
		}
	}
	if err := r.checkComplete(); err != nil || r.c.DryRun {
		return err
	}
	return r.write()
}

// readHeader stores the segment's header in s, if the header is intact.
func (r *repair) readHeader(s *repairTarget) {
	p, err := vfs.ReadStart(r.c.FS, s.name, segmentHeaderSize)
	if err != nil {
		return
	}
	if h, err := decodeSegmentHeader(s.name, p); err == nil &&
		checkSegmentHeader(s.name, &h, s.id, r.owner, h.Size) == nil {
		s.header, s.known = h, true
	}
}

// checkComplete returns an error if a segment that the log still needs is missing or could not be repaired.
func (r *repair) checkComplete() error {
	newest := r.segs[len(r.segs)-1]
	var errs []error
	oldest := newest.oldest
	if newest.err != nil {
		oldest = max(oldest, r.segs[0].id)
	}
	for _, s := range r.segs {
		if s.id >= oldest {
			errs = append(errs, s.err)
		} else {
			s.dirty = false // the segment is obsolete, so there is no need to rewrite it
		}
	}
	if first := r.segs[0].id; first > oldest {
		errs = append(errs, &UnrepairableError{File: filepath.Join(r.c.Dir, segmentName(first-1)),
			Reason:  "the file is missing",
			Missing: fmt.Sprintf("the log needs segments %d to %d, and a lost segment cannot be rebuilt from other nodes", oldest, newest.id)})
	}
	r.rep.Places = slices.DeleteFunc(r.rep.Places, func(p RepairedPlace) bool {
		id, _ := parseName(filepath.Base(p.File), segmentPrefix)
		return id < oldest
	})
	return errors.Join(errs...)
}

// write replaces the files of the repaired segments, and keeps their old content in .lost files. Each file is replaced
// atomically, so a crash leaves either the damaged or the repaired version, and Repair can be run again.
func (r *repair) write() error {
	fsys := r.c.FS
	names, err := fsys.List(r.c.Dir)
	if err != nil {
		return fmt.Errorf("wal: repair: %w", err)
	}
	suffix := fileutil.NextAsideSuffix(names)
	for _, s := range r.segs {
		if !s.dirty {
			continue
		}
		old, _, err := loadSectors(fsys, s.name, nil)
		if err != nil {
			return fmt.Errorf("wal: repair: %w", err)
		}
		for _, f := range []struct {
			name string
			p    []byte
		}{{s.name + suffix, old}, {s.name, s.p}} {
			tmp := f.name + tmpSuffix
			if err := writeSegment(fsys, tmp, f.p); err != nil {
				return fmt.Errorf("wal: repair: write %s: %w", tmp, err)
			}
			if err := publish(fsys, f.name); err != nil {
				return err
			}
		}
		r.rep.Files = append(r.rep.Files, s.name)
	}
	if len(r.rep.Files) == 0 {
		return nil
	}
	// Verify the result by reading it back the way Replay will.
	h, err := readHistory(fsys, r.c.Dir, r.owner, historyVisitor{})
	r.rep.Verdict = h.verdict
	if err != nil {
		return fmt.Errorf("wal: repair: verify the repaired log: %w", err)
	}
	return nil
}

// writeSegment creates a file with the content p and syncs it.
func writeSegment(fsys FS, name string, p []byte) error {
	f, err := createZeroed(fsys, name, int64(len(p)))
	if err != nil {
		return err
	}
	err = f.Writev([][]byte{p}, 0)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// loadSectors reads an entire file. It fills unreadable sectors with zeros and returns their number.
func loadSectors(fsys FS, name string, buf []byte) (p []byte, unread int, err error) {
	f, err := fsys.OpenRead(name)
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return nil, 0, err
	}
	if size > repairFileMax {
		return nil, 0, fmt.Errorf("%s has %d bytes, which is too large for a segment", name, size)
	}
	p = slices.Grow(buf[:0], int(size))[:size]
	for off := int64(0); off < size; {
		n, err := f.ReadAt(p[off:], off)
		off += int64(n)
		if off == size {
			break
		}
		if err == nil {
			continue
		}
		end := min(alignUp(off+1, sectorSize), size)
		clear(p[off:end])
		off, unread = end, unread+1
	}
	return p, unread, nil
}

// repairFileMax is the size of the largest file that Repair reads. It allows for the largest segment plus an oversized
// record.
const repairFileMax = SegmentBytesMax + 2*wire.FrameMax
