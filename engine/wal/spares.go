package wal

import (
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

// spareManager manages the spares, which are files that are ready to become the next segment. It creates a spare in
// advance when the log asks for one, and turns segments that are no longer needed into spares. Creating and removing
// files is slow, so a background goroutine does this work. Appends wait only if they fill segments faster than spares
// can be created. With Config.Foreground, the goroutine that calls the log does the work instead.
//
// Spares are only an optimization. A transient error, such as a full disk, therefore does not fail the log, and the
// operation is retried later.
type spareManager struct {
	l *Log

	mu      sync.Mutex
	changed *sync.Cond
	spares  []spare // spares that are ready for use
	want    int64   // size of the spare to create next, or 0 if none is wanted
	asked   int64   // the size that the log has last asked for
	freed   []segment
	renamed []spare // obsolete segments that were renamed to spares and await a directory sync
	serial  uint64  // the number in the newest spare's file name
	blocked bool    // stop creating spare files, because the disk is full or the log has failed
	paused  bool    // waiting to retry after a failure to recycle segments
	started bool
	closed  bool
	done    chan struct{}
}

// spare describes a spare segment file.
type spare struct {
	name string
	size int64
	used bool // the file is a former segment, so its blocks have already been written
}

func newSpareManager(l *Log) *spareManager {
	k := &spareManager{l: l, done: make(chan struct{})}
	k.changed = sync.NewCond(&k.mu)
	return k
}

func (k *spareManager) start() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.started = true
	go k.run()
}

// close stops the goroutine once its current step is done. Obsolete segments that have not been recycled stay on disk,
// and the next Replay recognizes them as obsolete.
func (k *spareManager) close() {
	k.mu.Lock()
	k.closed = true
	k.changed.Broadcast()
	started := k.started
	k.mu.Unlock()
	if started {
		<-k.done
	}
}

func (k *spareManager) run() {
	defer close(k.done)
	for {
		k.mu.Lock()
		for !k.closed && !k.hasFreed() && (k.want == 0 || k.blocked) {
			k.changed.Wait()
		}
		closed, freed := k.closed, k.hasFreed()
		k.mu.Unlock()
		switch {
		case closed:
			return
		case !freed:
			k.make()
		case k.recycleFreed() != nil:
			k.pause()
		}
	}
}

// hasFreed reports whether any obsolete segments are waiting to be recycled. The caller must hold mu.
func (k *spareManager) hasFreed() bool { return len(k.freed)+len(k.renamed) > 0 }

// spareRetryDelay is how long the background goroutine waits before it retries after a transient error.
const spareRetryDelay = 100 * time.Millisecond

// pause blocks the background goroutine for spareRetryDelay. If the log needs a new segment during the pause, it
// creates the file itself instead of waiting for a spare. Any error then reaches the log's caller.
func (k *spareManager) pause() {
	k.setPaused(true)
	timer := time.AfterFunc(spareRetryDelay, func() { k.setPaused(false) })
	defer timer.Stop()
	k.mu.Lock()
	defer k.mu.Unlock()
	for k.paused && !k.closed {
		k.changed.Wait()
	}
}

func (k *spareManager) setPaused(on bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.paused = on
	k.changed.Broadcast()
}

// ask requests a spare of the given size, unless one already exists. It does not wait.
func (k *spareManager) ask(size int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.askLocked(size)
}

// askLocked is like ask, but the caller must hold mu.
func (k *spareManager) askLocked(size int64) {
	k.asked = size
	if k.find(size) < 0 && k.want != size {
		k.want = size
		k.changed.Broadcast()
	}
}

// find returns the index of a spare of the given size, or -1 if there is none. The caller must hold mu.
func (k *spareManager) find(size int64) int {
	return slices.IndexFunc(k.spares, func(s spare) bool { return s.size == size })
}

// claim hands a spare of the given size over to the caller, waiting if one is being created. If none is available, it
// returns the zero spare, and the caller must create the file itself.
func (k *spareManager) claim(size int64) spare {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.started {
		k.askLocked(size)
	}
	for k.started && k.find(size) < 0 && !k.blocked && !k.paused && !k.closed {
		k.askLocked(size) // LimitSegments may have removed it
		k.changed.Wait()
	}
	if !k.started && k.hasFreed() {
		k.mu.Unlock()
		_ = k.recycleFreed() // The error can be ignored here, because Log.Err returns it if it is fatal.
		k.mu.Lock()
	}
	i := k.find(size)
	if i < 0 {
		return spare{}
	}
	s := k.spares[i]
	k.spares = slices.Delete(k.spares, i, i+1)
	k.l.stats.spare.Add(-1)
	k.l.stats.size.Add(-s.size)
	return s
}

