// Package backupfile writes and reads backup files.
//
// A backup is a tar archive. It holds a description and a snapshot for each group, followed by a final entry that marks
// the archive as complete:
//
//	group-1/backup.json  an engine.Backup
//	group-1/NAME         the snapshot file, as a node stores it
//	whole.json           an End
//
// Version 2 allows two more things, and is written only if one of them occurs:
//
//   - A group's entries may be repeated, and the last ones count. A pipe cannot be rewound, so if a transfer fails, the
//     rest of the snapshot is filled with zeros and the group is written again.
//   - A group that has applied nothing has no snapshot.
package backupfile

import (
	"archive/tar"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
)

// The names of the JSON entries, and the newest format version.
const (
	DescriptionEntry = "backup.json"
	EndEntry         = "whole.json"
	VersionMax       = 2
)

// End is the last entry of a backup.
type End struct {
	SchemaVersion int       `json:"schema_version"`
	Groups        int       `json:"groups"`
	Time          time.Time `json:"time"` // the backup contains every write acknowledged before this time
}

// Writer writes a backup. After the first error it writes nothing more.
type Writer struct {
	w     *tar.Writer
	end   End
	group wire.GroupID // the group that was begun last
	left  int64
	err   error
}

// NewWriter returns a Writer for a backup that begins now.
func NewWriter(w io.Writer) *Writer {
	return &Writer{w: tar.NewWriter(w), end: End{SchemaVersion: 1, Time: time.Now().UTC()}}
}

// BeginGroup writes a group's description. The caller must then write the snapshot of the given slot and size.
func (w *Writer) BeginGroup(g wire.GroupID, slot wire.Slot, size uint64, description any) {
	dir := fmt.Sprintf("group-%d/", g)
	w.writeJSON(dir+DescriptionEntry, description)
	if g == w.group || size == 0 {
		w.end.SchemaVersion = 2
	}
	w.group = g
	if size > 0 {
		w.beginEntry(dir+snapshot.Name(g, slot), int64(size))
	}
}

// Append writes the next part of the snapshot.
func (w *Writer) Append(p []byte) {
	if w.err == nil {
		_, w.err = w.w.Write(p)
		w.left -= int64(len(p))
	}
}

// Left returns the number of bytes that the snapshot still lacks.
func (w *Writer) Left() int64 { return w.left }

// Err returns the first error.
func (w *Writer) Err() error { return w.err }

// Close marks the archive as complete, and returns the first error.
func (w *Writer) Close() error {
	w.end.Groups = int(w.group)
	if w.writeJSON(EndEntry, w.end); w.err != nil {
		return w.err
	}
	return w.w.Close()
}

// beginEntry starts an entry. If the previous entry is shorter than its header says, beginEntry first pads it with
// zeros.
func (w *Writer) beginEntry(name string, size int64) {
	for zeros := make([]byte, min(w.left, 1<<20)); w.left > 0 && w.err == nil; {
		w.Append(zeros[:min(w.left, int64(len(zeros)))])
	}
	if w.err == nil {
		w.left, w.err = size, w.w.WriteHeader(&tar.Header{Name: name, Size: size, Mode: 0o600, ModTime: w.end.Time})
	}
}

func (w *Writer) writeJSON(name string, v any) {
	text, err := json.MarshalIndent(v, "", "  ")
	w.err = cmp.Or(w.err, err)
	w.beginEntry(name, int64(len(text)))
	w.Append(text)
}
