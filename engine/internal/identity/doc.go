// Package identity decides whom a node may count: whose frames it takes, and whether its own votes may be trusted.
//
// Paxos is safe if every member remembers its votes, and if only members are counted. People break both: they type a wrong address, found a
// cluster again and forget one old data directory, copy directories, or restore an old one. Nothing in a single frame shows that. So
// nodes tell each other their standing when they connect (transport.Standing), and each judges it here, before it takes a frame.
//
// # What a node knows of itself
//
//	founding    a random number that the leader has chosen through the log of group 1 once every member has told its standing;
//	            it tells this founding of the cluster from all others. 0: none was chosen yet
//	closed      every member has the number. From then on a node without it is no member, and older builds are refused
//	directory   a random number, drawn when the directory was made; a copy has the same
//	starts      how often a node was started on the directory; the count jumps ahead when the node is healed
//	life        a random number of this process; it is the transport's, which asks for it at a peer's known address
//
// # What is refused, and why that is enough
//
//  1. Another founding. Two numbers that differ belong to two logs: nothing of one may count in the other.
//  2. Another process. Frames of X are taken from the process that answers at X's address only (package transport, meet.go). So a
//     copy that runs beside the original counts nowhere, and of two clusters whose addresses are mixed up each keeps its own members, also
//     before either has a number.
//  3. An empty directory that replaces another one. Each node remembers, durably, on which directory it has met each peer. A member that
//     comes back with an empty one may have forgotten votes: it becomes suspect, and is healed before it votes (package paxos, suspect.go).
//  4. An older copy of a directory. Its count of starts lies behind what others remember, or stands for another life. It becomes suspect as
//     well. (A copy that was taken since the last start is found by what others have seen of its votes: package paxos, back.go.)
//
// # The moment of founding
//
// No number is known yet, and no directory has met another. A node with an empty directory may vote when so many others have answered that one of them
// would have counted a forgotten vote of its own: as many as it takes to heal a node. At a normal start that is a matter of milliseconds, when nobody has
// voted for anything. Later it may be late, or its own data is gone; which of the two, the others remember. If one remembers another directory, the
// node is suspect.
//
// Members founded anew are the exception: the empty ones found the cluster among themselves, although one that was forgotten remembers them. That one is
// refused, first by 3, and by 1 as soon as there is a number.
//
// # Older builds
//
// Builds up to 994317a tell no standing. Until the cluster is closed they are members like others, and what they do not tell is
// not asked of them. The number is chosen in a form that changes nothing when they execute it. It is proposed when every member runs a newer build, and the
// cluster is closed when every member has it. Until then every node can go back to the older build.
//
// Later builds tell with a flag what else they know. Read replicas are added when every member knows them. As long as there is one, builds that know
// none are refused. They could not read the configuration, and its frames have a version that they refuse (wire.RecordVersionReplicas).
package identity
