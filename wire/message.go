package wire

import "fmt"

// MessageSize is the size in bytes of the fixed part that follows the header in every frame between replicas.
// Accept and Learn frames continue with a batch, Promise frames with votes, SnapChunk frames with file bytes.
const MessageSize = 32

// AcceptHeadroom is the number of bytes before the batch in an Accept or Learn frame.
const AcceptHeadroom = HeaderSize + MessageSize

// pieceTail is the size in bytes of the fields between the fixed part of a Piece and its data.
const pieceTail = 16

// Message is a decoded frame sent between replicas. The kind determines which fields are used:
//
//   - Prepare asks for a promise of Ballot from Slot on, or only for Slot, depending on Scope.
//   - Promise answers a Prepare and echoes Ballot and Slot. It is part Part of Parts, and Votes holds the votes in
//     slots First to Last. It also sets Trimmed.
//   - Reject rejects Ballot for Slot because the sender has promised the higher ballot Promised.
//   - Accept proposes Value for Slot at Ballot, with the given Scope.
//   - Accepted acknowledges votes at Ballot for Count slots starting at Slot.
//   - Heartbeat carries Ballot and Round. Slot is the highest slot for which the sender has seen a vote from the
//     receiver or, with independent instances, the highest slot in use. Span is the requested lease duration and Stamp
//     is the sender's clock. Chain is the log checksum up to Chosen (see ChainCRC), or 0 if omitted.
//   - HeartbeatAck echoes Ballot, Round and Stamp. Span is the granted lease duration. Slot is the last slot voted in
//     or, when sent to a leader, the slot for which the sender has no space (0 if omitted). Chain holds flags:
//     1 if the sender's state machine is behind, and 2 if its disk hangs. The bits from 8 on hold the ticks that a
//     slow disk takes for a write. In mode basic, a Heartbeat carries all of this in Stamp. In mode fast, it
//     carries only flag 1.
//   - Fetch requests the chosen values of slots Slot to Until.
//   - Learn delivers the chosen Value of Slot. Ballot is the ballot of the sender's vote.
//   - Probe is a pre-vote request for the Ballot that the sender would prepare.
//   - ProbeAck answers a Probe. It echoes Ballot and sets Granted.
//   - SnapChunk carries Data at Offset of the snapshot at Slot, which has Total bytes.
//   - SnapAck reports that Offset of the Total bytes of the snapshot at Slot have arrived.
//   - Chosen announces that Count slots starting at Slot were chosen at Ballot.
//   - HealRequest asks for votes from Slot on, so that the sender can recover votes that it may have lost. The sender's
//     own entry in Incarnations is the incarnation that it will use afterwards.
//   - HealReply answers a HealRequest. It is like Promise, but Ballot is the highest ballot promised.
//   - Members carries, in Members, the configuration chosen in Slot.
//   - Any opens the slots from Slot on to any node's values, at the fast ballot Ballot.
//   - FastAccepted is Accepted for a fast ballot. The vote in Slot+i is for the batch with tag Tag+i.
//   - FastChosen is Chosen for a fast ballot. The batch with tag Tag+i was chosen in Slot+i.
//   - Resign announces that the sender no longer leads at Ballot. Slot is the ID of its successor, or 0.
//   - Back announces that the sender has restarted. Round identifies this start. Its bit 63 says that the sender is
//     recovering. Bit 62 of the answer then says that the answering node does not count toward a recovery quorum.
//   - Seen answers Back and echoes Round. Ballot and Slot are the highest promise and the highest voted slot that the
//     sender has seen from the restarted node, or 0 if there is none.
//   - Held announces that every node that keeps state has durably stored the chosen values up to Slot.
//   - Sum carries the log checksum up to Slot in Round. Bit 32 of Round requests the receiver's checksum.
//   - ReadIndex asks the leader which slot a linearizable read must wait for. Round identifies the request.
//   - ReadIndexAck answers with that Slot and echoes Round. A quorum has confirmed that the sender leads at Ballot.
//   - Forward carries, in Data, a Propose frame to the leader or a Reply frame back.
//   - Piece carries Data at Offset of a frame of Total bytes, whose number is in Chosen. Slot is the number of a mark,
//     which the receiver echoes. Span is how long the frame has waited at the sender. A Piece without Data is only a mark,
//     and its Span is 0 unless frames have waited long in a queue that still moves.
//   - Receipt echoes the mark in Slot, or has 0 there if it only reports that data is arriving. Round counts the frames
//     that have lost a piece.
//   - Invite lets a joining node take part on the data directory whose ID is Round. Chosen is the sender's applied slot.
//   - InviteCheck asks a member of Group to confirm that the node whose ID is Slot has no vote there. Round is the
//     Round of the Invite that depends on the answer. A node that asks about itself puts its run ID there. If Group has
//     never had it, the answer is an Invite with that Round, which holds only for Group.
//   - InviteCheckAck confirms that for all groups from the requested one up to Group. It echoes Slot and Round.
//   - Descriptor carries, in Data, the sender's settings and levels as text, over a transport without a handshake.
//   - Hashes carries, in Data, recent hashes of the sender's replica; see AppendHashes.
//   - Present answers the Heartbeat of Ballot and Round from a replica that may not vote. It only shows that the
//     Heartbeat has arrived.
//   - Speed carries, in Data, how fast the sender would be as the leader; see engine/internal/handover.
//   - Lease uses Step, Ballot, Life, Owner, Span and Promised. Slot identifies the leased resource. See
//     engine/internal/lease.
//
// The Chosen field is the sender's chosen prefix. Prepare, Promise, Accepted, FastAccepted, Heartbeat, Probe,
// HealRequest, HealReply, Back and Seen may carry the incarnations known to the sender. Value, Votes and Data point
// into Frame.
type Message struct {
	Kind   Kind
	Group  GroupID
	From   NodeID
	Ballot Ballot
	Slot   Slot
	Chosen Slot

	Scope    Scope  // Prepare, Accept
	Promised Ballot // Reject
	Count    uint32 // Accepted, Chosen, FastAccepted, FastChosen
	Tag      uint64 // FastAccepted, FastChosen: Batch.Tag of the first slot; each later slot adds 1
	Round    uint64 // Heartbeat, HeartbeatAck, Back, Seen, ReadIndex, ReadIndexAck, Receipt, Present, the Invite kinds
	Stamp    uint64 // Heartbeat, HeartbeatAck: timestamp in nanoseconds, with an arbitrary origin
	Span     uint64 // Heartbeat, HeartbeatAck, Lease: lease duration in nanoseconds, or 0 for no lease; also Piece
	Chain    uint32 // Heartbeat, HeartbeatAck

	Step  LeaseStep // Lease
	Owner NodeID    // Lease
	Life  uint64    // Lease: run ID of the requesting process

	Until       Slot   // Fetch
	Trimmed     Slot   // Promise, HealReply: last slot that has been trimmed from the sender's log
	Part, Parts uint16 // Promise, HealReply: zero-based index of this part, and number of parts
	First, Last Slot   // Promise, HealReply: this part holds all the sender's votes in this slot range
	Granted     bool   // ProbeAck
	Offset      uint64 // SnapChunk, SnapAck, Piece: byte offset in the snapshot file or the frame
	Total       uint64 // SnapChunk, SnapAck, Piece: size of the snapshot file or the frame in bytes

	Value   Batch  // Accept, Learn
	Votes   []byte // Promise, HealReply: see VoteIter
	Data    []byte // SnapChunk, Forward, Piece, Descriptor, Hashes, Speed
	Members []byte // Members: see ParseMembership

	Incarnations []byte // see IterIncarnations

	Frame *Buffer // the buffer passed to DecodeMessage; the message holds no reference to it
}

