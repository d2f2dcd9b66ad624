package raftkit

import (
	"errors"
	"math"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/bench/peers/peer"
)

var errReads = errors.New("raftkit: closed with the read in flight")

// reads batches linearizable reads. All waiting reads share one ReadIndex, as in etcd's server.
type reads struct {
	box   *batching.Mailbox[*peer.Op]
	ended chan struct{}
}

// newReads starts serving reads from m. confirm must block until m reflects every command that was acknowledged before
// confirm was called.
func newReads(m *peer.Machine, confirm func() error) *reads {
	r := &reads{box: batching.NewMailbox[*peer.Op](math.MaxInt, math.MaxInt), ended: make(chan struct{})}
	go r.run(m, confirm)
	return r
}

func (r *reads) run(m *peer.Machine, confirm func() error) {
	defer close(r.ended)
	var ops []*peer.Op
	for range r.box.Wait() {
		if ops = r.box.Swap(ops); r.box.Closed() {
			finish(ops, errReads)
			return
		}
		if len(ops) > 0 {
			err := confirm()
			for range ops {
				m.Commands()
			}
			finish(ops, err)
		}
	}
}

func finish(ops []*peer.Op, err error) {
	now := peer.Now()
	for _, o := range ops {
		o.Complete(now, err)
	}
}

// Read implements peer.Reader.
func (r *reads) Read(o *peer.Op) {
	if !r.box.PutUrgent(o) {
		o.Complete(peer.Now(), errReads)
	}
}

// close fails the waiting reads and stops the goroutine. It does not interrupt a call to confirm, so the caller must
// make sure that one returns.
func (r *reads) close() {
	finish(r.box.Close(), errReads)
	<-r.ended
}
