package wire

// Limits on the sizes and counts of everything sent over the network or written to disk. A decoder rejects input that
// exceeds them before it allocates anything. A full queue replies "busy".
const (
	// FrameMax is the maximum size of a frame, header included. It fits the largest Accept: a full batch and its
	// headers.
	FrameMax = 16 << 20

	// CommandBytesMax is the maximum size of a command.
	CommandBytesMax = 1 << 20

	// BlockBytesMax is the maximum total size of the commands in a block. It fits the largest command and its length
	// prefix.
	BlockBytesMax = CommandBytesMax + 16

	// BlockCommandsMax is the maximum number of commands in a block.
	BlockCommandsMax = 1 << 16

	// BatchBlocksMax is the maximum number of blocks in a batch. A SessionID stores a block's index in 16 bits.
	BatchBlocksMax = 1<<16 - 1

	// BatchBytesMax is the maximum uncompressed size of the blocks in a batch, and so the most that decompression may
	// allocate. It is FrameMax minus the largest headers, rounded down.
	BatchBytesMax = 12 << 20

	// PatienceMax is the maximum timeout ("patience") of a request, in nanoseconds. It is one day, so adding a timeout
	// to a timestamp cannot overflow.
	PatienceMax = 24 * 3600 * 1_000_000_000

	// SlotMax is the highest slot, because a SessionID stores a slot in 48 bits. At a million slots per second it is
	// reached after nine years. Decoders reject higher slots, so adding a count to a slot cannot overflow.
	SlotMax = 1<<48 - 1

	// WindowMax is the maximum number of slots that a group can have in flight.
	WindowMax = 1024

	// acceptedMax is the maximum number of slots that one Accepted message acknowledges. It exceeds WindowMax because
	// an acceptor may still be acknowledging one window while the next one arrives.
	acceptedMax = 2 * WindowMax

	// SlotsAheadMax limits how far beyond its chosen prefix an acceptor votes. It drops frames for later slots, so that
	// a bogus slot number cannot make it allocate memory (docs/reference/faults.md F40).
	SlotsAheadMax = 1 << 16

	// BallotJumpMax limits how far a ballot's counter may exceed the highest counter that a node has seen. The node
	// drops frames with a larger jump, so that a bogus ballot cannot exhaust the counter (docs/reference/faults.md
	// F40).
	BallotJumpMax = 1 << 20

	// PromiseBytesMax is the size at which a promise is split into parts. The encoded votes in a part stay below it,
	// unless a single vote is larger.
	PromiseBytesMax = 1 << 20

	// promisePartsMax is the maximum number of parts in a promise.
	promisePartsMax = 1 << 12

	// SnapChunkBytes is the size of the chunks in which a snapshot is sent.
	SnapChunkBytes = 256 << 10

	// snapBytesMax is the maximum size of a snapshot file.
	snapBytesMax = 1 << 40

	// LeaseSpanMax is the maximum duration of a lease, in nanoseconds (about 73 minutes).
	LeaseSpanMax = 1 << 42

	// stampMax is the maximum timestamp, in nanoseconds. Adding a lease duration to it cannot overflow.
	stampMax = 1 << 62

	// NodesMax is the maximum number of nodes in a cluster. Sets of nodes are stored as 64-bit masks.
	NodesMax = 64

	// AddrBytesMax is the maximum length of a node's address.
	AddrBytesMax = 255

	// SessionsMax is the maximum number of client sessions in a group. Beyond it, the least recently used session is
	// evicted. It affects the replicated state, so it must be the same on every node.
	SessionsMax = 1 << 14

	// SessionBlocksMax is the maximum number of a session's blocks that are in flight or whose replies the client has
	// not acknowledged. It affects the replicated state, so it must be the same on every node.
	SessionBlocksMax = 256

	// SessionReplyBytesMax is the maximum size of the replies cached for a session's retries. It affects the replicated
	// state, so it must be the same on every node.
	SessionReplyBytesMax = 8 << 20

	// QueryBytesMax is the maximum size of a query, and also of its answer.
	QueryBytesMax = 4 << 20

	// AnswersBytes is the target size of an Answers frame. A node stops adding answers once the frame reaches it.
	AnswersBytes = 256 << 10

	// answersBytesMax is the maximum total size of the answers in one frame.
	answersBytesMax = AnswersBytes + QueryBytesMax + 8

	// ResultsBytesMax is the maximum total size of the results in one reply.
	ResultsBytesMax = FrameMax - ReplySize

	// helloBytesMax is the maximum size of the text in Hello, the only frame that a node accepts from an unknown
	// client.
	helloBytesMax = 1 << 10

	// AdminBytesMax is the maximum length of the name of an administrative operation.
	AdminBytesMax = 4 << 10

	// ControlBytesMax is the maximum size of the text in Welcome and AdminReply.
	ControlBytesMax = 4 << 20

	// CompressMin is the size in bytes below which a batch is never compressed.
	CompressMin = 512
)

// Compile-time checks that the limits are consistent. A line fails to compile if its difference is negative.
const (
	// Accept, Learn
	_ = uint(FrameMax - (AcceptHeadroom + BatchHeaderSize + BatchBytesMax + TagSize))
	// a promise of one vote
	_ = uint(FrameMax - (AcceptHeadroom + promiseTail + voteHeaderSize + BatchHeaderSize + BatchBytesMax + incarnationsMax))
	// a promise of many
	_ = uint(FrameMax - (AcceptHeadroom + promiseTail + PromiseBytesMax + incarnationsMax))
	// any block fits a batch, together with the batch's time
	_ = uint(BatchBytesMax - (2*BlockHeaderSize + BlockBytesMax))
	// any command fits a block
	_ = uint(BlockBytesMax - (3 + CommandBytesMax))
	// Query, Answer
	_ = uint(FrameMax - (HeaderSize + answerSize + QueryBytesMax))
	// Welcome, AdminReply
	_ = uint(FrameMax - (HeaderSize + controlSize + ControlBytesMax))
)
