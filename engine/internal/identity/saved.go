package identity

import (
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// Saved is the identity of a stopped node, for tools that work on data directories.
type Saved struct {
	UUID           uint64 // 0 if the node has not learned one
	Confirmed      bool
	WithDescriptor bool // the directory was created by v0.3.0 or later
	RecoveryReason string
	Start                                // the node's last start
	Met            map[wire.NodeID]Start // each peer's directory ID and start count at the last handshake with it
}

// Start identifies a start of a node by its directory ID and start count.
type Start struct{ Directory, Count uint64 }

// ReadSaved reads an identity file. It returns the zero value if the file does not exist.
func ReadSaved(fsys vfs.FS, file string) (Saved, error) {
	r, err := read(fsys, file)
	s := Saved{UUID: r.uuid, Confirmed: r.confirmed, RecoveryReason: r.recoveryReason, WithDescriptor: r.withDescriptor,
		Start: Start{r.directory, r.starts}, Met: map[wire.NodeID]Start{}}
	for id, m := range r.met {
		s.Met[id] = Start{m.directory, m.starts}
	}
	return s, err
}

// Create writes the identity file for the only member of a new cluster that is recovered from old data.
func Create(fsys vfs.FS, file string, uuid, directory uint64) error {
	r := record{uuid: uuid, confirmed: true, directory: directory, cleared: true}
	return vfs.ReplaceSmall(fsys, file, r.encode())
}