// DecodeMessage decodes the frame in f into m. The frame must have passed CheckFrame. m points into f; DecodeMessage
// neither allocates nor retains f. It returns an error if the body is malformed or has impossible field values, and m
// must not be used in that case.
func DecodeMessage(f *Buffer, m *Message) error {
	h, err := ParseHeader(f.Bytes())
	if err != nil {
		return err
	}
	if !h.Kind.IsPeer() {
		return fmt.Errorf("%w: %v is not a message between replicas", ErrKind, h.Kind)
	}
	if f.Len() != h.Size() {
		return fmt.Errorf("%w: %v frame declares %d bytes but has %d", ErrFormat, h.Kind, h.Size(), f.Len())
	}
	body := f.Bytes()[HeaderSize:] // ParseHeader guarantees at least MessageSize bytes
	*m = Message{
		Kind: h.Kind, Group: h.Group, From: h.From, Frame: f,
		Ballot: Ballot(le.Uint64(body)),
		Slot:   Slot(le.Uint64(body[8:])),
		Chosen: Slot(le.Uint64(body[16:])),
	}
	if err := m.decodeWord(le.Uint64(body[24:])); err != nil {
		return err
	}
	if body, m.Incarnations, err = cutIncarnations(body, h.Incarnations); err != nil {
		return err
	}
	if err := m.decodeTail(body[MessageSize:]); err != nil {
		return err
	}
	return m.check()
}

