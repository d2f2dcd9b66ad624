package wal

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// Log is a node's write-ahead log. It holds the records of all of the node's Paxos groups. Call Open, then Replay, then
// Append, Sync, Reread and Trim as needed, and finally Close.
//
// These methods must all be called from one goroutine, called the owner. Stats, Err, Members and Identity are safe to
// call from any goroutine.
//
// The first failed write or sync fails the log permanently, and every later call returns that error. Nothing is
// retried, because the file's state is unknown after a failed sync. The only exception is a transient write error, such
// as a full disk (see FullError).
type Log struct {
	c    Config
	lock io.Closer
	id   Identity
	made bool // whether Open created the log

	state   state
	verdict Verdict
	suspect suspectMark // records whether and why the log may have lost records
	sticky  atomic.Pointer[error]
	members atomic.Pointer[[]wire.NodeID]

	segmentLimit aligned.Int64 // see LimitSegments

	// syncMu is held while the active segment is synced or replaced, so that the background sync of the Interval policy
	// never uses a closed file.
	syncMu   sync.Mutex
	active   active
	appended aligned.Uint64 // LSN of the last record written. Invariant: durable <= appended.
	durable  aligned.Uint64 // LSN of the last record covered by a completed fdatasync

	rotation *rotation // an unfinished switch to the next segment, or nil

	postponed []func() error // steps of Replay that wait for disk space; see runOrPostpone
	cuts      []string       // names of the files that record failed writes; see noteCut
	placeHeld bool           // a directory entry is reserved for noteCut; see cutPlace

	sealed []segment // the finished segments that are still needed, oldest first
	oldest uint64    // ID of the oldest segment still needed
	groups groupSet

	obsolete []segment // the segments before oldest, until the next Sync frees them

	holders atomic.Pointer[[]wire.GroupID] // the value that Holders returns

	hdr    [groupHeaderSize]byte
	mark   [groupHeaderSize]byte
	vec    [][]byte
	sector [sectorSize]byte

	spareManager *spareManager
	stopSync     chan struct{} // closed to stop the background sync of the Interval policy
	syncDone     chan struct{}
	stats        stats

	hiddenControls
}

// controls has the methods of a Log that are only for the engine, which reaches them with hidden.In.
type controls struct{ *Log }

type hiddenControls = hidden.Field[controls]

type state uint8

const (
	opened state = iota
	running
	closed
)

// active is the state of the segment that is being appended to.
type active struct {
	id    uint64
	size  int64
	file  vfs.File
	seed  uint32
	pos   int64       // offset of the next commit group; sector-aligned and at most size - sealSize
	next  wire.LSN    // LSN of the next record
	chain uint32      // CRC of the last commit group's header
	table sectorTable // the sectors below pos
	ahead bool        // whether the file for the next segment has been requested

	filled int64 // offset from which the file's disk blocks may still be unwritten; see zerosAhead
}

// segment describes a finished segment, to which no more records are appended.
type segment struct {
	id   uint64
	size int64
	max  []slotMax
}

// slotMax is the highest slot that one Paxos group has voted for in a segment.
type slotMax struct {
	group wire.GroupID
	slot  wire.Slot
}

// Open opens the log in c.Dir, or creates it if c.Bootstrap is set. It locks the directory and checks the identity
// file. The records are not read until Replay.
//
// Open can fail with a configuration error, ErrInUse, ErrNotBootstrapped, ErrHistory, *IdentityError, a *CorruptError
// or *VersionError for the identity file, or a file system error. After an error the lock is released and existing data
// is unchanged.
func Open(c Config) (*Log, error) {
	c, err := c.withDefaults()
	if err != nil {
		return nil, err
	}
	if plant.Is(plant.EmptyDirectoryVotes) && !c.Bootstrap {
		names, _ := c.FS.List(c.Dir)
		c.Bootstrap = len(names) == 0
	}
	if c.Bootstrap {
		if err := c.FS.MkdirAll(c.Dir); err != nil {
			return nil, fmt.Errorf("wal: make directory: %w", err)
		}
	} else if _, err := c.FS.List(c.Dir); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("wal: %s does not exist: %w", c.Dir, ErrNotBootstrapped)
	} else if err != nil {
		return nil, fmt.Errorf("wal: list: %w", err)
	}
	lock, err := lockDir(&c)
	if err != nil {
		return nil, err
	}
	l := &Log{c: c, lock: lock}
	*hidden.Get(&l.hiddenControls) = controls{l}
	l.spareManager = newSpareManager(l)
	if l.id, l.made, err = openIdentity(&c); err != nil {
		lock.Close()
		return nil, err
	}
	l.members.Store(&l.id.Members)
	l.groups.init()
	return l, nil
}

