package diskkv

import (
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"
)

// An evictor keeps a database's memory map from filling the process's resident memory. Every page that bbolt has read
// stays mapped until the machine runs short of memory, so without it a node would appear as large as its state.
// Evicted pages stay in the kernel's cache, and cost only a minor fault when they are read again.
type evictor struct {
	db      *bbolt.DB
	touched atomic.Bool   // the map was read since the last check
	writing atomic.Bool   // a write, which also reads the map, is in progress
	wake    chan struct{} // signalled when touched becomes true, so that an idle database needs no timer
	stop    chan struct{}
	done    chan struct{}
}

const (
	mappedBytesMax = 128 << 20 // for all files of the process together
	evictInterval  = 5 * time.Millisecond
)

func newEvictor(db *bbolt.DB) *evictor {
	e := &evictor{db: db, wake: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{})}
	go e.run()
	return e
}

func (e *evictor) touch() {
	if !e.touched.Load() && !e.touched.Swap(true) {
		select {
		case e.wake <- struct{}{}:
		default:
		}
	}
}

func (e *evictor) run() {
	defer close(e.done)
	for {
		select {
		case <-e.stop:
			return
		case <-e.wake:
		}
		for e.touched.Swap(false) || e.writing.Load() {
			time.Sleep(evictInterval)
			if mappedBytes() > mappedBytesMax {
				// The transaction keeps the map in place. A failure only leaves the pages resident.
				_ = e.db.View(func(tx *bbolt.Tx) error { return unmapPages(e.db.Info().Data, tx.Size()) })
			}
		}
	}
}

func (e *evictor) close() {
	close(e.stop)
	<-e.done
}
