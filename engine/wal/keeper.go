package wal

import (
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

// keeper has the spare segments: it makes one ahead of need, when the log's owner asks for it, and turns segments nobody needs into spares. Making one
// and removing one wait for the disk: a goroutine does both, so that the log's owner
// waits only if it fills segments faster than they can be made. With Config.Foreground the owner does it.
//
// Nothing depends on what it does, so a full disk or missing file descriptors do not end the log here: it tries again.
type keeper struct {
	l *Log

	mu      sync.Mutex
	changed *sync.Cond
	spares  []spare // durable as files
	want    int64   // the size of a spare to be made; 0: none
	freed   []segment
	renamed []spare // freed segments under names of spares, which are not durable yet
	serial  uint64  // of the last spare's name
	idle    bool    // no spare can be made for now: the disk is full, or the log has failed
	resting bool    // segments could not be given up; they are tried again soon
	started bool
	closed  bool
	done    chan struct{}
}

// spare is the file of a spare segment.
type spare struct {
	name string
	size int64
	used bool // it was a segment, so its blocks have been written
}

func newKeeper(l *Log) *keeper {
	k := &keeper{l: l, done: make(chan struct{})}
	k.changed = sync.NewCond(&k.mu)
	return k
}

func (k *keeper) start() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.started = true
	go k.run()
}

// close ends the goroutine after the step it is at. Segments still to be recycled stay where they are: replay knows
// that they are not needed.
func (k *keeper) close() {
	k.mu.Lock()
	k.closed = true
	k.changed.Broadcast()
	started := k.started
	k.mu.Unlock()
	if started {
		<-k.done
	}
}

func (k *keeper) run() {
	defer close(k.done)
	for {
		k.mu.Lock()
		for !k.closed && !k.givingUp() && (k.want == 0 || k.idle) {
			k.changed.Wait()
		}
		closed, turn := k.closed, k.givingUp()
		k.mu.Unlock()
		switch {
		case closed:
			return
		case !turn:
			k.make()
		case k.turn() != nil:
			k.rest()
		}
	}
}

// givingUp reports whether segments wait to become spares. mu is held.
func (k *keeper) givingUp() bool { return len(k.freed)+len(k.renamed) > 0 }

// keeperPause is how long the goroutine waits before it tries again what failed for a reason that passes.
const keeperPause = 100 * time.Millisecond

// rest lets keeperPause go by. The owner does not wait for a spare meanwhile: it makes what it must have, and so tells its
// node what is missing.
func (k *keeper) rest() {
	k.setResting(true)
	timer := time.AfterFunc(keeperPause, func() { k.setResting(false) })
	defer timer.Stop()
	k.mu.Lock()
	defer k.mu.Unlock()
	for k.resting && !k.closed {
		k.changed.Wait()
	}
}

func (k *keeper) setResting(on bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.resting = on
	k.changed.Broadcast()
}

// ask has a spare of this size made, unless there is one.
func (k *keeper) ask(size int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.wish(size)
}

// wish is ask. mu is held.
func (k *keeper) wish(size int64) {
	if k.find(size) < 0 && k.want != size {
		k.want = size
		k.changed.Broadcast()
	}
}

// find returns which spare has this size; -1: none. mu is held.
func (k *keeper) find(size int64) int {
	return slices.IndexFunc(k.spares, func(s spare) bool { return s.size == size })
}

// claim returns a spare of this size, which is then the caller's; without a name if there is none and the caller must make one.
func (k *keeper) claim(size int64) spare {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.started {
		k.wish(size)
	}
	for k.started && k.find(size) < 0 && !k.idle && !k.resting && !k.closed {
		k.changed.Wait()
	}
	if !k.started && k.givingUp() {
		k.mu.Unlock()
		_ = k.turn() // the log keeps the error if it is final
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

// recycle takes over segments that nobody needs. Their going must be durable on record already.
func (k *keeper) recycle(freed []segment) error {
	k.mu.Lock()
	k.freed = append(k.freed, freed...)
	started := k.started
	k.changed.Broadcast()
	k.mu.Unlock()
	if started {
		return nil
	}
	if err := k.turn(); k.l.Err() != nil {
		return err
	}
	return nil
}

// turn makes spares of the freed segments, as many as may be kept, and removes the others. A segment is published as a spare
// only after the directory sync: were it reused before, a crash could bring its old name back with another segment's content
// in it. Replay would not look inside, as the name is below the oldest segment needed, but an operator might.
//
// After an error that passes, what is left to do is done by the next call.
func (k *keeper) turn() error {
	err := k.giveUp()
	if err == nil {
		err = syncDir(k.l.c.FS, k.l.c.Dir)
	}
	if err != nil {
		err = fmt.Errorf("wal: give up old segments: %w", err)
		if !mayPass(err) {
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

// giveUp renames or removes the freed segments.
func (k *keeper) giveUp() error {
	fsys, dir := k.l.c.FS, k.l.c.Dir
	for {
		k.mu.Lock()
		if len(k.freed) == 0 {
			k.mu.Unlock()
			return nil
		}
		s, kept := k.freed[0], len(k.spares)+len(k.renamed)
		k.mu.Unlock() // to remove a large file may take long
		from, name := filepath.Join(dir, segmentName(s.id)), ""
		var err error
		if kept >= k.l.c.SparesMax || s.size != k.l.c.SegmentBytes {
			err = fsys.Remove(from)
			k.l.stats.removed.Add(1)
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
		}
		k.mu.Unlock()
	}
}

// make makes a spare ahead of need. If there is no room, or no file descriptor, no other is tried until segments were given up or
// the owner has made one, so as not to take the last of it from the owner, who makes what it must have.
func (k *keeper) make() {
	fsys, dir := k.l.c.FS, k.l.c.Dir
	k.mu.Lock()
	size := k.want
	k.mu.Unlock()
	if size == 0 {
		return // the owner has given one back meanwhile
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
			_ = fsys.Remove(path + tmpSuffix) // else the next replay clears it away
		}
	}
	if mayPass(err) {
		k.mu.Lock()
		k.idle = true
		k.changed.Broadcast()
		k.mu.Unlock()
		return
	}
	if err != nil {
		k.fail(fmt.Errorf("wal: make a spare segment: %w", err))
		return
	}
	k.l.stats.created.Add(1)
	k.publish([]spare{{name: name, size: size}})
}

// room says that the owner found room for a segment: so spares can be made again.
func (k *keeper) room() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.idle && k.l.Err() == nil {
		k.idle = false
		k.changed.Broadcast()
	}
}

func (k *keeper) publish(spares []spare) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, s := range spares {
		k.l.stats.size.Add(s.size)
		if s.size == k.want {
			k.want = 0
		}
	}
	k.spares = append(k.spares, spares...)
	k.idle = false
	k.l.stats.spare.Add(int64(len(spares)))
	k.changed.Broadcast()
}

// fail ends the log, and with it the making of spares.
func (k *keeper) fail(err error) error {
	err = k.l.fail(err)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.idle, k.freed, k.renamed = true, nil, nil // the next replay finds the segments
	k.changed.Broadcast()
	return err
}
