package wire

import "fmt"

// A client sends ClientPreamble at the start of a connection, before any frame. A node that connects to a peer sends
// PeerPreamble. This lets one TCP port serve both.
const (
	ClientPreamble = "PAXCLNT1"
	PeerPreamble   = "PAXPEER1"
)

// HelloForward is the text of a Hello with which a client asks a node to serve it even if another node leads. It
// applies to that group's requests on the connection until the next Hello.
const HelloForward = "forward"

// Status is the outcome of a request. Every status except StatusOK and StatusUnknown means that this attempt was
// certainly not executed.
type Status uint8

const (
	StatusOK          Status = iota
	StatusNotLeader          // this node is not the leader; retry at Reply.Leader
	StatusBusy               // a queue is full; retry later
	StatusClosed             // the node is stopping
	StatusSessionGone        // the session is unknown or was evicted; an earlier attempt may have been executed
	StatusInvalid            // the request is malformed or outside the session's window
	StatusTooLarge           // the request or its answer exceeds a limit of this package
	StatusUnknown            // possibly executed: leadership was lost or the disk failed meanwhile
	StatusDiskFull           // out of disk space or files (see Reply.Index); retry later or at a new leader
	StatusExpired            // the deadline passed before the block was proposed or the query was run; with a Slot, see Block.Fence
	StatusForbidden          // the client's certificate does not permit the request
	statusEnd
)

var statusNames = [statusEnd]string{"ok", "not leader", "busy", "closed", "session gone", "invalid", "too large",
	"unknown", "disk full", "expired", "forbidden"}

func (s Status) String() string {
	if s < statusEnd {
		return statusNames[s]
	}
	return fmt.Sprintf("Status(%d)", uint8(s))
}

// In a reply with StatusDiskFull, Reply.Index holds one of these values to identify the exhausted resource. Older
// builds always send 0, which means disk space.
const (
	MissingRoom  uint32 = iota // the disk is full or its quota is used up
	MissingFiles               // too many files are open
)

// RefusedDiverged is the Reply.Index of a reply with StatusBusy if the replicas differ, and no majority agrees. Reply.Results
// then holds the explanation.
const RefusedDiverged uint32 = 1

// QueryMode selects the consistency of a query.
type QueryMode uint8

const (
	QueryLinearizable QueryMode = iota // read-index: the leader confirms its leadership with a quorum first
	QueryStale                         // reads this replica's current state, which may be out of date
	QueryLease                         // linearizable, using the leader's lease if it has one and read-index otherwise
	queryModeEnd
)

// Sizes in bytes of the fixed part of each client frame's body. Every body starts with the request ID.
const (
	requestSize = 8
	proposeSize = requestSize + 8
	replySize   = 64
	querySize   = 24
	answerSize  = 32
	queriesSize = querySize + 8
	answersSize = answerSize + 8
	controlSize = 16
)

// ProposeHeadroom is the number of bytes before the block in a Propose frame.
const ProposeHeadroom = HeaderSize + proposeSize

// NewPropose returns a buffer for a Propose frame with space for a block of size bytes, header included. The buffer's
// initial length is ProposeHeadroom. The caller appends the block and then calls SealPropose.
func NewPropose(size int) *Buffer {
	f := Get(ProposeHeadroom + size)
	f.Extend(ProposeHeadroom)
	return f
}

// clientBody returns the body of a frame that passed CheckFrame. It fails if the frame is not of kind k or has trailing
// bytes. ParseHeader guarantees that the body is long enough for the kind's fixed part.
func clientBody(frame []byte, k Kind) ([]byte, error) {
	h, err := ParseHeader(frame)
	if err != nil {
		return nil, err
	}
	if h.Kind != k {
		return nil, fmt.Errorf("%w: got %v, expected %v", ErrKind, h.Kind, k)
	}
	if len(frame) != h.Size() {
		return nil, fmt.Errorf("%w: %v frame declares %d bytes but has %d", ErrFormat, k, h.Size(), len(frame))
	}
	if h.From != 0 && (k == KindPropose || k == KindQuery || k == KindQueries) {
		return nil, fmt.Errorf("%w: %v from a client has sender ID %d instead of 0", ErrFormat, k, h.From)
	}
	return frame[HeaderSize:], nil
}

