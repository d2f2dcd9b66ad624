package snapshotter

import (
	"errors"
	"io"
	"io/fs"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// Source yields the bytes of a snapshot file in order. *snapshot.Sender and *Stream implement it.
type Source interface {
	Slot() wire.Slot
	Total() uint64
	Next(buf []byte) (offset uint64, n int, err error) // n is 0 at the end
	Close() error
}

// Stream is a snapshot that takes no disk space. The state is encoded twice, because a backup begins with its size. A
// Stream keeps other snapshots waiting and garbage alive for as long as its reader takes, so a file is preferred.
type Stream struct {
	ready chan struct{} // closed once the next three fields are set
	slot  wire.Slot
	total uint64
	err   error

	r      *io.PipeReader
	w      *io.PipeWriter
	closed atomic.Bool
	offset uint64
}

// NewStream returns a Stream to pass to Keeper.Offer. The caller must close it.
func NewStream() *Stream {
	r, w := io.Pipe()
	return &Stream{ready: make(chan struct{}), r: r, w: w}
}

// Ready reports whether the methods of Source may be called, or else returns why they never may.
func (s *Stream) Ready() (bool, error) {
	if !await.Closed(s.ready) {
		return false, nil
	}
	return s.err == nil, s.err
}

func (s *Stream) Slot() wire.Slot { return s.slot }
func (s *Stream) Total() uint64   { return s.total }

func (s *Stream) Next(buf []byte) (offset uint64, n int, err error) {
	offset = s.offset
	n, err = io.ReadFull(s.r, buf[:min(uint64(len(buf)), s.total-offset)])
	s.offset += uint64(n)
	return offset, n, err
}

func (s *Stream) Close() error {
	s.closed.Store(true)
	return s.r.Close()
}

// LacksRoom reports whether a store's next snapshot might not fit on the disk, or would take some of the reserve.
func (k *Keeper) LacksRoom() bool {
	free := k.free()
	needed := int64(k.Room(uint64(k.nextSize()))) + k.reserve.Load()
	return k.store != nil && free != UnknownSpace && free < needed
}

// Offer makes a store's next snapshot go to s instead of a file. It returns false if another Stream is waiting. The
// store's view must write the same bytes each time.
func (k *Keeper) Offer(s *Stream) bool { return k.store.stream.CompareAndSwap(nil, s) }

// Withdraw undoes Offer, unless the snapshot has begun.
func (k *Keeper) Withdraw(s *Stream) { k.store.stream.CompareAndSwap(s, nil) }

// Offered reports whether s still waits for a snapshot to begin.
func (k *Keeper) Offered(s *Stream) bool { return k.store.stream.Load() == s }

// takeStream returns the Stream for the snapshot that begins, or nil. A store that has lost its files needs a real snapshot.
func (k *Keeper) takeStream() *Stream {
	if k.store.keepLog {
		return nil
	}
	s := k.store.stream.Swap(nil)
	k.store.streaming.Store(s)
	return s
}

// AbortStream ends the Stream that is being written, if there is one.
func (k *Keeper) AbortStream() {
	if k.store == nil {
		return
	}
	if s := k.store.streaming.Swap(nil); s != nil {
		s.closed.Store(true)
		s.w.CloseWithError(errStreamAborted)
	}
}

var (
	errStreamAborted = errors.New("engine: the node has ended the backup to free space or to save its state: try again")
	errStreamIdle    = errors.New("engine: the backup was not read for a minute")
	errStreamChanged = errors.New("engine: the snapshot's size has changed: try again")
)

// runStream takes the place of run.
func (j *Job) runStream() {
	k := j.k
	s := j.stream
	defer func() { <-k.busy }()
	defer j.body.Release()
	size, err := j.encodeTo(func(p []byte) (int, error) {
		if s.closed.Load() {
			return 0, errStreamAborted
		}
		return len(p), nil
	})
	s.slot = j.meta.Slot
	s.total = uint64(size)
	s.err = err
	close(s.ready)
	if err == nil {
		err = j.sendStream()
	}
	if errors.Is(err, api.ErrStoreFailed) {
		k.Fail(err)
	}
}

// sendStream writes the snapshot to the Stream's reader, until that stalls or the node stops.
func (j *Job) sendStream() error {
	s := j.stream
	idle := time.NewTimer(snapshotIdle)
	defer idle.Stop()
	sent := make(chan struct{})
	defer close(sent)
	go func() {
		select {
		case <-idle.C:
			s.w.CloseWithError(errStreamIdle)
		case <-j.k.host.Stopping():
			s.w.CloseWithError(ErrStopping)
		case <-sent:
		}
	}()
	left := int64(s.total)
	_, err := j.encodeTo(func(p []byte) (int, error) {
		left -= int64(len(p))
		if left < 0 {
			return 0, errStreamChanged
		}
		idle.Reset(snapshotIdle)
		defer idle.Stop()
		return s.w.Write(p)
	})
	if err == nil && left != 0 {
		err = errStreamChanged
	}
	s.w.CloseWithError(err)
	return err
}

// encodeTo passes the bytes of the snapshot's file to write.
func (j *Job) encodeTo(write func([]byte) (int, error)) (size int64, err error) {
	_, size, err = snapshot.Write(sinkFS{write: write}, "", j.meta, func(w io.Writer) error {
		return j.body.Encode(&writer{Writer: w, k: j.k, nowhere: true})
	})
	return size, err
}

// sinkFS is as much of a file system and its one file as snapshot.Write uses.
type sinkFS struct {
	snapshot.FS
	snapshot.FileHandle
	write func([]byte) (int, error)
}

func (s sinkFS) Create(string) (snapshot.FileHandle, error) { return s, nil }
func (s sinkFS) WriteAt(p []byte, _ int64) (int, error)     { return s.write(p) }
func (sinkFS) Open(string) (snapshot.FileHandle, error)     { return nil, fs.ErrNotExist }
func (sinkFS) Rename(_, _ string) error                     { return nil }
func (sinkFS) Remove(string) error                          { return nil }
func (sinkFS) SyncDir(string) error                         { return nil }
func (sinkFS) Sync() error                                  { return nil }
func (sinkFS) Close() error                                 { return nil }
