package raftkit

import (
	"context"

	"github.com/paxbench/paxbench/bench/peers/peer"
	"github.com/paxbench/paxbench/internal/await"
)

// readRound is one ReadIndex. All reads that arrive before it begins share it, as in etcd's server.
type readRound struct {
	done chan struct{}
	err  error // valid once done is closed
}

// reader runs one round at a time.
func (r *Replica[M, E, H]) reader() {
	for awake(r.readWanted, r.stop) {
		round := r.nextRound.Swap(&readRound{done: make(chan struct{})})
		round.err = r.confirm()
		close(round.done)
	}
}

// Read implements peer.Callee. The query runs in the caller's goroutine. Close must not be called meanwhile.
func (r *Replica[M, E, H]) Read(_ context.Context, o *peer.Op) error {
	round := r.nextRound.Load()
	await.Offer(r.readWanted, struct{}{})
	<-round.done
	o.Buffer = r.machine.Query(o.Buffer[:0], o.Payload)
	return round.err
}
