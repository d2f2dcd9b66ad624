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
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// record is the persistent part of a node's identity. It is stored in a human-readable text file:
//
//	paxbench-standing 1
//	founding 8d1c5be2a0f4c7d3 closed
//	directory 52fd6cb1e7a2084f
//	starts 12
//	cleared
//	doubt <recovery reason; present only during recovery>
//	met 2 91b2f0337ac4e81d 7 0e4d2c1ab8f36975
//	crc32c 1a2b3c4d
//
// The "founding" line holds the cluster UUID, followed by "closed" if it is confirmed. The file is outside the log
// directory, because v0.1.0 rejects a log directory that contains unknown files.
//
// Version 2 has the same lines. A directory from before v0.3.0 keeps version 1, so that its release can still read it.
type record struct {
	uuid           uint64
	confirmed      bool
	directory      uint64
	starts         uint64
	cleared        bool // the node may vote even though its log is empty
	withDescriptor bool // the directory was created with a descriptor, and the file has version 2
	recoveryReason string
	met            map[wire.NodeID]meeting
}

// meeting records a peer's directory ID, start count and run ID at its last accepted handshake.
type meeting struct{ directory, starts, runID uint64 }

const (
	clearedLine   = "cleared"
	recordVersion = 2 // the newest format version
	recordMax     = 1 << 16
)

func (r *record) meet(id wire.NodeID, m meeting) {
	met := make(map[wire.NodeID]meeting, len(r.met)+1) // copies of the record share the old map
	maps.Copy(met, r.met)
	met[id] = m
	r.met = met
}

func (r *record) encode() []byte {
	var b strings.Builder
	state := "open"
	if r.confirmed {
		state = "closed"
	}
	version := 1
	if r.withDescriptor {
		version = recordVersion
	}
	fmt.Fprintf(&b, "paxbench-standing %d\nfounding %016x %s\ndirectory %016x\nstarts %d\n", version, r.uuid,
		state, r.directory, r.starts)
	if r.cleared {
		b.WriteString(clearedLine + "\n")
	}
	if r.recoveryReason != "" {
		fmt.Fprintf(&b, "doubt %s\n", strings.Join(strings.Fields(r.recoveryReason), " "))
	}
	for _, id := range slices.Sorted(maps.Keys(r.met)) {
		m := r.met[id]
		fmt.Fprintf(&b, "met %d %016x %d %016x\n", id, m.directory, m.starts, m.runID)
	}
	fmt.Fprintf(&b, "crc32c %08x\n", crc32.Checksum([]byte(b.String()), wire.Castagnoli))
	return []byte(b.String())
}

// Errors for an identity file that cannot be used.
var (
	ErrVersion = errors.New("the file is of another version")
	ErrDamaged = remedy.NewSentinel(remedy.StandingBad, "the file is damaged")
)

// Check verifies an identity file. It returns nil if the file is valid or does not exist.
func Check(fsys vfs.FS, file string) error {
	_, err := read(fsys, file)
	return err
}

// read loads an identity file. It returns the zero record if the file does not exist.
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
		return r, fmt.Errorf("%w: format version %d, this build reads version %d. "+
			"Nothing is wrong with it: run the build that wrote it", ErrVersion, version, recordVersion)
	}
	r.withDescriptor = version == recordVersion
	for line := range strings.Lines(text) {
		line = strings.TrimSuffix(line, "\n")
		word, rest, _ := strings.Cut(line, " ")
		switch word {
		case "founding":
			var state string
			fmt.Sscanf(rest, "%x %s", &r.uuid, &state)
			r.confirmed = state == "closed"
		case "directory":
			fmt.Sscanf(rest, "%x", &r.directory)
		case "starts":
			fmt.Sscanf(rest, "%d", &r.starts)
		case "cleared":
			r.cleared = true
		case "doubt":
			r.recoveryReason = rest
		case "met":
			var id wire.NodeID
			var m meeting
			fmt.Sscanf(rest, "%d %x %d %x", &id, &m.directory, &m.starts, &m.runID)
			r.meet(id, m)
		}
	}
	// The encoding is canonical, so a file that does not re-encode to the same text is corrupt.
	if string(r.encode()) != text {
		return record{}, fmt.Errorf("%w: restore it from a copy", ErrDamaged)
	}
	return r, nil
}
