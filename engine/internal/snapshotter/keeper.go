// Package snapshotter manages a group's snapshots, which keep its log short. It decides when a snapshot is due
// (due.go), writes it (write.go), receives one from a peer (receive.go), and sends one to peers that need trimmed slots
// (send.go). For a state machine that stores its own state, it schedules commits instead (store.go, checkpoint.go).
//
// Package snapshot defines the file format and the chunks that cross the network.
package snapshotter

import (
	"cmp"
	"errors"
	"io"
	"log/slog"
	"path/filepath"

	"github.com/paxbench/paxbench/engine/internal/flow"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// Kept is the number of snapshots kept on disk per group. The older ones are fallbacks in case the newest is
// damaged, and are kept only while the log reaches back to them. A replay that has yet to reach a damaged snapshot keeps
// two more.
const Kept = 3

// UnknownSpace stands for free space that cannot be measured. A full disk has 0 free bytes.
const UnknownSpace = -1

// Config configures the Keeper of one group. All fields except FS, Free, First, LogOnDisk, Sending and those
// for a large state are required.
type Config struct {
	FS      snapshot.FS // nil selects the OS file system
	Dir     string
	Cluster wire.ClusterID
	Group   wire.GroupID
	SizeMax uint64 // size of the largest snapshot accepted from a peer

	Free func() int64 // returns the free bytes on the disk of Dir, or UnknownSpace

	First    int64 // bytes of log before the first snapshot; 0 means Every
	Every    int64 // bytes of log between snapshots; grows with the snapshot size
	EveryMax int64 // limit on the growth of Every
	Retain   int64 // bytes of log kept before a snapshot; grows along with Every
	PinMax   int64 // limit on the bytes of log kept for peers that are catching up

	// LogOnDisk is set if the log that is kept for peers takes no memory. It may then grow with the snapshot's size.
	LogOnDisk bool

	// These fields let the log of a large state grow further, if LogOnDisk is set (stretch.go).
	LogFree func() int64 // is like Free, for the fuller of the disks of the log and the snapshots
	Groups  int          // the number of groups that share those disks
	Stretch bool         // the interval may exceed EveryMax

	// Sending counts the transfers of all groups of the node, which share one limit for unacknowledged chunks.
	Sending *atomic.Int32

	// StateBytes returns the size of a store's state. It may be nil.
	StateBytes func() int64

	// Slowest returns a slot that every member is thought to have, even one that is down. It may be nil.
	Slowest func() wire.Slot

	// Follows reports whether another node leads, and so will serve the peers that lag. It may be nil.
	Follows func() bool

	// Replaced is called when a snapshot has been written in place of a damaged one. It may be nil.
	Replaced func()

	// SlotBytesMin is the least that a slot counts toward these sizes, which bounds the number of slots in the log.
	SlotBytesMin int64

	// ChunkItems and ChunkBytes bound the received chunks waiting to be written. Excess chunks are dropped and
	// retransmitted.
	ChunkItems  int
	ChunkBytes  int
	ChunkMemory *budget.Part // bounds them for all groups together

	Log *slog.Logger
}

// Host is the interface that a Keeper needs from its group and node.
type Host interface {
	Now() int64                           // nanoseconds from any origin
	Applied() wire.Slot                   // the last applied slot
	LogBytes() int64                      // size of the untrimmed log
	Send(to wire.NodeID, m *wire.Message) // fills in the sender's fields and sends m
	Link(to wire.NodeID) flow.State

	// Restore replaces the state with the snapshot f and returns when done. After an error, the state is unusable.
	Restore(f *snapshot.File) error
	// Saving is called before the state at slot s is written; see paxos.Replica.Saving.
	Saving(s wire.Slot)
	// Trim is called when a durable snapshot covers the slots up to upTo, so that they can be removed from the log.
	Trim(upTo wire.Slot)
	// Covered is called when the slots up to upTo stay in the log only because a peer needs them.
	Covered(upTo wire.Slot)

	Go(fn func()) bool         // runs fn in the background, or returns false if the node is stopping
	Stopping() <-chan struct{} // closed when the node starts to shut down
	Fail(err error)            // stops the node with a fatal error
}

// Keeper manages the snapshots of one group. Its methods are safe for concurrent use unless documented otherwise.
type Keeper struct {
	Count struct{ Written, Installed, Sent, Dropped aligned.Uint64 } // Dropped counts chunks; the others count snapshots

	Progress aligned.Uint64 // bytes of state written to snapshots, and bytes read from the files that Latest opens

	// Incoming holds the bytes received and the size of the snapshot that is arriving. Both are 0 if there is none.
	Incoming struct{ Have, Total aligned.Uint64 }

	c       Config
	host    Host
	marks   marks  // owned by the applier
	all     bool   // the next snapshot replaces the entire log (see Vacate); owned by the applier
	steps   *Steps // set only in a simulation
	sends   sends
	needs   needs
	stretch stretch
	limit   logLimit
	reserve aligned.Int64 // see SetReserve
	store   *store        // nil unless the state machine stores its own state

	busy       chan struct{}  // holds a token while a snapshot is being written or restored
	newest     aligned.Uint64 // slot of the newest snapshot on the disk
	sole       aligned.Uint64 // slot of the last snapshot whose fallbacks were removed
	size       aligned.Int64  // size of the last snapshot written or restored
	sizedAt    aligned.Int64  // about the size of the state in that snapshot
	damaged    aligned.Uint64 // slot of the newest damaged snapshot that is not yet being replaced, or 0
	unreadable aligned.Uint64 // the highest slot that could not be read from the log, or 0

	versionRose aligned.Uint64 // see VersionRose; 0 if it has not risen in this run
	versionFrom aligned.Uint64 // see VersionFrom; 0 if the whole log has one version

	failed atomic.Bool            // the last snapshot failed and has not been retried
	fault  atomic.Pointer[string] // error text of the last snapshot, or nil if it succeeded
}

// New returns a Keeper. Recovered must be called before any snapshot is written or received.
func New(c Config, h Host) *Keeper {
	c.Sending = cmp.Or(c.Sending, new(atomic.Int32))
	return &Keeper{
		c: c, host: h, marks: newMarks(c.Retain),
		sends: sends{byPeer: make(map[wire.NodeID]*send), asked: make(map[wire.NodeID]requests)},
		needs: needs{byPeer: make(map[wire.NodeID]need)},
		busy:  make(chan struct{}, 1),
	}
}

// Newest returns the slot of the newest snapshot on disk, or 0 if there is none.
func (k *Keeper) Newest() wire.Slot { return wire.Slot(k.newest.Load()) }

// Busy reports whether a snapshot is being written or restored.
func (k *Keeper) Busy() bool { return len(k.busy) > 0 }

// Fault returns the error text of the last snapshot, or "" if it succeeded.
func (k *Keeper) Fault() string {
	if why := k.fault.Load(); why != nil {
		return *why
	}
	return ""
}

// Latest returns the newest valid snapshot (see snapshot.Latest). If it finds a damaged one, it schedules a replacement
// even if the group is idle: the remaining snapshot could be damaged next, and a lagging peer may be waiting for one.
func (k *Keeper) Latest() (*snapshot.File, error) {
	if st := k.store; st != nil {
		st.readers.Add(1)
		defer st.readers.Add(-1)
		defer k.used()
	}
	newest := k.newest.Load()
	f, err := snapshot.Latest(countedFS{cmp.Or(k.c.FS, snapshot.OS()), k}, k.c.Dir, k.c.Cluster, k.c.Group)
	if k.store != nil { // The store makes snapshots dispensable, so just forget a bad one.
		if fileutil.ShortageOf(err) == fileutil.NoShortage && (err != nil || uint64(f.Meta.Slot) < newest) &&
			newest <= k.store.durable.Load() {
			k.newest.CompareAndSwap(newest, 0)
		}
		return f, err
	}
	var refused []error
	if all, ok := errors.AsType[*snapshot.AllRefusedError](err); ok {
		refused = all.Refused
	} else if err == nil {
		refused = f.Refused
	}
	for _, r := range refused {
		var e *snapshot.Error
		if !errors.As(r, &e) || plant.Is(plant.RottenSnapshotKept) {
			continue
		}
		if _, slot, ok := snapshot.ParseName(filepath.Base(e.File)); ok && uint64(slot) > k.damaged.Load() {
			k.damaged.Store(uint64(slot))
		}
	}
	return f, err
}

// Recovered records that the group starts from the snapshot at slot s, or from the log alone if s is 0. It removes
// files left by a crash. Set intact if no snapshot was rejected.
func (k *Keeper) Recovered(s wire.Slot, intact bool) error {
	if err := snapshot.Clean(k.c.FS, k.c.Dir, k.c.Group, s); err != nil {
		return err
	}
	// A crash may have happened between writing the newest snapshot and removing old ones, and an idle group would
	// never clean them up. If any snapshot is damaged, remove nothing until it is replaced, because an older one may be
	// the only valid one.
	if s > 0 && intact {
		if err := snapshot.KeepNewest(k.c.FS, k.c.Dir, k.c.Group, Kept); err != nil {
			return err
		}
	}
	if k.store == nil || k.store.durable.Load() < uint64(s) {
		k.newest.Store(uint64(s))
	}
	return nil
}

// ErrStopping aborts reading or writing a snapshot when the node stops, so that shutdown does not wait for a large
// snapshot.
var ErrStopping = errors.New("engine: node is closing")

func (k *Keeper) stopping() bool {
	select {
	case <-k.host.Stopping():
		return true
	default:
		return false
	}
}

// Open returns a reader for the snapshot's body. Reads fail with ErrStopping once the node is stopping.
func (k *Keeper) Open(f *snapshot.File) (io.ReadCloser, error) {
	body, err := f.Open()
	return reader{body, k}, err
}

type reader struct {
	io.ReadCloser
	k *Keeper
}

func (r reader) Read(p []byte) (int, error) {
	if r.k.stopping() {
		return 0, ErrStopping
	}
	return r.ReadCloser.Read(p)
}

// countedFS adds what is read from its files to Keeper.Progress, because verifying a large snapshot takes long too.
type countedFS struct {
	snapshot.FS
	k *Keeper
}

func (c countedFS) Unwrap() snapshot.FS { return c.FS }

func (c countedFS) Open(name string) (snapshot.FileHandle, error) {
	f, err := c.FS.Open(name)
	return countedFile{f, c.k}, err
}

type countedFile struct {
	snapshot.FileHandle
	k *Keeper
}

func (f countedFile) ReadAt(p []byte, offset int64) (int, error) {
	f.k.Progress.Add(uint64(len(p)))
	return f.FileHandle.ReadAt(p, offset)
}

type writer struct {
	io.Writer
	k       *Keeper
	written int64
	nowhere bool // the data takes no disk space
}

func (w *writer) Write(p []byte) (int, error) {
	if w.k.stopping() {
		return 0, ErrStopping
	}
	if w.written += int64(len(p)); w.written%spareStep < int64(len(p)) && !w.nowhere {
		if err := w.k.checkSpace(w.written); err != nil {
			return 0, err
		}
	}
	w.k.Progress.Add(uint64(len(p)))
	return w.Writer.Write(p)
}
