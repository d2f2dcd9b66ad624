package wire

import (
	"strconv"

	"github.com/paxbench/paxbench/internal/plant"
)

// Kind is the type of a frame.
type Kind uint8

// Frames between replicas (see Message).
const (
	KindPrepare Kind = 1 + iota
	KindPromise
	KindReject
	KindAccept
	KindAccepted
	KindHeartbeat
	KindHeartbeatAck
	KindFetch
	KindLearn
	KindProbe
	KindProbeAck
	KindSnapChunk
	KindSnapAck
	KindChosen
	KindHealRequest
	KindHealReply
	KindMembers
	KindAny
	KindFastAccepted
	KindFastChosen
	KindResign
	KindLease
	KindBack
	KindSeen
	KindHeld
	KindSum
	KindReadIndex
	KindReadIndexAck
	KindForward
	KindPiece
	KindReceipt
)

// Frames between clients and nodes (see client.go).
const (
	KindHello Kind = 32 + iota
	KindWelcome
	KindPropose
	KindReply
	KindQuery
	KindAnswer
	KindAdmin
	KindAdminReply
	KindQueries
	KindAnswers
	kindClientEnd
)

// More frames between replicas.
const (
	KindInvite Kind = 48 + iota
	KindDescriptor
	KindHashes
	KindPresent
)

// KindSpeed is a frame between nodes. At any level, it is sent only to a peer that has announced its support.
const KindSpeed Kind = 52

// KindCapacity is a frame between nodes that are short of memory or disk space. It is sent from level 4 on.
const KindCapacity Kind = 53

// Frames between a leader that wants to invite a node and the members of other groups. They are sent from level 6 on.
const (
	KindInviteCheck Kind = 54 + iota
	KindInviteCheckAck
)

// KindClock is a frame with a node's wall clock. It is sent from level 7 on.
const KindClock Kind = 56

// descriptorMax limits the text of a Descriptor message, in bytes.
const descriptorMax = 8 << 10

// Frames that appear only in the log. Accept and Learn frames are also logged, unchanged (see Record).
const (
	KindRecPromise Kind = 64 + iota
	KindRecTrim
	KindRecMembers
	KindRecVote
	kindRecEnd
)

// kindInfo holds a kind's name and the limits on its body length, in bytes. ParseHeader enforces the limits, so a false
// header cannot make a reader wait for or allocate more than a valid frame of that kind needs. For example, a client's
// first frame is limited to about 1 KiB.
type kindInfo struct {
	name         string
	min, max     uint32 // body length, excluding incarnations
	incarnations bool   // whether the body may end with incarnations
}

