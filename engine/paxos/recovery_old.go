package paxos

import (
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// Below RecoveryLevel, a member may not follow the rules of recovery_quorum.go. A node then recovers only while the voters
// are the initial ones.

// changeForbidsRecovery reports whether a membership change has made recovery impossible.
func (ms *membership) changeForbidsRecovery() bool {
	return remedy.Situation{Level: ms.level, Changed: ms.changed()}.ChangeForbidsRecovery()
}

// mayAnswer reports whether this replica may reply to a recovery request. Below RecoveryLevel, it must know of no change,
// and must know the configuration of every slot that it has voted in.
//
// That is safe even if some replying nodes are unaware of a change. Let C be the configuration after the first change,
// and suppose that the recovering node X lost a vote in a slot that C decides. C differs from the initial configuration
// by one node, so some other node Y in that vote's quorum is also in the recovery quorum. If Y voted before the
// recovery request arrived, it knew of C and did not reply. If Y votes afterwards, case 2 of the safety argument
// applies. A second change must be chosen by a quorum of C, so the same reasoning covers it. Adding read replicas does
// not change the quorums. If voters were added and removed again, a node that replies has either learned every slot
// that they decided, and X learns those slots from it, or has voted in none of them.
func (rc *recovery) mayAnswer() bool {
	if rc.level >= RecoveryLevel && !rc.mayRollBack || rc.members.fixed || len(rc.c.Auxiliary) > 0 {
		return true
	}
	return !rc.members.changed() && rc.log.last() <= rc.learner.chosen+wire.Slot(rc.c.Alpha)
}
