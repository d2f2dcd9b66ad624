package raftkit

import (
	"sync"

	"github.com/paxbench/paxbench/bench/peers/peer"
)

// pending is a queue of the operations in flight, in log order. A leader applies its entries in the order in which it
// appended them, so entries need no IDs and no map is required. An entry whose term differs from the first batch's term
// was not proposed by this node.
type pending struct {
	mu      sync.Mutex
	batches []pendingBatch
	current pendingBatch // the batch that the applier is consuming
}

type pendingBatch struct {
	term uint64
	ops  []*peer.Op
}

// add queues operations that were proposed in the given term, in order. It copies ops.
func (p *pending) add(term uint64, ops []*peer.Op) {
	b := pendingBatch{term: term, ops: append([]*peer.Op(nil), ops...)}
	p.mu.Lock()
	p.batches = append(p.batches, b)
	p.mu.Unlock()
}

// next returns the operation for the next applied entry, which has the given term. It returns nil if this node did not
// propose the entry.
func (p *pending) next(term uint64) *peer.Op {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.current.ops) == 0 {
		if len(p.batches) == 0 {
			return nil
		}
		p.current = p.batches[0]
		p.batches[0] = pendingBatch{}
		p.batches = p.batches[1:]
	}
	if p.current.term != term {
		return nil
	}
	o := p.current.ops[0]
	p.current.ops = p.current.ops[1:]
	return o
}

// fail completes all pending operations with err.
func (p *pending) fail(err error) {
	p.mu.Lock()
	all := append([]pendingBatch{p.current}, p.batches...)
	p.current, p.batches = pendingBatch{}, nil
	p.mu.Unlock()
	for _, b := range all {
		fail(b.ops, err)
	}
}

func fail(ops []*peer.Op, err error) {
	for _, o := range ops {
		o.Complete(peer.Now(), err)
	}
}
