package identity

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// record is what a node keeps of its standing, in a text file that an operator can read:
//
//	paxbench-standing 1
//	founding 8d1c5be2a0f4c7d3 closed
//	directory 52fd6cb1e7a2084f
//	starts 12
//	cleared
//	doubt why this node may have forgotten votes; only while it does not know
//	met 2 91b2f0337ac4e81d 7 0e4d2c1ab8f36975
//	crc32c 1a2b3c4d
//
// The file stands beside the log and not in it, because builds up to 994317a refuse a log directory with anything that they don't know.
type record struct {
	founding  uint64
	closed    bool
	directory uint64
	starts    uint64
	cleared   bool // it may vote although nothing is in its log yet
	doubt     string
	met       map[wire.NodeID]meeting
}

// meeting is on which directory, and in which start and life of it, a peer was met last.
type meeting struct{ directory, starts, life uint64 }

const (
	clearedLine   = "cleared"
	recordVersion = 1
	recordMax     = 1 << 16
)

func (r *record) meet(id wire.NodeID, m meeting) {
	met := maps.Clone(r.met) // the old one may be needed again
	if met == nil {
		met = make(map[wire.NodeID]meeting)
	}
	met[id] = m
	r.met = met
}

func (r *record) encode() []byte {
	var b strings.Builder
	state := "open"
	if r.closed {
		state = "closed"
	}
	fmt.Fprintf(&b, "paxbench-standing %d\nfounding %016x %s\ndirectory %016x\nstarts %d\n", recordVersion, r.founding, state, r.directory, r.starts)
	if r.cleared {
		b.WriteString(clearedLine + "\n")
	}
	if r.doubt != "" {
		fmt.Fprintf(&b, "doubt %s\n", strings.Join(strings.Fields(r.doubt), " "))
	}
	for _, id := range slices.Sorted(maps.Keys(r.met)) {
		m := r.met[id]
		fmt.Fprintf(&b, "met %d %016x %d %016x\n", id, m.directory, m.starts, m.life)
	}
	fmt.Fprintf(&b, "crc32c %08x\n", crc32.Checksum([]byte(b.String()), wire.Castagnoli))
	return []byte(b.String())
}

// Why a file is refused.
var (
	ErrVersion = errors.New("the file is of another version")
	ErrDamaged = errors.New("the file is damaged")
)

// Check reports what is wrong with a node's file, if it is there.
func Check(fsys vfs.FS, file string) error {
	_, err := read(fsys, file)
	return err
}

// read reads a node's file; one that is not there is empty.
func read(fsys vfs.FS, file string) (r record, err error) {
	p, err := vfs.ReadSmall(fsys, file, recordMax)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err == nil {
		r, err = parse(p)
	}
	if err != nil {
		return r, fmt.Errorf("engine: %s: %w", file, err)
	}
	return r, nil
}

func parse(p []byte) (r record, err error) {
	text := string(p)
	version := 0
	if n, _ := fmt.Sscanf(text, "paxbench-standing %d\n", &version); n == 1 && version > recordVersion {
		return r, fmt.Errorf("%w: format version %d, this build reads version %d. Nothing is wrong with it: run the build that wrote it", ErrVersion, version, recordVersion)
	}
	for line := range strings.Lines(text) {
		line = strings.TrimSuffix(line, "\n")
		word, rest, _ := strings.Cut(line, " ")
		switch word {
		case "founding":
			var state string
			fmt.Sscanf(rest, "%x %s", &r.founding, &state)
			r.closed = state == "closed"
		case "directory":
			fmt.Sscanf(rest, "%x", &r.directory)
		case "starts":
			fmt.Sscanf(rest, "%d", &r.starts)
		case "cleared":
			r.cleared = true
		case "doubt":
			r.doubt = rest
		case "met":
			var id wire.NodeID
			var m meeting
			fmt.Sscanf(rest, "%d %x %d %x", &id, &m.directory, &m.starts, &m.life)
			r.meet(id, m)
		}
	}
	// The text has one spelling: whatever does not encode to itself is damaged.
	if string(r.encode()) != text {
		return record{}, fmt.Errorf("%w: put it back from a copy", ErrDamaged)
	}
	return r, nil
}