// SealPropose completes a Propose frame by writing the fields before the block and the CRC. timeout is in nanoseconds
// from the frame's arrival. If the node has not proposed the block by then, it rejects the block with StatusExpired. A
// timeout of 0 means no limit.
func SealPropose(f *Buffer, c ClusterID, g GroupID, request, timeout uint64) {
	p := f.Bytes()
	putHeader(p, KindPropose, c, g, 0)
	le.PutUint64(p[HeaderSize:], request)
	le.PutUint64(p[HeaderSize+requestSize:], timeout)
	seal(p)
}

// DecodePropose decodes a Propose frame that passed CheckFrame. The block points into frame.
func DecodePropose(frame []byte) (request, timeout uint64, blk Block, err error) {
	body, err := clientBody(frame, KindPropose)
	if err != nil {
		return 0, 0, Block{}, err
	}
	blk, n, err := ParseBlock(body[proposeSize:])
	if err == nil && n != len(body)-proposeSize {
		err = fmt.Errorf("%w: %d bytes after the block", ErrFormat, len(body)-proposeSize-n)
	}
	if timeout = le.Uint64(body[requestSize:]); err == nil && timeout > PatienceMax {
		err = fmt.Errorf("%w: timeout of %d ns exceeds the limit", ErrFormat, timeout)
	}
	if err != nil {
		return 0, 0, Block{}, err
	}
	return le.Uint64(body), timeout, blk, nil
}

// Reply is the response to a Propose frame. Each block gets one Reply.
//
// Epoch is the ballot of the leader that replied, and can serve as a fencing token (Burrows, The Chubby lock service,
// OSDI 2006; Paxos Made Live, section 5.2). If a request is sent after another reply has arrived, its reply never has a
// lower epoch than that reply. A changed epoch means a new leader, or a new term of the same leader. A service that
// remembers the highest epoch can reject orders from earlier leaders.
//
// This guarantee covers StatusOK responses to blocks and to linearizable queries. Stale reads and rejections carry the
// epoch known to the responding node, which never decreases on that node. Epoch is 0 if the mode has no leader
// (independent instances) or the node knows of none.
type Reply struct {
	Request uint64
	Status  Status
	Empty   bool   // true if all results are empty; Results is then omitted
	Leader  NodeID // the leader to retry at, or 0 if unknown
	Slot    Slot   // the slot in which the block was chosen
	// Index is the block's position in its batch, so (Slot, Index) orders all blocks of a group. With StatusDiskFull it
	// is MissingRoom or MissingFiles instead.
	Index   uint32
	Count   uint32    // number of commands
	Session SessionID // the block's session, or the newly opened session
	First   Seq       // sequence number of the block's first command
	Epoch   Ballot    // the replying leader's ballot; see above
	// Results holds Count results, each prefixed with its length as a uvarint. It points into the frame. If the status
	// is StatusBusy because the log is full, it holds a text explanation instead. If it is StatusUnknown and Slot is
	// set, the block was executed but its results were too large: Results is empty, or some are DroppedResult.
	Results []byte
}

// ReplySize is the size in bytes of a Reply frame without its results.
const ReplySize = HeaderSize + replySize

// AppendReply appends r to f as a frame for cluster c and group g, sent by node from. If the results exceed
// ResultsBytesMax, it omits them and sends StatusUnknown: the commands were executed, but the client cannot get their
// results.
func AppendReply(f *Buffer, c ClusterID, g GroupID, from NodeID, r *Reply) {
	if len(r.Results) > ResultsBytesMax {
		cut := *r
		cut.Status, cut.Results = StatusUnknown, nil
		r = &cut
	}
	start := f.Len()
	p := f.Extend(ReplySize + len(r.Results))
	putHeader(p, KindReply, c, g, from)
	body := p[HeaderSize:]
	le.PutUint64(body, r.Request)
	body[8], body[9], body[10], body[11] = byte(r.Status), 0, 0, 0
	if r.Empty {
		body[9] = 1
	}
	le.PutUint32(body[12:], uint32(r.Leader))
	le.PutUint64(body[16:], uint64(r.Slot))
	le.PutUint32(body[24:], r.Index)
	le.PutUint32(body[28:], r.Count)
	le.PutUint64(body[32:], uint64(r.Session))
	le.PutUint64(body[40:], uint64(r.First))
	le.PutUint32(body[48:], uint32(len(r.Results)))
	le.PutUint32(body[52:], 0)
	le.PutUint64(body[56:], uint64(r.Epoch))
	copy(body[replySize:], r.Results)
	seal(f.Bytes()[start:])
}

