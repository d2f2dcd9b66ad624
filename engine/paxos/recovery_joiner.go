package paxos

// The groups of a node share one log, so all of them recover when it is lost. That includes the groups that had yet to add
// the node. Their members do not answer a non-member, and their leaders cannot add a node that is recovering. Such a replica
// has no votes to recover, and only needs proof of that.

// NeverMember tells the replica that the group has never had it as a member. A quorum must have confirmed that since the
// replica started, after any proposed change was decided. The replica is then where a new node is after its invitation, so
// it ends its recovery without replies.
func (r controls) NeverMember() {
	r.begin()
	rc := &r.recovery
	if !rc.c.Join || !rc.lostVotes() || rc.state.lsn != 0 || rc.members.voters.has(rc.self) {
		return
	}
	rc.neverMember = true
	if rc.state.attempt != 0 { // the peers that know this number ignore the messages of an earlier one
		rc.incarnations.set(rc.self, rc.state.attempt)
	}
	rc.promises.drop()
	rc.state.lsn = rc.acceptor.renew()
}
