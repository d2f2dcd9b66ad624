package offline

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

// This file writes and reads backup files.
//
// A backup is a tar archive. It holds a description and a snapshot for each group, followed by a final entry that marks
// the archive as complete:
//
//	group-1/backup.json  an engine.Backup
//	group-1/NAME         the snapshot file, as a node stores it
//	whole.json           a BackupEnd
//
// Version 2 allows two more things, and is written only if one of them occurs:
//
//   - A group's entries may be repeated, and the last ones count. A pipe cannot be rewound, so if a transfer fails, the
//     rest of the snapshot is filled with zeros and the group is written again.
//   - A group that has applied nothing has no snapshot.

// The names of the JSON entries, and the newest format version.
const (
	DescriptionEntry = "backup.json"
	EndEntry         = "whole.json"
	BackupVersionMax = 2
)

// BackupEnd is the last entry of a backup.
type BackupEnd struct {
	SchemaVersion int       `json:"schema_version"`
	Groups        int       `json:"groups"`
	Time          time.Time `json:"time"` // the backup contains every write acknowledged before this time
}

// BackupWriter writes a backup. After the first error it writes nothing more.
type BackupWriter struct {
	w     *tar.Writer
	end   BackupEnd
	group wire.GroupID // the group that was begun last
	left  int64
	err   error
}

// NewBackupWriter returns a BackupWriter for a backup that begins now.
func NewBackupWriter(w io.Writer) *BackupWriter {
	return &BackupWriter{w: tar.NewWriter(w), end: BackupEnd{SchemaVersion: 1, Time: time.Now().UTC()}}
}

// BeginGroup writes a group's description. The caller must then write the snapshot of the given slot and size.
func (w *BackupWriter) BeginGroup(g wire.GroupID, slot wire.Slot, size uint64, description any) {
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
func (w *BackupWriter) Append(p []byte) {
	if w.err == nil {
		_, w.err = w.w.Write(p)
		w.left -= int64(len(p))
	}
}

// Left returns the number of bytes that the snapshot still lacks.
func (w *BackupWriter) Left() int64 { return w.left }

// Err returns the first error.
func (w *BackupWriter) Err() error { return w.err }

// Close marks the archive as complete, and returns the first error.
func (w *BackupWriter) Close() error {
	w.end.Groups = int(w.group)
	if w.writeJSON(EndEntry, w.end); w.err != nil {
		return w.err
	}
	return w.w.Close()
}

// beginEntry starts an entry. If the previous entry is shorter than its header says, beginEntry first pads it with
// zeros.
func (w *BackupWriter) beginEntry(name string, size int64) {
	for zeros := make([]byte, min(w.left, 1<<20)); w.left > 0 && w.err == nil; {
		w.Append(zeros[:min(w.left, int64(len(zeros)))])
	}
	if w.err == nil {
		w.left, w.err = size, w.w.WriteHeader(&tar.Header{Name: name, Size: size, Mode: 0o600, ModTime: w.end.Time})
	}
}

func (w *BackupWriter) writeJSON(name string, v any) {
	text, err := json.MarshalIndent(v, "", "  ")
	w.err = cmp.Or(w.err, err)
	w.beginEntry(name, int64(len(text)))
	w.Append(text)
}