// ReceiptRequest is the request ID of a Reply that answers no request. A node sends such replies while a block is
// arriving slowly, as a sign of life.
const ReceiptRequest = 0

// DecodeReply decodes a Reply frame that passed CheckFrame. r.Results points into frame.
func DecodeReply(frame []byte, r *Reply) error {
	body, err := clientBody(frame, KindReply)
	if err != nil {
		return err
	}
	*r = Reply{
		Request: le.Uint64(body),
		Status:  Status(body[8]),
		Empty:   body[9] == 1,
		Leader:  NodeID(le.Uint32(body[12:])),
		Slot:    Slot(le.Uint64(body[16:])),
		Index:   le.Uint32(body[24:]),
		Count:   le.Uint32(body[28:]),
		Session: SessionID(le.Uint64(body[32:])),
		First:   Seq(le.Uint64(body[40:])),
		Epoch:   Ballot(le.Uint64(body[56:])),
		Results: body[replySize:],
	}
	switch {
	case r.Status >= statusEnd, body[9] > 1, body[10] != 0, body[11] != 0, le.Uint32(body[52:]) != 0:
	case int(le.Uint32(body[48:])) != len(r.Results), r.Slot > SlotMax, r.Index >= BatchBlocksMax, !r.Epoch.valid():
	case !r.countFits():
	default:
		return nil
	}
	return fmt.Errorf("%w: Reply of status %d with %d results in %d bytes", ErrFormat, body[8], r.Count, len(r.Results))
}

// countFits reports whether Count is plausible for the size of Results. Without this check, a tiny reply could make its
// receiver loop four billion times (docs/reference/faults.md F35).
func (r *Reply) countFits() bool {
	switch {
	case r.Count > BlockCommandsMax:
		return false
	case r.Empty:
		return len(r.Results) == 0
	case len(r.Results) > 0 || r.Status == StatusOK:
		return int(r.Count) <= len(r.Results) && (r.Count > 0) == (len(r.Results) > 0)
	}
	return true
}

// Iter returns an iterator over the reply's Count results, in command order. It yields nil for a dropped result.
func (r *Reply) Iter() CommandIter {
	return CommandIter{p: r.Results, left: int(r.Count), empty: r.Empty, reply: true}
}

// Query is a read request for a replica's state machine. The response is an Answer frame.
type Query struct {
	Request  uint64
	Mode     QueryMode
	Patience uint64 // timeout in nanoseconds from arrival, or 0 for no limit
	Body     []byte // points into the frame after decoding
}

// AppendQuery appends q to f as a frame for cluster c and group g. It panics if q.Body exceeds QueryBytesMax.
func AppendQuery(f *Buffer, c ClusterID, g GroupID, q *Query) {
	start := f.Len()
	p := f.Extend(HeaderSize + querySize + len(q.Body))
	putHeader(p, KindQuery, c, g, 0)
	le.PutUint64(p[HeaderSize:], q.Request)
	le.PutUint64(p[HeaderSize+8:], uint64(q.Mode))
	le.PutUint64(p[HeaderSize+16:], q.Patience)
	copy(p[HeaderSize+querySize:], q.Body)
	seal(f.Bytes()[start:])
}

// DecodeQuery decodes a Query frame that passed CheckFrame. q.Body points into frame.
func DecodeQuery(frame []byte, q *Query) error {
	body, err := clientBody(frame, KindQuery)
	if err != nil {
		return err
	}
	mode, timeout := le.Uint64(body[8:]), le.Uint64(body[16:])
	if mode >= uint64(queryModeEnd) || timeout > PatienceMax {
		return fmt.Errorf("%w: invalid Query mode %d or timeout %d ns", ErrFormat, mode, timeout)
	}
	*q = Query{Request: le.Uint64(body), Mode: QueryMode(mode), Patience: timeout, Body: body[querySize:]}
	return nil
}

// Answer is the response to a Query frame.
type Answer struct {
	Request uint64
	Status  Status
	Leader  NodeID
	Slot    Slot   // the last slot applied to the state that was read
	Epoch   Ballot // see Reply
	Body    []byte // the state machine's answer, or its error text with StatusInvalid; points into the frame
}

