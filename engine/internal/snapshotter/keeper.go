// Package snapshotter keeps a group restartable and its log short. It decides when a snapshot is due (due.go), writes it
// (write.go), receives one from a peer (receive.go), and sends one to peers that are behind the trimmed log (send.go).
//
// The files, and the pieces of them that cross the network, are package snapshot's.
package snapshotter

import (
	"errors"
	"io"
	"log/slog"
	"path/filepath"
	"sync/atomic"

	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// Kept is how many snapshots of a group stay on the disk: the newest, and others to restart from if it turns out to be damaged,
// as far as the log reaches back to them.
const Kept = 3

// Config is about one group. All fields but FS and First are required.
type Config struct {
	FS      snapshot.FS // nil: the operating system's
	Dir     string
	Cluster wire.ClusterID
	Group   wire.GroupID
	SizeMax uint64 // of a file accepted from a peer

	First    int64 // bytes of log after which the group's first snapshot is due; 0: Every
	Every    int64 // bytes of log after which a snapshot is due; more if it is large (Keeper.Due)
	EveryMax int64 // however large it is
	Retain   int64 // bytes of log kept behind a snapshot; more if it is large, as with Every
	PinMax   int64 // bytes of log kept for peers that are being sent a snapshot

	// PieceItems and PieceBytes bound the pieces of a snapshot that wait to be written; one beyond is dropped and sent again.
	PieceItems int
	PieceBytes int

	Log *slog.Logger
}

// Host is what a keeper needs of its group and node.
type Host interface {
	Now() int64                           // nanoseconds from any origin
	Applied() wire.Slot                   // the state is that of this slot
	LogBytes() int64                      // of log that is not trimmed
	Send(to wire.NodeID, m *wire.Message) // fills in who sends it

	// Restore replaces the state by a snapshot's, and returns when that is done. An error has left the state unusable.
	Restore(f *snapshot.File) error
	// Trim says that slots up to this one are in a durable snapshot and need no log any more.
	Trim(upTo wire.Slot)

	Go(fn func()) bool         // runs fn in the background; false: it does not, because the node ends
	Stopping() <-chan struct{} // closed when the node ends
	Fail(err error)            // ends the node
}

// Keeper keeps the snapshots of one group. Methods may be called from any goroutine unless they say otherwise.
type Keeper struct {
	Count struct{ Written, Installed, Sent, Dropped atomic.Uint64 } // Dropped: pieces

	c     Config
	host  Host
	marks marks  // the applier's
	all   bool   // the applier's: the next snapshot replaces all of the log, see Vacate
	steps *Steps // nil but in a simulator
	sends sends

	busy   chan struct{} // holds a token while a snapshot is written, or restored
	newest atomic.Uint64 // slot of the newest snapshot on the disk
	size   atomic.Int64  // of the last one written or restored
	rotten atomic.Uint64 // slot of the newest one that was found damaged, until a new one is being written; 0: none

	failed atomic.Bool            // the last one was not written, and was not tried again
	fault  atomic.Pointer[string] // why the last one was not written; nil: it was
}

// New makes a keeper. Recovered must be called before anything is written or received.
func New(c Config, h Host) *Keeper {
	return &Keeper{
		c: c, host: h, marks: newMarks(c.Retain), sends: sends{byPeer: make(map[wire.NodeID]*send)}, busy: make(chan struct{}, 1),
	}
}

// Newest is the slot of the newest snapshot on the disk; 0: there is none.
func (k *Keeper) Newest() wire.Slot { return wire.Slot(k.newest.Load()) }

// Busy reports whether a snapshot is being written or restored.
func (k *Keeper) Busy() bool { return len(k.busy) > 0 }

// Fault is why the last snapshot was not written; empty: it was.
func (k *Keeper) Fault() string {
	if why := k.fault.Load(); why != nil {
		return *why
	}
	return ""
}

// Latest finds the newest good snapshot (snapshot.Latest). A damaged one that it meets has to be replaced soon, even if nothing
// is applied: the next one that rots may be the last, and a peer that is behind the log waits for one.
func (k *Keeper) Latest() (*snapshot.File, error) {
	f, err := snapshot.Latest(k.c.FS, k.c.Dir, k.c.Cluster, k.c.Group)
	var refused []error
	var all *snapshot.AllRefusedError
	if errors.As(err, &all) {
		refused = all.Refused
	} else if err == nil {
		refused = f.Refused
	}
	for _, r := range refused {
		var e *snapshot.Error
		if !errors.As(r, &e) || plant.Is(plant.RottenSnapshotKept) {
			continue
		}
		if _, slot, ok := snapshot.ParseName(filepath.Base(e.File)); ok && uint64(slot) > k.rotten.Load() {
			k.rotten.Store(uint64(slot))
		}
	}
	return f, err
}

// Recovered says that the group starts from the snapshot at slot s; 0: from the log alone. It removes what a crash has left.
// whole: no snapshot was refused.
func (k *Keeper) Recovered(s wire.Slot, whole bool) error {
	if err := snapshot.Clean(k.c.FS, k.c.Dir, k.c.Group, s); err != nil {
		return err
	}
	// A crash may have come between the newest one and the removal of what it made needless, and an idle group writes no next
	// one. Where some are damaged nothing is removed before they are replaced: which of them to start from is not known
	// before they are read.
	if s > 0 && whole {
		if err := snapshot.KeepNewest(k.c.FS, k.c.Dir, k.c.Group, Kept); err != nil {
			return err
		}
	}
	k.newest.Store(uint64(s))
	return nil
}

// ErrStopping ends reading and writing of a snapshot when the node ends, so that its end need not wait for a large one.
var ErrStopping = errors.New("engine: node is closing")

func (k *Keeper) stopping() bool {
	select {
	case <-k.host.Stopping():
		return true
	default:
		return false
	}
}

// Open returns a snapshot's body. Reading fails with ErrStopping when the node ends.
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

type writer struct {
	io.Writer
	k *Keeper
}

func (w writer) Write(p []byte) (int, error) {
	if w.k.stopping() {
		return 0, ErrStopping
	}
	return w.Writer.Write(p)
}
