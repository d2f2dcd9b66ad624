// Package wire defines the system's IDs and limits, and the binary formats of network messages and log records.
// Programs that embed the engine mostly need the IDs (NodeID, GroupID, Slot), the limits and Batch.
//
// # Rules
//
//   - All integers are unsigned and little-endian. Lengths are in bytes and counts are in items.
//   - Everything sent over the network or written to the log is a frame. An Accept frame is encoded only once: the
//     leader's socket, the leader's log and each follower's log all get the same bytes.
//   - A reader checks the header and length (ParseHeader), then the CRC (CheckFrame), then the body (DecodeMessage,
//     DecodeRecord, DecodePropose and so on). Decoders assume that the CRC has been checked, but must still handle
//     arbitrary bytes, because a malicious sender can compute a valid CRC.
//   - Decoders do not allocate, except for lists of at most NodesMax members. They check every length and count against
//     the available bytes or a limit in limits.go. The header's length is checked against the limit for the frame's
//     kind, so a reader never waits for a 16 MiB heartbeat.
//   - Decoded values point into the frame's buffer and become invalid when it is released. To keep them, call
//     Buffer.Retain.
//   - Reserved fields must be zero. Encodings are canonical: if a decoder accepts a replica message, a log record, a
//     Reply, a Query or an Answer, encoding the decoded fields gives the same bytes. There are two exceptions. A
//     command's uvarint length prefix may be longer than necessary, and one batch has many valid s2 encodings.
//   - Decoders reject values that are never valid, such as slots beyond SlotMax, ballots without an owner and counts
//     that exceed the data. Package engine/paxos does the checks that depend on the receiver's state, such as a ballot
//     that jumps too far or does not belong to its sender, or a slot that is too far ahead.
//   - A layout change requires a new Version, or a new recordVersion if the frame can be stored in a log. A frame with
//     a different version is rejected with an error that names both versions. Unknown kinds are rejected, never
//     skipped. Golden files in testdata pin every byte of the layouts.
//
// # Frame
//
//	 0       4 5 6 7 8               16      20      24      28      32
//	 | magic |v|k| n | cluster       | group | from  | length| CRC   | body ...
//
//	magic    u32  "PXB1"
//	v        u8   recordVersion in Accept, Learn and log records, or higher for some memberships; Version in all others
//	k        u8   Kind
//	n        u16  number of incarnations at the end of the body; 0 until some node has recovered lost votes
//	cluster  u64  ClusterID
//	group    u32  GroupID; 0 in RecMembers and in frames that concern the whole node
//	from     u32  NodeID of the sender, or 0 for a client
//	length   u32  length of the body
//	CRC      u32  CRC32C (Castagnoli) over bytes 0..27 and the body
//
// An incarnation is the generation of a node's acceptor state (see Incarnation). Incarnations are non-zero and sorted
// by node:
//
//	0       4               12
//	| node  | number u64    |
//
// # Messages between replicas (kinds 1 to 31, and 48 to 50)
//
//	32              40              48              56              64
//	 | ballot        | slot          | chosen        | word          | tail ...
//
//	ballot   u64  counter<<32 | node
//	slot     u64
//	chosen   u64  the sender's chosen prefix
//	word     u64  depends on the kind
//
//	kind            word             tail
//	 1 Prepare       scope 0 or 1     -
//	 2 Promise       trimmed          part u16 | parts u16 | first u64 | last u64 | votes
//	 3 Reject        promised ballot  -
//	 4 Accept        scope 0 to 2     batch
//	 5 Accepted      count of slots   -
//	 6 Heartbeat     round            stamp u64 | span u64 (both in nanoseconds) | chain u32
//	 7 HeartbeatAck  round            as Heartbeat
//	 8 Fetch         until (slot)     -
//	 9 Learn         0                batch
//	10 Probe         0                -
//	11 ProbeAck      1 granted, 0 not -
//	12 SnapChunk     offset           total u64 | bytes of the snapshot file, up to SnapChunkBytes
//	13 SnapAck       offset received  total u64
//	14 Chosen        count of slots   -
//	15 HealRequest   0                -; ballot 0
//	16 HealReply     trimmed          as Promise; ballot = highest promised
//	18 Any           0                -
//	19 FastAccepted  count of slots   tag u64, of the first slot's batch
//	20 FastChosen    count of slots   tag u64, of the first slot's batch
//	21 Resign        0                -; slot = the successor's ID, or 0
//	22 Lease         promised ballot  step u32 | owner u32 | life u64 | span u64; chosen 0
//	23 Back          start number     -; ballot and slot 0
//	24 Seen          as in Back       -; ballot 0 if none was seen
//	25 Held          0                -; ballot 0
//	26 Sum           checksum         -; ballot 0; bit 32 of the word requests a reply
//	27 ReadIndex     request number   -; ballot and slot 0
//	28 ReadIndexAck  as in ReadIndex  -; slot = the read index
//	29 Forward       0                a Propose, Reply, Admin or AdminReply frame of the same group;
//	                                  ballot, slot and chosen 0
//	30 Piece         offset           total u64 | waited u64 (nanoseconds) | bytes of a frame, up to SnapChunkBytes;
//	                                  ballot 0; slot = mark; chosen = the frame's number
//	31 Receipt       broken frames    -; ballot and chosen 0; slot = mark
//	48 Invite        directory ID     -; ballot and slot 0
//	49 Descriptor    0                lines of "key value"; ballot, slot and chosen 0
//	50 Hashes        0                1 to 64 x (slot u64 | hash u64 | of results u8); ballot, slot and chosen 0
//	51 Present       round            -; slot 0
//	52 Speed         0                a report and its padding; ballot, slot and chosen 0
//	53 Capacity      0                bytes i64 | asks u8 | pauses u8; ballot, slot and chosen 0
//	54 InviteCheck   directory ID     -; ballot and chosen 0; slot = the ID of the node to invite
//	55 InviteCheckAck                 as InviteCheck
//	56 Clock         0                Unix nanoseconds i64 | asks u8; ballot, slot and chosen 0
//
// Kind 56 is sent from level 7 on.
//
// Votes are concatenated in strictly ascending slot order, and lie between the part's first and last slot:
//
//	0               8               16      20
//	| slot u64      | ballot u64    | n u32 | batch of n bytes
//
// # Batch: the value of a slot
//
//	 0 1 2   4       8       12      16
//	 |k|c| b | cmds  | raw   | store | payload
//
//	k      u8   0 no-op (everything else is 0 and there is no payload), 1 blocks, 2 blocks and a tag, 3 membership
//	c      u8   compression: 0 none, 1 s2
//	b      u16  blocks, at least one
//	cmds   u32  commands in all blocks
//	raw    u32  size of the blocks back to back, at most BatchBytesMax
//	store  u32  size of the payload: raw, or less when compressed
//
// The payload of an uncompressed batch is its concatenated blocks. A compressed batch stores them as one s2 block,
// which begins with the raw size as a uvarint. A tagged batch ends with its tag (u64), which is not included in store.
//
// # Block: one client's consecutive commands
//
//	 0               8               16              24      28      32
//	 | session       | first         | acked         |count|k| length| commands
//
//	session  u64  SessionID, or 0 for none
//	first    u64  Seq of the first command; a nonce if the block opens a session
//	acked    u64  Seq below which the client has every reply
//	count    u24  commands
//	k        u8   0, a DirectiveKind, or 128 if the block has a fence
//	length   u32  bytes of the commands
//	command       uvarint length | that many bytes
//
// With a fence, two u32 take the place of acked: first - acked, and first - fence.
//
// In a Directive, first holds the value and acked the argument. Its session and count are 0, and so is its length unless
// it holds a schema. old_entries.go shows how logs from below level 3 encode directives.
//
// # Log records (kinds 64 to 67; and Accept and Learn, verbatim)
//
//	64 RecPromise   the message layout: ballot = promised; slot = the promised slot, or 0 for all; chosen = own prefix;
//	                word 0
//	65 RecTrim      the message layout: slot = trimmed up to here; ballot, chosen and word 0
//	66 RecMembers   group 0; the body is the node ids, u32 each, ascending
//	67 RecVote      the layout of Accept, chosen 0: another replica's vote, adopted during vote recovery
//
// # Client frames (kinds 32 to 41)
//
// A client connects, sends ClientPreamble and then frames, of which Hello is the first. Replies come in any order and
// carry the request's id.
//
//	32               40
//	 | request u64    | the rest of the body
//
//	32 Hello        status u64 = 0 | text: empty, or HelloForward
//	33 Welcome      status u64 | JSON
//	34 Propose      timeout u64 | one block
//	35 Reply        status u8 | empty u8 | 0 u16 | leader u32 | slot u64 | index u32 | count u32 | session u64 | first u64
//	                | length u32 | 0 u32 | epoch u64 | results: count x (uvarint length | bytes)
//	36 Query        mode u64 | timeout u64 | the query
//	37 Answer       status u32 | leader u32 | slot u64 | epoch u64 | the answer
//	38 Admin        status u64 = 0 | the operation's name
//	39 AdminReply   status u64 | JSON
//	40 Queries      mode u64 | timeout u64 | count u64 | queries: count x (uvarint length | bytes)
//	41 Answers      as Answer up to the epoch | count u64 | answers: count x (uvarint length | status u8 | bytes)
//
// If a node's Welcome contains "slow_queries": true, clients may set bit 8 of the mode, which is Queries.SkipSlow.
//
// The empty flag means that all results are empty and are omitted. The timeout (the Patience field) is in nanoseconds
// from the frame's arrival, up to PatienceMax; 0 means no limit. In a Reply with status unknown, the bytes 80 00 stand
// for a result that was dropped. A Query with the highest request ID
// and a timeout of 1 is a Withdrawal, and its body is request u64 | index i32.
//
// # Buffers
//
// A Buffer holds reference-counted bytes and comes from a pool for its size class. Get returns one reference, Retain
// adds one and Release drops one. Steady traffic does not allocate. With the build tag "invariants", released buffers
// are overwritten so that a use after release fails at once, and writing to a shared buffer panics.
package wire