// decodeWord decodes the last word of the fixed part. The word must be zero for kinds that do not use it.
func (m *Message) decodeWord(word uint64) error {
	switch m.Kind {
	case KindPromise, KindHealReply:
		m.Trimmed = Slot(word)
		return nil
	case KindReject, KindLease:
		m.Promised = Ballot(word)
		return nil
	case KindPrepare, KindAccept:
		m.Scope = Scope(word)
		if word <= uint64(m.scopeMax()) {
			return nil
		}
	case KindAccepted, KindChosen, KindFastAccepted, KindFastChosen:
		m.Count = uint32(min(word, 1<<32-1)) // a clamped count is still far above the limit, so check rejects it
		return nil
	case KindHeartbeat, KindHeartbeatAck, KindBack, KindSeen, KindSum, KindReadIndex, KindReadIndexAck, KindReceipt,
		KindInvite, KindPresent, KindInviteCheck, KindInviteCheckAck:
		m.Round = word
		return nil
	case KindFetch:
		m.Until = Slot(word)
		return nil
	case KindSnapChunk, KindSnapAck, KindPiece:
		m.Offset = word
		return nil
	case KindProbeAck:
		m.Granted = word == 1
		if word <= 1 {
			return nil
		}
	default:
		if word == 0 {
			return nil
		}
	}
	return fmt.Errorf("%w: %v with %d in its last word", ErrFormat, m.Kind, word)
}

// decodeTail decodes the bytes after the fixed part. ParseHeader has already checked their length for this kind.
func (m *Message) decodeTail(tail []byte) (err error) {
	switch m.Kind {
	case KindAccept, KindLearn:
		m.Value, err = parseValue(m.Frame.Bytes())
	case KindPromise, KindHealReply:
		m.Part, m.Parts = le.Uint16(tail), le.Uint16(tail[2:])
		m.First, m.Last = Slot(le.Uint64(tail[4:])), Slot(le.Uint64(tail[12:]))
		m.Votes = tail[promiseTail:]
		err = checkVotes(m.Votes, m.First, m.Last)
	case KindSnapChunk:
		m.Total, m.Data = le.Uint64(tail), tail[snapTail:]
	case KindPiece:
		m.Total, m.Span, m.Data = le.Uint64(tail), le.Uint64(tail[8:]), tail[pieceTail:]
	case KindSnapAck:
		m.Total = le.Uint64(tail)
	case KindForward, KindDescriptor, KindHashes, KindSpeed, KindCapacity, KindClock:
		m.Data = tail
	case KindMembers:
		var n int
		m.Members = tail
		if n, err = checkMembership(tail); err == nil && n != len(tail) {
			err = fmt.Errorf("%w: membership takes %d bytes but the message has %d", ErrFormat, n, len(tail))
		}
	case KindFastAccepted, KindFastChosen:
		m.Tag = le.Uint64(tail)
	case KindHeartbeat, KindHeartbeatAck:
		m.Stamp, m.Span, m.Chain = le.Uint64(tail), le.Uint64(tail[8:]), le.Uint32(tail[16:])
	case KindLease:
		m.Step, m.Owner = LeaseStep(min(le.Uint32(tail), uint32(leaseStepEnd))), NodeID(le.Uint32(tail[4:]))
		m.Life, m.Span = le.Uint64(tail[8:]), le.Uint64(tail[16:])
	}
	return err
}

