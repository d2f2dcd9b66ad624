// Package identity decides which peers a node accepts frames from, and whether the node's own votes can be trusted.
//
// Paxos is safe only if every member remembers its votes and only members are counted. Operator mistakes break both
// assumptions: a mistyped address, an old data directory left over after bootstrapping a cluster again, a copied
// directory, or a restored backup. A single frame reveals none of this. Nodes therefore exchange identities
// (transport.Standing) when they connect, and this package checks the peer's identity before any frame is accepted.
// The check is the pure function decide. Registry saves the record that it returns, and then performs its actions.
//
// # A node's identity
//
//   - The cluster UUID ("founding" on disk) is a random number that distinguishes this cluster from all others, even
//     with the same cluster ID. The leader of group 1 chooses it through the log. It is 0 until then.
//   - The UUID is confirmed ("closed" on disk) once every member has it. From then on, a node without the UUID is not a
//     member.
//   - The directory ID is a random number picked when the data directory is created. A copy of the directory has the
//     same ID.
//   - The start count is the number of times that a node has been started on the directory. A start that no peer
//     has judged does not count. The count jumps ahead when the node completes recovery (succession.go).
//   - The run ID is a random number that identifies the process. The transport owns it, and verifies it by dialing the
//     peer's known address.
//
// # What is detected
//
//  1. A different cluster. Different UUIDs mean different logs, so the peer is rejected.
//  2. A different process. The transport accepts frames from node X only if they come from the process that answers at
//     X's address. A copy running next to the original is therefore ignored. Two clusters whose addresses are mixed up
//     each keep their own members, even before either has a UUID.
//  3. A wiped directory. Each node durably records the directory ID of every peer that it meets. A member that comes
//     back with an empty directory may have lost votes, so it must recover (see package paxos) before it votes.
//  4. An outdated copy of a directory. Its start count is lower than its peers remember, or is equal but belongs to a
//     different run ID. That node must recover too. A copy taken since the last start is detected in package paxos
//     instead, from the votes that its peers have seen. If the file system shows that the directory is a copy, the
//     node waits for enough peers to make these checks (copy.go). A member whose copy lacks the confirmed UUID
//     recovers whatever its start count is.
//  5. A joined node on an empty directory. It ignores its peers until a leader has invited it (invitation.go).
//  6. A second cluster in a member's place. The members of the first cluster keep dialing that address, and the node
//     there stops (members.go).
//
// The cluster's settings are compared before these checks (agreement.go). A node that is not a member may connect, but
// is judged again if it becomes one. Its verdicts count only as voter.go and outdated.go describe.
//
// # Bootstrap
//
// At bootstrap there is no UUID and no node has met another. A node with an empty directory may vote once a recovery
// quorum of peers has responded, because one of them would have counted any vote that the node has lost. In a normal
// bootstrap this takes milliseconds. If the peers already have data, the node is either starting late or has lost its
// data. It has lost its data if a peer remembers it on a different directory or has a confirmed UUID, and it then
// enters recovery.
//
// Empty nodes do all this only once one of them is asked to create the cluster (bootstrap.go).
//
// The exception is a cluster that is deliberately bootstrapped again while one old node is overlooked. The empty nodes
// form the new cluster among themselves, even though the old node remembers them. The old node is kept out by check 3
// at first, and by check 1 once there is a UUID.
//
// # Recovered clusters
//
// The log and the snapshots of a cluster that was recovered from old data hold the UUIDs of the earlier clusters. One
// rule keeps those out: a node has its cluster's UUID before it applies any such data, and data never replaces it. The
// first member gets the UUID from the recovery, and a joining node from the member that it joins through.
//
// # Levels
//
// level.go has the rules by which a cluster is upgraded, and lowest.go refuses the builds before the last release.
package identity
