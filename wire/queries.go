package wire

import (
	"encoding/binary"
	"fmt"
)

// Queries carries several queries for a replica's state machine in one frame. The response is an Answers frame. Send it
// only to nodes that announce support for it in their Welcome frame.
type Queries struct {
	Request  uint64
	Mode     QueryMode
	Patience uint64 // timeout in nanoseconds from arrival, or 0 for no limit
	Count    int
	Body     []byte // the queries, encoded with AppendCommand; points into the frame

	// SkipSlow makes the node answer StatusBusy to each query that must run in the background, so that the others need
	// not wait for it. Set it only for a node that announces slow queries in its Welcome frame.
	SkipSlow bool
}

// skipSlowBit encodes Queries.SkipSlow in the mode's word.
const skipSlowBit = 1 << 8

// Questions returns an iterator over count queries that were encoded with AppendCommand. It yields nil for a malformed
// query.
func Questions(body []byte, count int) CommandIter { return CommandIter{p: body, left: count} }

// AppendQueries appends q to f as a frame for cluster c and group g. It panics if q.Body exceeds BlockBytesMax.
func AppendQueries(f *Buffer, c ClusterID, g GroupID, q *Queries) {
	start := f.Len()
	p := f.Extend(HeaderSize + queriesSize + len(q.Body))
	putHeader(p, KindQueries, c, g, 0)
	le.PutUint64(p[HeaderSize:], q.Request)
	mode := uint64(q.Mode)
	if q.SkipSlow {
		mode |= skipSlowBit
	}
	le.PutUint64(p[HeaderSize+8:], mode)
	le.PutUint64(p[HeaderSize+16:], q.Patience)
	le.PutUint64(p[HeaderSize+24:], uint64(q.Count))
	copy(p[HeaderSize+queriesSize:], q.Body)
	seal(f.Bytes()[start:])
}

// DecodeQueries decodes a Queries frame that passed CheckFrame. q.Body points into frame.
func DecodeQueries(frame []byte, q *Queries) error {
	body, err := clientBody(frame, KindQueries)
	if err != nil {
		return err
	}
	mode, timeout, count := le.Uint64(body[8:]), le.Uint64(body[16:]), le.Uint64(body[24:])
	skipSlow := mode&skipSlowBit != 0
	mode &^= skipSlowBit
	if mode >= uint64(queryModeEnd) || timeout > PatienceMax || count == 0 ||
		count > min(BlockCommandsMax, uint64(len(body)-queriesSize)) {
		return fmt.Errorf("%w: %d Queries of mode %d in %d bytes, timeout %d ns", ErrFormat, count, mode,
			len(body)-queriesSize, timeout)
	}
	*q = Queries{Request: le.Uint64(body), Mode: QueryMode(mode), Patience: timeout, Count: int(count),
		Body: body[queriesSize:], SkipSlow: skipSlow}
	return nil
}

// Answers is the response to a Queries frame.
type Answers struct {
	Answer // Body holds the answers, encoded with AppendAnswered
	// Count is the number of queries answered, starting with the first. The client must resend the others. Count is 0
	// unless the status is StatusOK.
	Count int
}

// AppendAnswered appends the answer to one query to the body of an Answers frame.
func AppendAnswered(dst []byte, s Status, answer []byte) []byte {
	dst = append(binary.AppendUvarint(dst, uint64(1+len(answer))), byte(s))
	return append(dst, answer...)
}

// AppendAnswers appends a to f as a frame for cluster c and group g, sent by node from.
func AppendAnswers(f *Buffer, c ClusterID, g GroupID, from NodeID, a *Answers) {
	start := f.Len()
	p := f.Extend(AnswersSize + len(a.Body))
	putHeader(p, KindAnswers, c, g, from)
	putAnswer(p[HeaderSize:], &a.Answer)
	le.PutUint64(p[HeaderSize+answerSize:], uint64(a.Count))
	copy(p[AnswersSize:], a.Body)
	seal(f.Bytes()[start:])
}

// DecodeAnswers decodes an Answers frame that passed CheckFrame. a.Body points into frame.
func DecodeAnswers(frame []byte, a *Answers) error {
	body, err := clientBody(frame, KindAnswers)
	if err != nil {
		return err
	}
	head, err := parseAnswer(body)
	if err != nil {
		return err
	}
	head.Body = body[answersSize:]
	count := le.Uint64(body[answerSize:])
	if count > min(BlockCommandsMax, uint64(len(head.Body)/2)) || (count > 0) != (head.Status == StatusOK) ||
		count == 0 && len(head.Body) > 0 {
		return fmt.Errorf("%w: %d Answers of status %v in %d bytes", ErrFormat, count, head.Status, len(head.Body))
	}
	*a = Answers{head, int(count)}
	return nil
}

// Iter returns an iterator over the answers.
func (a *Answers) Iter() AnswerIter { return AnswerIter{CommandIter{p: a.Body, left: a.Count}} }

// AnswerIter iterates over the answers in an Answers frame.
type AnswerIter struct{ it CommandIter }

// Next returns the next answer, which points into the frame. ok is false at the end. For a malformed answer it returns
// StatusInvalid and nil.
func (it *AnswerIter) Next() (s Status, answer []byte, ok bool) {
	p, ok := it.it.Next()
	if len(p) == 0 || p[0] >= byte(statusEnd) {
		return StatusInvalid, nil, ok
	}
	return Status(p[0]), p[1:], ok
}

// Withdrawal tells a node that a client no longer waits for a query, so that the node need not run it. It may precede
// the query, and has no response. It is sent as a Query that has expired.
type Withdrawal struct {
	Request uint64 // the ID of the Query or Queries frame, which the client must never reuse on the connection
	Index   int32  // the position of the query in that frame, or -1 for all
}

// withdrawalRequest is the request ID of a Query that carries a Withdrawal.
const withdrawalRequest = 1<<64 - 1

// Encode returns w as a frame for cluster c and group g.
func (w Withdrawal) Encode(c ClusterID, g GroupID) *Buffer {
	f, body := Get(256), le.AppendUint32(le.AppendUint64(nil, w.Request), uint32(w.Index))
	AppendQuery(f, c, g, &Query{Request: withdrawalRequest, Mode: QueryStale, Patience: 1, Body: body})
	return f
}

// Withdrawal returns the Withdrawal that q carries. ok is false for an ordinary query.
func (q *Query) Withdrawal() (w Withdrawal, ok bool) {
	if q.Request != withdrawalRequest || q.Patience != 1 || len(q.Body) != 12 {
		return w, false
	}
	return Withdrawal{le.Uint64(q.Body), int32(le.Uint32(q.Body[8:]))}, true
}