func lockDir(c *Config) (io.Closer, error) {
	lock, err := c.FS.Lock(filepath.Join(c.Dir, lockName))
	var held *vfs.LockedError
	if errors.As(err, &held) && held.PID != 0 {
		return nil, fmt.Errorf("wal: %s: %w by process %d", c.Dir, ErrInUse, held.PID)
	}
	if errors.Is(err, vfs.ErrLocked) {
		return nil, fmt.Errorf("wal: %s: %w", c.Dir, ErrInUse)
	}
	if err != nil {
		return nil, fmt.Errorf("wal: lock: %w", err)
	}
	return lock, nil
}

// openIdentity checks the identity of the existing log, or creates a new log.
//
// With Bootstrap it also accepts an existing log that was never written to, which happens if the node was stopped right
// after its first start. This is safe because a node logs each promise or vote before sending it, so a node with an
// empty log has sent none.
//
// An empty log could also be an old backup, taken before the node voted. To detect that case, the node starts as it
// would without Bootstrap, and asks its peers which messages they have received from it.
func openIdentity(c *Config) (id Identity, made bool, err error) {
	id, ok, err := readIdentity(c.FS, c.Dir)
	if err != nil {
		return id, false, err
	}
	names, err := c.FS.List(c.Dir)
	if err != nil {
		return id, false, fmt.Errorf("wal: list: %w", err)
	}
	segments := slices.ContainsFunc(names, func(n string) bool { _, ok := parseName(n, segmentPrefix); return ok })
	switch {
	case c.Bootstrap && ok && !untouched(c, id, names):
		return id, false, fmt.Errorf("wal: %s: %w (of node %d): start it without bootstrap", c.Dir, ErrHistory, id.Node)
	case c.Bootstrap && !ok:
		id, err = bootstrap(c, names)
		return id, true, err
	case ok && !segments:
		return id, false, &CorruptError{File: filepath.Join(c.Dir, identityName),
			Reason: "the identity file exists, but all log segments are missing"}
	case ok:
		return id, false, id.check(c)
	case segments && !untouched(c, c.identity(), names): // otherwise a bootstrap was interrupted
		return id, false, &IdentityError{c.Dir, identityLost}
	}
	return id, false, fmt.Errorf("wal: %s: %w", c.Dir, ErrNotBootstrapped)
}

// identity returns the identity of a log that is created with c.
func (c *Config) identity() Identity {
	return Identity{Cluster: c.Cluster, Node: c.Node, Members: c.Members, Protocol: c.Protocol}
}

// bootstrap removes the leftovers of an interrupted bootstrap and creates a new log. The log exists once its identity
// file has been renamed into place. A crash before that leaves at most an empty first segment, which the next bootstrap
// replaces.
func bootstrap(c *Config, names []string) (Identity, error) {
	id := c.identity()
	for _, n := range names {
		if err := clearLeftover(c, id, n); err != nil {
			return id, err
		}
	}
	return id, makeLog(c, id)
}

// clearLeftover removes the named file if it is a leftover from an interrupted bootstrap. It returns ErrHistory if the
// file may be part of a log that was used.
func clearLeftover(c *Config, id Identity, name string) error {
	path := filepath.Join(c.Dir, name)
	_, spare := parseName(name, sparePrefix)
	switch seg, isSegment := parseName(name, segmentPrefix); {
	case isSegment && seg == 1 && unused(c.FS, path, id):
	case isSegment || spare || name == suspectName:
		return fmt.Errorf("wal: %s: %w: found %s", c.Dir, ErrHistory, name)
	case filepath.Ext(name) != tmpSuffix:
		return nil
	}
	if err := c.FS.Remove(path); err != nil {
		return fmt.Errorf("wal: bootstrap: %w", err)
	}
	return nil
}

