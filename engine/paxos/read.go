package paxos

import (
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// reads holds linearizable reads until a quorum has answered a question that was asked after them. The mode asks.
type reads struct {
	*env
	mode readMode

	queue     []pendingRead
	roundOpen bool // the current output has a question, which further reads can share
}

// readMode is what reads need of the mode.
type readMode interface {
	confirms(answered nodeSet) bool // whether the answers of these nodes are enough
	readSlot() wire.Slot            // for a confirmed read that has no slot yet
}

// pendingRead is a read that waits for answers to a question that was asked after it.
type pendingRead struct {
	token uint64
	slot  wire.Slot // whose state is fresh enough; 0: the last one that a quorum has voted in by then
	round uint64    // of questions
}

// Read asks for a slot whose applied state is fresh enough for a linearizable read. The slot is the chosen prefix at
// this moment: every write acknowledged so far is in it. The read may be answered once a quorum, asked after this
// moment, says that it has promised nothing higher; so no other leader can have chosen anything by then. Reads of one
// output share a round. token comes back in Output().Reads. (Ongaro's thesis, section 6.4, describes the same for Raft;
// for Paxos, Chubby's master reads are the case with a lease instead of the round.)
//
// Where any node proposes, a quorum is asked how far it has voted: see readSlot.
func (r *Replica) Read(token uint64) Outcome {
	r.begin()
	return r.mode.read(token)
}

// await queues a read. It is answered at once if this replica is a quorum by itself.
func (rs *reads) await(q pendingRead) {
	rs.queue = append(rs.queue, q)
	if rs.mode.confirms(nodeSet(0).with(rs.self)) || plant.Is(plant.ReadUnconfirmed) {
		rs.confirm()
	}
}

// confirm answers the reads of every round that enough nodes, this replica included, have answered. It returns the nodes that
// confirmed the last of them; 0: no read was answered.
func (rs *reads) confirm() (by nodeSet) {
	n := 0
	for _, q := range rs.queue {
		answered := nodeSet(0).with(rs.self)
		for i := range rs.peers {
			if i != rs.self && rs.peers[i].round >= q.round {
				answered = answered.with(i)
			}
		}
		if !rs.mode.confirms(answered) && !plant.Is(plant.ReadUnconfirmed) {
			break // rounds only grow along the queue
		}
		if q.slot == 0 {
			q.slot = rs.mode.readSlot()
		}
		rs.out.Reads = append(rs.out.Reads, ReadReady{Token: q.token, Slot: q.slot, OK: true})
		n, by = n+1, answered
	}
	rs.queue = append(rs.queue[:0], rs.queue[n:]...)
	return by
}

// fail fails every waiting read.
func (rs *reads) fail() {
	for _, q := range rs.queue {
		rs.out.Reads = append(rs.out.Reads, ReadReady{Token: q.token})
	}
	rs.queue = rs.queue[:0]
}
