package paxos

import (
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// reads queues linearizable reads until a quorum has answered a confirmation round that started after they arrived. The
// mode sends the rounds.
type reads struct {
	*env
	mode readMode

	queue     []pendingRead
	roundOpen bool // a confirmation request is already queued in this Output, and new reads can share it
}

// readMode is the part of the mode that the reads type uses.
type readMode interface {
	confirms(answered nodeSet) bool // reports whether replies from these nodes confirm a read
	readSlot() wire.Slot            // returns the slot to apply before serving a read whose slot field is 0
}

// pendingRead is a read that is waiting for a quorum to answer its confirmation round.
type pendingRead struct {
	token uint64
	slot  wire.Slot // slot to apply before serving the read; if 0, readSlot picks it after confirmation
	round uint64    // the confirmation round that the read waits for

	follower wire.NodeID // the node that has asked for a read index (read_index.go), or 0 for a read of our own
	ballot   wire.Ballot // our ballot, if follower is set
}

// Read starts a linearizable read. The result appears in Output().Reads with the same token, and names the slot that
// must be applied before the read is served. That slot is the end of the current chosen prefix, so it covers every
// write acknowledged so far.
//
// Before it releases the result, the leader asks a quorum to confirm that they have promised no higher ballot. Their
// replies prove that no other leader had a value chosen before this call. Reads in the same Output share one such
// round. (This is ReadIndex from Ongaro's Raft thesis, section 6.4. Chubby's master reads use a lease instead of the
// round.)
//
// In ModeBasic and ModeFast, the replica instead asks a quorum for their highest voted slot. See perSlot.readSlot.
func (r *Replica) Read(token uint64) Outcome {
	r.begin()
	return r.mode.read(token)
}

// await queues a read. The read is confirmed immediately if this replica is a quorum by itself.
func (rs *reads) await(q pendingRead) {
	rs.queue = append(rs.queue, q)
	if rs.mode.confirms(nodeSet(0).with(rs.self)) || plant.Is(plant.ReadUnconfirmed) {
		rs.confirm()
	}
}

// confirm releases the reads of every round that a quorum, counting this replica, has answered. It returns the nodes
// that confirmed the last of those reads, or the empty set if it released none.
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
			break // later reads in the queue wait for the same round or a later one
		}
		if q.slot == 0 {
			q.slot = rs.mode.readSlot()
		}
		if q.follower != 0 {
			rs.send(q.follower, &wire.Message{Kind: wire.KindReadIndexAck, Ballot: q.ballot, Slot: q.slot, Round: q.token}, 0)
		} else {
			rs.out.Reads = append(rs.out.Reads, ReadReady{Token: q.token, Slot: q.slot, OK: true})
		}
		n, by = n+1, answered
	}
	rs.queue = append(rs.queue[:0], rs.queue[n:]...)
	return by
}

// fail fails every waiting read.
func (rs *reads) fail() {
	for _, q := range rs.queue {
		if q.follower == 0 { // a follower fails its reads when it notices the change of leader
			rs.out.Reads = append(rs.out.Reads, ReadReady{Token: q.token})
		}
	}
	rs.queue = rs.queue[:0]
}