// Sizes in bytes of an Answer frame and an Answers frame, excluding the Body field.
const (
	AnswerSize  = HeaderSize + answerSize
	AnswersSize = HeaderSize + answersSize
)

// AppendAnswer appends a to f as a frame for cluster c and group g, sent by node from. If the body exceeds
// QueryBytesMax, it omits the body and sends StatusTooLarge.
func AppendAnswer(f *Buffer, c ClusterID, g GroupID, from NodeID, a *Answer) {
	if len(a.Body) > QueryBytesMax {
		cut := *a
		cut.Status, cut.Body = StatusTooLarge, nil
		a = &cut
	}
	start := f.Len()
	p := f.Extend(AnswerSize + len(a.Body))
	putHeader(p, KindAnswer, c, g, from)
	putAnswer(p[HeaderSize:], a)
	copy(p[AnswerSize:], a.Body)
	seal(f.Bytes()[start:])
}

func putAnswer(body []byte, a *Answer) {
	le.PutUint64(body, a.Request)
	le.PutUint32(body[8:], uint32(a.Status))
	le.PutUint32(body[12:], uint32(a.Leader))
	le.PutUint64(body[16:], uint64(a.Slot))
	le.PutUint64(body[24:], uint64(a.Epoch))
}

// DecodeAnswer decodes an Answer frame that passed CheckFrame. a.Body points into frame.
func DecodeAnswer(frame []byte, a *Answer) error {
	body, err := clientBody(frame, KindAnswer)
	if err != nil {
		return err
	}
	head, err := parseAnswer(body)
	if err != nil {
		return err
	}
	*a = head
	a.Body = body[answerSize:]
	return nil
}

// parseAnswer decodes all fields of an Answer except Body.
func parseAnswer(body []byte) (Answer, error) {
	status, slot, epoch := le.Uint32(body[8:]), Slot(le.Uint64(body[16:])), Ballot(le.Uint64(body[24:]))
	if status >= uint32(statusEnd) || slot > SlotMax || !epoch.valid() {
		return Answer{}, fmt.Errorf("%w: answer of status %d at slot %d in epoch %v", ErrFormat, status, slot, epoch)
	}
	return Answer{Request: le.Uint64(body), Status: Status(status), Leader: NodeID(le.Uint32(body[12:])), Slot: slot,
		Epoch: epoch}, nil
}

// Control represents Hello, Welcome, Admin and AdminReply frames. They are rare, so they share one layout. Text is
// empty or HelloForward in Hello, the name of an operation in Admin, and JSON in Welcome and AdminReply.
type Control struct {
	Kind    Kind
	Request uint64
	Status  Status
	Text    []byte // points into the frame after decoding
}

// AppendControl appends m to f as a frame for cluster c and group g, sent by node from (0 for a client). It panics if
// m.Text exceeds the limit for its kind: helloBytesMax, AdminBytesMax or ControlBytesMax.
func AppendControl(f *Buffer, c ClusterID, g GroupID, from NodeID, m *Control) {
	start := f.Len()
	p := f.Extend(HeaderSize + controlSize + len(m.Text))
	putHeader(p, m.Kind, c, g, from)
	le.PutUint64(p[HeaderSize:], m.Request)
	le.PutUint64(p[HeaderSize+8:], uint64(m.Status))
	copy(p[HeaderSize+controlSize:], m.Text)
	seal(f.Bytes()[start:])
}

// DecodeControl decodes a Hello, Welcome, Admin or AdminReply frame that passed CheckFrame. m.Text points into frame.
func DecodeControl(frame []byte, m *Control) error {
	h, err := ParseHeader(frame)
	if err != nil {
		return err
	}
	switch h.Kind {
	case KindHello, KindWelcome, KindAdmin, KindAdminReply:
	default:
		return fmt.Errorf("%w: %v is not a control frame", ErrKind, h.Kind)
	}
	body, err := clientBody(frame, h.Kind)
	if err != nil {
		return err
	}
	status := le.Uint64(body[8:])
	if status >= uint64(statusEnd) {
		return fmt.Errorf("%w: %v of status %d", ErrFormat, h.Kind, status)
	}
	*m = Control{Kind: h.Kind, Request: le.Uint64(body), Status: Status(status), Text: body[controlSize:]}
	return nil
}