// recycle takes ownership of obsolete segments. The log must already have durably recorded that they are obsolete.
func (k *spareManager) recycle(freed []segment) error {
	k.mu.Lock()
	k.freed = append(k.freed, freed...)
	started := k.started
	k.changed.Broadcast()
	k.mu.Unlock()
	if started {
		return nil
	}
	if err := k.recycleFreed(); k.l.Err() != nil {
		return err
	}
	return nil
}

// recycleFreed turns obsolete segments into spares, up to Config.SparesMax, and removes the remaining ones. A spare
// becomes available only after the directory has been synced. If it were reused earlier, a crash could leave new
// content under the old segment name. Replay would ignore that file, but it could mislead an operator.
//
// After a transient error, the next call finishes the work.
func (k *spareManager) recycleFreed() error {
	err := k.retireFreed()
	if err == nil {
		err = syncDir(k.l.c.FS, k.l.c.Dir)
	}
	if err != nil {
		err = fmt.Errorf("wal: recycle obsolete segments: %w", err)
		if !isTransient(err) {
			err = k.fail(err)
		}
		return err
	}
	k.mu.Lock()
	spares := k.renamed
	k.renamed = nil
	k.mu.Unlock()
	k.l.stats.recycled.Add(uint64(len(spares)))
	k.publish(spares)
	return nil
}

// retireFreed renames each obsolete segment to a spare, or removes it.
//
// Removing gigabytes takes seconds, and the log must not wait that long for its next segment. In the background,
// retireFreed therefore returns before a removal unless that is its first step, so that the new spares become available.
func (k *spareManager) retireFreed() error {
	fsys, dir := k.l.c.FS, k.l.c.Dir
	for first := true; ; first = false {
		k.mu.Lock()
		if len(k.freed) == 0 {
			k.mu.Unlock()
			return nil
		}
		s, kept := k.freed[0], len(k.spares)+len(k.renamed)
		background := k.started
		k.mu.Unlock() // removing a large file can be slow, so do it without the lock
		from, name := filepath.Join(dir, segmentName(s.id)), ""
		var err error
		if !k.l.keepsSpare(s.size, kept) {
			if background && !first {
				return nil
			}
			err = fsys.Remove(from)
		} else {
			k.serial++
			name = spareName(k.serial)
			err = fsys.Rename(from, filepath.Join(dir, name))
		}
		if err != nil {
			return err
		}
		k.mu.Lock()
		k.freed = k.freed[1:]
		if name != "" {
			k.renamed = append(k.renamed, spare{name: name, size: s.size, used: true})
		} else {
			k.l.stats.removed.Add(1)
		}
		k.mu.Unlock()
	}
}

// make creates the requested spare file. After a transient error, such as a full disk, it stops creating spares. This
// leaves the remaining space and file descriptors for the segments that the log needs immediately. Spares are created
// again once an old segment has been recycled, or the log has created a segment file itself.
func (k *spareManager) make() {
	fsys, dir := k.l.c.FS, k.l.c.Dir
	k.mu.Lock()
	size := k.want
	k.mu.Unlock()
	if size == 0 {
		return // a spare of the wanted size became available in the meantime
	}
	k.serial++
	name := spareName(k.serial)
	path := filepath.Join(dir, name)
	f, err := createZeroed(fsys, path+tmpSuffix, size)
	if err == nil {
		err = f.Close()
	}
	if err == nil {
		if err = fsys.Rename(path+tmpSuffix, path); err != nil {
			_ = fsys.Remove(path + tmpSuffix) // best effort: the next Replay removes a leftover file
		}
	}
	if isTransient(err) {
		k.mu.Lock()
		k.blocked = true
		k.changed.Broadcast()
		k.mu.Unlock()
		return
	}
	if err != nil {
		k.fail(fmt.Errorf("wal: create a spare segment: %w", err))
		return
	}
	k.l.stats.created.Add(1)
	k.publish([]spare{{name: name, size: size}})
}

// unblock allows spare files to be created again. The log calls it after it has successfully created a segment file
// itself.
func (k *spareManager) unblock() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.blocked && k.l.Err() == nil {
		k.blocked = false
		k.changed.Broadcast()
	}
}

func (k *spareManager) publish(spares []spare) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, s := range spares {
		k.l.stats.size.Add(s.size)
		if s.size == k.want {
			k.want = 0
		}
	}
	k.spares = append(k.spares, spares...)
	k.blocked = false
	k.l.stats.spare.Add(int64(len(spares)))
	k.changed.Broadcast()
}

// fail records err as the log's fatal error and stops all work on spare files.
func (k *spareManager) fail(err error) error {
	err = k.l.fail(err)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.blocked, k.freed, k.renamed = true, nil, nil // the next Replay finds these files again
	k.changed.Broadcast()
	return err
}