// check rejects field values that are invalid regardless of the receiver's state (docs/reference/faults.md F40). Once
// it passes, neither slot+count nor offset+length can overflow. The Paxos core does the remaining checks: whether a
// ballot jumps too far or belongs to its sender, and whether a slot is too far ahead.
func (m *Message) check() error {
	if m.From == 0 || m.Group == 0 {
		return fmt.Errorf("%w: %v from node %d for group %d", ErrFormat, m.Kind, m.From, m.Group)
	}
	if m.Slot > SlotMax || m.Chosen > SlotMax || m.Trimmed > SlotMax {
		return fmt.Errorf("%w: %v of slot %d, chosen %d, trimmed %d, beyond the limit %d", ErrFormat, m.Kind, m.Slot,
			m.Chosen, m.Trimmed, Slot(SlotMax))
	}
	if !m.Ballot.valid() || !m.Promised.valid() {
		return fmt.Errorf("%w: %v at ballot %v, promised %v: owned by no node", ErrFormat, m.Kind, m.Ballot, m.Promised)
	}
	ok := true
	switch m.Kind {
	case KindPrepare, KindAccept, KindLearn:
		ok = m.Ballot != 0 && m.Slot != 0 && m.Scope <= m.scopeMax()
	case KindPromise:
		ok = m.Ballot != 0 && m.Slot != 0 && m.Part < m.Parts && m.Parts <= promisePartsMax
	case KindHealRequest:
		ok = m.Ballot == 0 && m.Slot != 0
	case KindHealReply:
		ok = m.Slot != 0 && m.Part < m.Parts && m.Parts <= promisePartsMax
	case KindReject:
		ok = m.Ballot != 0 && m.Promised != 0
	case KindAccepted, KindChosen:
		ok = m.Ballot != 0 && m.Slot != 0 && m.Count != 0 && m.Count <= acceptedMax && m.Slot+Slot(m.Count-1) <= SlotMax
	case KindFastAccepted, KindFastChosen:
		// Tag 0 means "no tag", so the range of tags must neither start at 0 nor wrap around.
		ok = m.Ballot != 0 && m.Slot != 0 && m.Count != 0 && m.Count <= acceptedMax &&
			m.Slot+Slot(m.Count-1) <= SlotMax &&
			m.Tag != 0 && m.Tag+uint64(m.Count-1) >= m.Tag
	case KindAny:
		ok = m.Ballot != 0 && m.Slot != 0
	case KindHeartbeat, KindHeartbeatAck:
		ok = m.Ballot != 0 && m.Stamp <= stampMax && m.Span <= LeaseSpanMax
	case KindLease:
		ok = m.Ballot != 0 && m.Slot != 0 && m.Chosen == 0 && m.Step < leaseStepEnd && m.Span <= LeaseSpanMax &&
			(m.Step == LeaseReject) == (m.Promised != 0)
	case KindProbe, KindProbeAck, KindResign:
		ok = m.Ballot != 0
	case KindFetch:
		ok = m.Slot != 0 && m.Until >= m.Slot
	case KindMembers:
		ok = m.Ballot == 0
	case KindReadIndexAck:
		ok = m.Ballot != 0 && m.Slot != 0
	case KindDescriptor, KindHashes:
		ok = m.Ballot == 0 && m.Slot == 0 && m.Chosen == 0 && (m.Kind == KindDescriptor || validHashes(m.Data))
	case KindSpeed, KindCapacity, KindClock:
		ok = m.Ballot == 0 && m.Slot == 0 && m.Chosen == 0
	case KindForward:
		h, err := ParseHeader(m.Data)
		ok = m.Ballot == 0 && m.Slot == 0 && m.Chosen == 0 && err == nil && h.Size() == len(m.Data) &&
			h.Group == m.Group &&
			(h.Kind == KindPropose || h.Kind == KindReply || h.Kind == KindAdmin || h.Kind == KindAdminReply)
	case KindBack, KindReadIndex, KindInvite:
		ok = m.Ballot == 0 && m.Slot == 0
	case KindInviteCheck, KindInviteCheckAck:
		ok = m.Ballot == 0 && m.Chosen == 0 && m.Slot != 0 && Slot(NodeID(m.Slot)) == m.Slot
	case KindPresent:
		ok = m.Ballot != 0 && m.Slot == 0
	case KindHeld:
		ok = m.Ballot == 0 && m.Slot != 0
	case KindSum:
		ok = m.Ballot == 0 && m.Slot != 0 && uint32(m.Round) != 0 && m.Round>>33 == 0
	case KindReceipt:
		ok = m.Ballot == 0 && m.Chosen == 0
	case KindPiece:
		ok = m.Ballot == 0 && m.Span <= stampMax && m.Total <= FrameMax && m.Offset <= m.Total &&
			uint64(len(m.Data)) <= m.Total-m.Offset
	case KindSnapChunk, KindSnapAck:
		// Compare by subtraction, because Offset+len(Data) could overflow for an offset near 2^64.
		ok = m.Total <= snapBytesMax && m.Offset <= m.Total && uint64(len(m.Data)) <= m.Total-m.Offset
	}
	if !ok {
		return fmt.Errorf("%w: %v at ballot %v of slot %d to %d (%d), part %d of %d, offset %d+%d of %d", ErrFormat,
			m.Kind, m.Ballot, m.Slot, m.Until, m.Count, m.Part, m.Parts, m.Offset, len(m.Data), m.Total)
	}
	return nil
}

// scopeMax returns the highest scope allowed for m's kind.
func (m *Message) scopeMax() Scope {
	switch m.Kind {
	case KindPrepare:
		return ScopeSlot
	case KindAccept:
		return ScopeAny
	}
	return ScopeRange
}