// untouched reports whether nothing has been written to the log since it was created. It returns false for a log
// created by Rejoin, because that log replaces one that may have held votes.
func untouched(c *Config, id Identity, names []string) bool {
	for _, n := range names {
		if seg, ok := parseName(n, segmentPrefix); ok && seg != 1 || n == suspectName {
			return false
		}
	}
	return unused(c.FS, filepath.Join(c.Dir, segmentName(1)), id)
}

// unused reports whether the first segment holds only the records that it was created with.
func unused(fsys FS, path string, id Identity) bool {
	w, err := openWalker(fsys, path, 1, id, nil)
	if err != nil {
		return false
	}
	defer w.file.Close()
	end, err := w.walk(visitor{})
	return err == nil && !end.sealed && end.reason == "" && w.groups == 1 && len(w.later(w.off)) == 0 && w.err == nil
}

// Made reports whether Open created the log. It returns false if the log already existed, even if it had never been
// used.
func (l *Log) Made() bool { return l.made }

// Members returns the latest membership in the log, in ascending order. The caller must not modify the slice.
func (l *Log) Members() []wire.NodeID { return *l.members.Load() }

// Verdict returns the state in which Replay found the end of the log. It is valid only after Replay.
func (l *Log) Verdict() Verdict { return l.verdict }

// Err returns the fatal error that made the log unusable, or nil.
func (l *Log) Err() error {
	if e := l.sticky.Load(); e != nil {
		return *e
	}
	return nil
}

// fail records err as the log's fatal error, unless there already is one. It returns the recorded error.
func (l *Log) fail(err error) error {
	l.sticky.CompareAndSwap(nil, &err)
	return l.Err()
}

// failWrite returns a *FullError if err is transient. Otherwise it records err as the log's fatal error.
func (l *Log) failWrite(err error) error {
	if isTransient(err) {
		return &FullError{Err: err}
	}
	return l.fail(err)
}

// ready returns an error if the log has failed or is closed.
func (l *Log) ready() error {
	if err := l.Err(); err != nil {
		return err
	}
	switch l.state {
	case opened:
		panic("BUG: wal: the log is used before Replay")
	case closed:
		return ErrClosed
	}
	return nil
}

// start starts the background goroutines after a successful Replay.
func (l *Log) start() {
	l.state = running
	if l.c.Foreground {
		return
	}
	l.spareManager.start()
	if l.c.Policy.Mode == Interval {
		l.stopSync, l.syncDone = make(chan struct{}), make(chan struct{})
		go l.syncEvery(l.c.Policy.Every)
	}
}

// syncEvery runs the background sync loop of the Interval policy.
func (l *Log) syncEvery(every time.Duration) {
	defer close(l.syncDone)
	t := time.NewTicker(every)
	defer t.Stop()
	for {
		select {
		case <-l.stopSync:
			return
		case <-t.C:
			if l.Err() != nil || l.flush() != nil {
				return
			}
		}
	}
}

// Close stops the background goroutines, syncs any unsynced records regardless of the policy, and releases the lock. If
// the log has failed, Close still closes it and returns the fatal error. Further calls do nothing.
func (l *Log) Close() error {
	if l.state == closed {
		return nil
	}
	if l.stopSync != nil {
		close(l.stopSync)
		<-l.syncDone
	}
	l.spareManager.close()
	err := l.Err()
	if l.active.file != nil {
		if err == nil {
			err = l.flush()
		}
		err = errors.Join(err, l.active.file.Close())
	}
	if l.rotation != nil { // The switch to a new segment is unfinished. The next Replay completes it.
		err = errors.Join(err, l.rotation.file.Close())
	}
	l.state = closed
	l.groups.release()
	return errors.Join(err, l.lock.Close())
}

// Hold locks the log in dir without opening it, so that no node can start on it while a tool reads it. It returns
// ErrInUse or a file system error if it cannot take the lock.
func Hold(fsys FS, dir string) (io.Closer, error) { return lockDir(&Config{FS: fsys, Dir: dir}) }
