package paxos

import "github.com/paxbench/paxbench/internal/base/feature"

// RecoveryLevel is the level from which a replica recovers lost votes after any membership history, and in a cluster of two.
const RecoveryLevel = feature.Recovery

// SetLevel tells the replica the cluster's level, which says what the builds of all members support. It is 0 until the
// first call. A program whose members all run this build may pass 3.
func (r *Replica) SetLevel(level int) { r.level = level }

// SetMayRollBack says whether a member could still return to a build below RecoveryLevel. While it could, the replica
// follows the rules of its level, but helps no recovery that depends on all members following them.
func (r *Replica) SetMayRollBack(may bool) { r.mayRollBack = may }
