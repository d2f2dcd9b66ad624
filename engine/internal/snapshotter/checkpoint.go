package snapshotter

import (
	"encoding/binary"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
)

// A checkpoint is a snapshot without the state machine's data: it holds only the memberships and the sessions. A state
// machine that stores its own state (a store) has one for each commit. The engine writes the checkpoint first, and the
// store then commits a Mark that names it. Whichever commit survives a crash, its checkpoint exists.

const snapshotPrefix, checkpointPrefix = "snap-", "ckpt-"

// Checkpoints returns a view of fs in which the checkpoints appear as snapshots, and the real snapshots are hidden.
func Checkpoints(fs snapshot.FS) snapshot.FS {
	if fs == nil {
		fs = snapshot.OS()
	}
	return checkpointFS{fs}
}

type checkpointFS struct{ snapshot.FS }

func checkpointPath(name string) string {
	dir, base := filepath.Split(name)
	return dir + checkpointPrefix + strings.TrimPrefix(base, snapshotPrefix)
}

func (c checkpointFS) Create(name string) (snapshot.FileHandle, error) {
	return c.FS.Create(checkpointPath(name))
}
func (c checkpointFS) Open(name string) (snapshot.FileHandle, error) {
	return c.FS.Open(checkpointPath(name))
}
func (c checkpointFS) Remove(name string) error { return c.FS.Remove(checkpointPath(name)) }
func (c checkpointFS) Rename(from, to string) error {
	return c.FS.Rename(checkpointPath(from), checkpointPath(to))
}

func (c checkpointFS) List(dir string) (names []string, err error) {
	all, err := c.FS.List(dir)
	for _, name := range all {
		if rest, ok := strings.CutPrefix(name, checkpointPrefix); ok {
			names = append(names, snapshotPrefix+rest)
		}
	}
	return names, err
}

// NewestName returns the highest slot in the names of group g's snapshots, or 0 if there are none. It reads no file.
func NewestName(fs snapshot.FS, dir string, g wire.GroupID) (newest wire.Slot, err error) {
	if fs == nil {
		fs = snapshot.OS()
	}
	names, err := fs.List(dir)
	for _, name := range names {
		if of, s, ok := snapshot.ParseName(name); ok && of == g {
			newest = max(newest, s)
		}
	}
	return newest, err
}

// Mark identifies a checkpoint. Stores keep its text, so markFormat must never change.
type Mark struct {
	Cluster wire.ClusterID
	Node    wire.NodeID
	Group   wire.GroupID
	Slot    wire.Slot
	Sum     uint64 // the start of the checkpoint's hash
}

const markFormat = "cluster %d node %d group %d slot %d sum %x"

func (m Mark) String() string {
	return fmt.Sprintf(markFormat, uint64(m.Cluster), uint32(m.Node), uint32(m.Group), uint64(m.Slot), m.Sum)
}

// ParseMark is the inverse of Mark.String. It returns the zero Mark for any other text.
func ParseMark(text string) (m Mark) {
	if _, err := fmt.Sscanf(text, markFormat, &m.Cluster, &m.Node, &m.Group, &m.Slot, &m.Sum); err != nil {
		return Mark{}
	}
	return m
}

// ReadCheckpoint verifies the checkpoint of slot s, and returns it with the mark that it has on the given node.
func ReadCheckpoint(fs snapshot.FS, dir string, node wire.NodeID, g wire.GroupID, s wire.Slot) (*snapshot.File, Mark, error) {
	f, err := snapshot.Verify(Checkpoints(fs), filepath.Join(dir, snapshot.Name(g, s)))
	if e, ok := err.(*snapshot.Error); ok {
		e.File = checkpointPath(e.File)
	}
	if err != nil {
		return nil, Mark{}, err
	}
	m := Mark{Cluster: f.Meta.Cluster, Node: node, Group: g, Slot: s}
	for _, b := range f.Sum[:8] {
		m.Sum = m.Sum<<8 | uint64(b)
	}
	return f, m, nil
}

// Checkpoint writes the checkpoint of p. If that fails, it returns false, and a retry is scheduled. Only the applier may
// call it.
func (k *Keeper) Checkpoint(p Position, encode func(io.Writer) error) (m Mark, ok bool) {
	if k.stopping() && !k.store.closing {
		return m, false
	}
	c, st, s := &k.c, k.store, p.Slot
	_, size, err := snapshot.Write(Checkpoints(c.FS), c.Dir, k.saving(p), func(w io.Writer) error {
		if err := encode(w); err != nil {
			return err
		}
		// The time makes the mark unique. A half-restored store may still have an earlier mark of the same slot.
		return binary.Write(w, binary.LittleEndian, k.host.Now())
	})
	if err == nil {
		_, m, err = ReadCheckpoint(c.FS, c.Dir, st.node, c.Group, s)
	}
	if k.failed.Store(err != nil); err != nil {
		k.noteFault(s, fmt.Errorf("checkpoint: %w", err))
		return m, false
	}
	if !k.wanted() {
		k.clearFault()
	}
	if !k.Busy() { // a snapshot begins with a commit, but later commits must not hide that it hangs
		k.Progress.Add(uint64(size))
	}
	st.checkpointBytes = size
	st.trims[0], st.trims[1] = st.trims[1], trimPoint{s, k.marks.taken(k.limit.cap(k.retainedByStore(s)))}
	return m, true
}

// DropCheckpoints durably removes the checkpoints before slot s, so that a store that still has one of their marks is
// no longer trusted. That must precede overwriting the store with a snapshot.
func (k *Keeper) DropCheckpoints(s wire.Slot) error {
	return snapshot.RemoveOlder(Checkpoints(k.c.FS), k.c.Dir, k.c.Group, s)
}