// kinds is an array instead of a map because it is consulted for every frame.
var kinds = [kindRecEnd]kindInfo{
	KindPrepare: {"Prepare", MessageSize, MessageSize, true},
	KindPromise: {"Promise", MessageSize + promiseTail, FrameMax - HeaderSize - incarnationsMax, true},
	KindReject:  {"Reject", MessageSize, MessageSize, false},
	KindAccept: {"Accept", MessageSize + BatchHeaderSize,
		MessageSize + BatchHeaderSize + BatchBytesMax + TagSize, false},
	KindAccepted:     {"Accepted", MessageSize, MessageSize, true},
	KindHeartbeat:    {"Heartbeat", MessageSize + beatTail, MessageSize + beatTail, true},
	KindHeartbeatAck: {"HeartbeatAck", MessageSize + beatTail, MessageSize + beatTail, false},
	KindFetch:        {"Fetch", MessageSize, MessageSize, false},
	KindLearn: {"Learn", MessageSize + BatchHeaderSize,
		MessageSize + BatchHeaderSize + BatchBytesMax + TagSize, false},
	KindProbe:        {"Probe", MessageSize, MessageSize, true},
	KindProbeAck:     {"ProbeAck", MessageSize, MessageSize, false},
	KindSnapChunk:    {"SnapChunk", MessageSize + snapTail, MessageSize + snapTail + SnapChunkBytes, false},
	KindSnapAck:      {"SnapAck", MessageSize + snapTail, MessageSize + snapTail, false},
	KindChosen:       {"Chosen", MessageSize, MessageSize, false},
	KindHealRequest:  {"HealRequest", MessageSize, MessageSize, true},
	KindHealReply:    {"HealReply", MessageSize + promiseTail, FrameMax - HeaderSize - incarnationsMax, true},
	KindMembers:      {"Members", MessageSize + membershipSize, MessageSize + MembershipBytesMax, false},
	KindAny:          {"Any", MessageSize, MessageSize, false},
	KindFastAccepted: {"FastAccepted", MessageSize + tagTail, MessageSize + tagTail, true},
	KindFastChosen:   {"FastChosen", MessageSize + tagTail, MessageSize + tagTail, false},
	KindResign:       {"Resign", MessageSize, MessageSize, false},
	KindLease:        {"Lease", MessageSize + leaseTail, MessageSize + leaseTail, false},
	KindBack:         {"Back", MessageSize, MessageSize, true},
	KindSeen:         {"Seen", MessageSize, MessageSize, true},
	KindHeld:         {"Held", MessageSize, MessageSize, false},
	KindSum:          {"Sum", MessageSize, MessageSize, false},
	KindReadIndex:    {"ReadIndex", MessageSize, MessageSize, false},
	KindReadIndexAck: {"ReadIndexAck", MessageSize, MessageSize, false},
	KindForward:      {"Forward", MessageSize + HeaderSize, FrameMax - HeaderSize, false},
	KindPiece:        {"Piece", MessageSize + pieceTail, MessageSize + pieceTail + SnapChunkBytes, false},
	KindReceipt:      {"Receipt", MessageSize, MessageSize, false},
	KindInvite:       {"Invite", MessageSize, MessageSize, false},
	KindDescriptor:   {"Descriptor", MessageSize + 1, MessageSize + descriptorMax, false},
	KindHashes:       {"Hashes", MessageSize + hashSize, MessageSize + hashesMax*hashSize, false},
	KindPresent:      {"Present", MessageSize, MessageSize, false},
	KindSpeed:        {"Speed", MessageSize + 1, MessageSize + SnapChunkBytes, false},
	KindClock:        {"Clock", MessageSize + 1, MessageSize + descriptorMax, false},
	KindCapacity:     {"Capacity", MessageSize + 1, MessageSize + descriptorMax, false},

	KindInviteCheck:    {"InviteCheck", MessageSize, MessageSize, false},
	KindInviteCheckAck: {"InviteCheckAck", MessageSize, MessageSize, false},

	KindHello:      {"Hello", controlSize, controlSize + helloBytesMax, false},
	KindWelcome:    {"Welcome", controlSize, controlSize + ControlBytesMax, false},
	KindPropose:    {"Propose", proposeSize + BlockHeaderSize, proposeSize + BlockHeaderSize + BlockBytesMax, false},
	KindReply:      {"Reply", replySize, replySize + ResultsBytesMax, false},
	KindQuery:      {"Query", querySize, querySize + QueryBytesMax, false},
	KindAnswer:     {"Answer", answerSize, answerSize + QueryBytesMax, false},
	KindAdmin:      {"Admin", controlSize, controlSize + AdminBytesMax, false},
	KindAdminReply: {"AdminReply", controlSize, controlSize + ControlBytesMax, false},
	KindQueries:    {"Queries", queriesSize, queriesSize + BlockBytesMax, false},
	KindAnswers:    {"Answers", answersSize, answersSize + answersBytesMax, false},

	KindRecPromise: {"RecPromise", MessageSize, MessageSize, true},
	KindRecTrim:    {"RecTrim", MessageSize, MessageSize, false},
	KindRecMembers: {"RecMembers", 4, 4 * NodesMax, false},
	KindRecVote: {"RecVote", MessageSize + BatchHeaderSize,
		MessageSize + BatchHeaderSize + BatchBytesMax + TagSize, false},
}

// known reports whether this build supports frames of kind k.
func (k Kind) known() bool { return k < kindRecEnd && kinds[k].max != 0 }

// String returns the kind's name.
func (k Kind) String() string {
	if k.known() {
		return kinds[k].name
	}
	return "Kind(" + strconv.Itoa(int(k)) + ")"
}

// IsPeer reports whether frames of this kind are sent between replicas.
func (k Kind) IsPeer() bool { return k < KindRecPromise && !k.IsClient() && k.known() }

// IsClient reports whether frames of this kind are sent between a client and a node.
func (k Kind) IsClient() bool { return k >= KindHello && k < kindClientEnd }

// IsRecord reports whether frames of this kind can be stored in the log.
func (k Kind) IsRecord() bool {
	return k == KindAccept || k == KindLearn || k >= KindRecPromise && k < kindRecEnd
}

// hasValue reports whether the body of these frames ends with the value of a slot.
func (k Kind) hasValue() bool { return k == KindAccept || k == KindLearn || k == KindRecVote }

// version returns the header version for frames of this kind. A frame's value can override it; see valueVersion.
func (k Kind) version() byte {
	if !plant.Is(plant.RecordsOfWireVersion) && (k == KindAccept || k == KindLearn || k >= KindRecPromise) {
		// includes record kinds that this build does not know
		return recordVersion
	}
	return Version
}
