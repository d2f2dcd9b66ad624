package server

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/wire"
)

// A backup is a snapshot that a client downloads while the group keeps running. The client sends "backup SLOT" and
// receives the description of a snapshot that covers at least that slot. It then repeats "backup next" until the
// response is empty. The responses are the raw bytes of the snapshot file. A group that has applied nothing has no
// snapshot, and its description has slot 0 and size 0.
//
// The node does not know whether it is up to date. The client gets SLOT from a linearizable query.

// backupPollInterval is how often a backup checks whether its slot is applied and its snapshot is written.
const backupPollInterval = 5 * time.Millisecond

// Limits on backup requests in progress. Each request has a goroutine, and further requests get "busy".
const (
	BackupOpensMax  = 8 // "backup SLOT" requests per node; each connection is also limited to one
	backupChunksMax = 4 // "backup next" requests per connection
)

// requestCount counts requests in progress.
type requestCount struct{ n atomic.Int32 }

// enter counts a new request and returns true, or returns false if the limit has been reached.
func (r *requestCount) enter(limit int32) bool {
	if r.n.Add(1) > limit {
		r.leave()
		return false
	}
	return true
}

func (r *requestCount) leave() { r.n.Add(-1) }

// BackupsWaiting returns the number of "backup SLOT" requests in progress.
func (s *Server) BackupsWaiting() int { return int(s.backupOpens.n.Load()) }

// backupRead is a snapshot that a client is downloading.
type backupRead struct {
	opens, chunks requestCount
	closed        atomic.Bool // the client's connection has ended

	mu sync.Mutex
	s  snapshotter.Source
}

// open makes s the snapshot being downloaded and closes the previous one.
func (b *backupRead) open(s snapshotter.Source) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.s != nil {
		b.s.Close()
	}
	if b.s = s; b.closed.Load() && s != nil {
		s.Close()
		b.s = nil
	}
}

// close releases the snapshot when the client's connection ends.
func (b *backupRead) close() {
	b.closed.Store(true)
	b.open(nil)
}

// next returns the next chunk, which is empty at the end of the file. The lock serializes the reads of a client that
// pipelines its requests.
func (b *backupRead) next(size int) ([]byte, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.s == nil {
		return nil, errors.New("no backup has been started on this connection")
	}
	buf := make([]byte, min(b.s.Total(), uint64(size)))
	_, n, err := b.s.Next(buf)
	return buf[:n], err
}

// backup handles "backup SLOT", "backup next" and, if digest is set, "digest SLOT". It responds exactly once, through
// either reply (JSON) or chunk (raw bytes).
func (p *Port) backup(g Group, op string, digest bool, reply func(wire.Status, any), chunk func([]byte)) {
	refuse := func(s wire.Status, err error) { reply(s, map[string]string{"error": err.Error()}) }
	at, err := strconv.ParseUint(op, 10, 64)
	if err != nil && (op != "next" || digest) {
		refuse(wire.StatusInvalid, fmt.Errorf("backup %.20q: need a slot, or next", op))
		return
	}
	leave := p.admitBackup(op)
	if leave == nil {
		refuse(wire.StatusBusy, errors.New("too many backup requests are in progress: try again later"))
		return
	}
	size := cmp.Or(p.s.c.BackupChunkBytes, wire.ControlBytesMax)
	respond := func() {
		var data []byte
		var b any
		if op == "next" {
			data, err = p.copies.next(size)
		} else if digest {
			b, err = g.Digest(wire.Slot(at), p.pause)
		} else {
			b, err = p.openBackup(g, wire.Slot(at))
		}
		leave() // stop counting the request before replying, or the client's next one could get "busy"
		switch {
		case err != nil:
			refuse(wire.StatusInvalid, err)
		case op == "next":
			chunk(data)
		default:
			reply(wire.StatusOK, b)
		}
	}
	giveUp := func() {
		leave()
		refuse(wire.StatusClosed, errors.New("the node is stopping"))
	}
	work := func() {
		if op != "next" {
			respond()
			return
		}
		for !p.tryRespond(p.s.chunks, size, respond) {
			if !p.awaitReplyRoom(size) {
				giveUp()
				return
			}
		}
	}
	if !p.s.host.Go(work) {
		giveUp()
	}
}

// admitBackup counts a request against its limits, and returns the function to call when the request ends. It returns
// nil if a limit is reached.
func (p *Port) admitBackup(op string) (leave func()) {
	switch b := &p.copies; {
	case op == "next":
		if b.chunks.enter(backupChunksMax) {
			return b.chunks.leave
		}
	case b.opens.enter(1):
		if p.s.backupOpens.enter(BackupOpensMax) {
			return func() { p.s.backupOpens.leave(); b.opens.leave() }
		}
		b.opens.leave()
	}
	return nil
}

// openBackup starts the download of a snapshot that covers at least the given slot, and returns its description.
func (p *Port) openBackup(g Group, at wire.Slot) (any, error) {
	description, s, err := g.Backup(at, p.pause)
	if err == nil {
		p.copies.open(s)
	}
	return description, err
}

// pause waits for backupPollInterval, and reports whether the client still waits for its answer.
func (p *Port) pause() bool {
	select {
	case <-time.After(backupPollInterval):
		return !p.copies.closed.Load()
	case <-p.s.host.Stopping():
		return false
	}
}