// word returns the last word of the fixed part, whose meaning depends on the kind.
func (m *Message) word() uint64 {
	switch m.Kind {
	case KindPromise, KindHealReply:
		return uint64(m.Trimmed)
	case KindReject, KindLease:
		return uint64(m.Promised)
	case KindPrepare, KindAccept:
		return uint64(m.Scope)
	case KindAccepted, KindChosen, KindFastAccepted, KindFastChosen:
		return uint64(m.Count)
	case KindHeartbeat, KindHeartbeatAck, KindBack, KindSeen, KindSum, KindReadIndex, KindReadIndexAck, KindReceipt,
		KindInvite, KindPresent, KindInviteCheck, KindInviteCheckAck:
		return m.Round
	case KindFetch:
		return uint64(m.Until)
	case KindProbeAck:
		if m.Granted {
			return 1
		}
	case KindSnapChunk, KindSnapAck, KindPiece:
		return m.Offset
	}
	return 0
}

// putMessage writes the header and the fixed part into the first AcceptHeadroom bytes of p. It does not seal the frame.
func putMessage(p []byte, c ClusterID, m *Message) {
	putHeader(p, m.Kind, c, m.Group, m.From)
	le.PutUint64(p[HeaderSize:], uint64(m.Ballot))
	le.PutUint64(p[HeaderSize+8:], uint64(m.Slot))
	le.PutUint64(p[HeaderSize+16:], uint64(m.Chosen))
	le.PutUint64(p[HeaderSize+24:], m.word())
}

// Encode returns m as a frame for cluster c, in a new buffer with one reference. For Accept and Learn it copies Value;
// the hot path avoids that copy by using NewAccept and SealAccept. Encode panics on fields that a receiver would
// reject, because the peer would just count the bad frame and close the connection, hiding the bug.
func (m *Message) Encode(c ClusterID) *Buffer {
	if m.Kind.IsPeer() {
		if err := m.check(); err != nil {
			panic("BUG: " + err.Error())
		}
	}
	tail := 0
	switch m.Kind {
	case KindAccept, KindLearn, KindRecVote:
		tail = len(m.Value.Bytes())
	case KindPromise, KindHealReply:
		tail = promiseTail + len(m.Votes)
	case KindSnapChunk:
		tail = snapTail + len(m.Data)
	case KindPiece:
		tail = pieceTail + len(m.Data)
	case KindSnapAck:
		tail = snapTail
	case KindForward, KindDescriptor, KindHashes, KindSpeed, KindCapacity, KindClock:
		tail = len(m.Data)
	case KindMembers:
		tail = len(m.Members)
	case KindFastAccepted, KindFastChosen:
		tail = tagTail
	case KindHeartbeat, KindHeartbeatAck:
		tail = beatTail
	case KindLease:
		tail = leaseTail
	}
	size := AcceptHeadroom + tail + len(m.Incarnations)
	f := Get(size)
	p := f.Extend(size)
	putMessage(p, c, m)
	putIncarnations(p, m.Incarnations)
	rest := p[AcceptHeadroom:]
	switch m.Kind {
	case KindAccept, KindLearn, KindRecVote:
		copy(rest, m.Value.Bytes())
	case KindPromise, KindHealReply:
		le.PutUint16(rest, m.Part)
		le.PutUint16(rest[2:], m.Parts)
		le.PutUint64(rest[4:], uint64(m.First))
		le.PutUint64(rest[12:], uint64(m.Last))
		copy(rest[promiseTail:], m.Votes)
	case KindSnapChunk:
		le.PutUint64(rest, m.Total)
		copy(rest[snapTail:], m.Data)
	case KindPiece:
		le.PutUint64(rest, m.Total)
		le.PutUint64(rest[8:], m.Span)
		copy(rest[pieceTail:], m.Data)
	case KindSnapAck:
		le.PutUint64(rest, m.Total)
	case KindMembers:
		copy(rest, m.Members)
	case KindForward, KindDescriptor, KindHashes, KindSpeed, KindCapacity, KindClock:
		copy(rest, m.Data)
	case KindFastAccepted, KindFastChosen:
		le.PutUint64(rest, m.Tag)
	case KindHeartbeat, KindHeartbeatAck:
		le.PutUint64(rest, m.Stamp)
		le.PutUint64(rest[8:], m.Span)
		le.PutUint32(rest[16:], m.Chain)
	case KindLease:
		le.PutUint32(rest, uint32(m.Step))
		le.PutUint32(rest[4:], uint32(m.Owner))
		le.PutUint64(rest[8:], m.Life)
		le.PutUint64(rest[16:], m.Span)
	}
	seal(p)
	return f
}
