package wire

import "fmt"

// Record is an entry in a node's log. Every record is a frame. Accept and Learn frames are logged exactly as they
// arrived, so a vote is written without being encoded again. The node itself creates RecPromise, RecTrim, RecMembers
// and RecVote records.
type Record struct {
	Kind   Kind
	Group  GroupID
	Ballot Ballot // Accept, Learn, RecVote: the vote's ballot; RecPromise: the promised ballot
	// Slot is the vote's slot in Accept, Learn and RecVote. In RecPromise it is the only slot promised, or 0 for all
	// slots. In RecTrim it is the last slot trimmed from the log.
	Slot   Slot
	Chosen Slot  // Accept, Learn: the sender's chosen prefix; RecPromise: this replica's chosen prefix
	Scope  Scope // Accept: the message's scope
	Frame  *Buffer

	Incarnations []byte // RecPromise: incarnations known to this replica; points into Frame; see IterIncarnations
}

// DecodeRecord decodes the frame in f into r. The frame must have passed CheckFrame. DecodeRecord does not retain f.
func DecodeRecord(f *Buffer, r *Record) error {
	h, err := ParseHeader(f.Bytes())
	if err != nil {
		return err
	}
	if !h.Kind.IsRecord() {
		return fmt.Errorf("%w: %v is not a log record", ErrKind, h.Kind)
	}
	if f.Len() != h.Size() {
		return fmt.Errorf("%w: %v record declares %d bytes but has %d", ErrFormat, h.Kind, h.Size(), f.Len())
	}
	*r = Record{Kind: h.Kind, Group: h.Group, Frame: f}
	body := f.Bytes()[HeaderSize:]
	if h.Kind == KindRecMembers {
		return checkMembers(h, body)
	}
	if body, r.Incarnations, err = cutIncarnations(body, h.Incarnations); err != nil {
		return err
	}
	r.Ballot, r.Slot, r.Chosen = Ballot(le.Uint64(body)), Slot(le.Uint64(body[8:])), Slot(le.Uint64(body[16:]))
	if h.From == 0 || h.Group == 0 || !r.Ballot.valid() || r.Slot > SlotMax || r.Chosen > SlotMax ||
		!r.decodeWord(le.Uint64(body[24:])) {
		return r.malformed(h.From)
	}
	switch h.Kind {
	case KindAccept, KindLearn, KindRecVote:
		if r.Ballot == 0 || r.Slot == 0 || h.Kind == KindRecVote && r.Chosen != 0 {
			return r.malformed(h.From)
		}
		_, err = parseValue(f.Bytes())
	case KindRecPromise:
		if r.Slot != 0 && r.Ballot == 0 {
			err = r.malformed(h.From)
		}
	case KindRecTrim:
		if r.Ballot != 0 || r.Chosen != 0 {
			err = r.malformed(h.From)
		}
	}
	return err
}

// decodeWord decodes the last word of the fixed part and reports whether it is valid. The word is the scope in an
// Accept, and must be zero otherwise.
func (r *Record) decodeWord(word uint64) bool {
	if r.Kind == KindAccept && word < uint64(scopeEnd) {
		r.Scope = Scope(word)
		return true
	}
	return word == 0
}

func (r *Record) malformed(from NodeID) error {
	return fmt.Errorf("%w: %v record from node %d of group %d at ballot %v, slot %d, chosen %d", ErrFormat, r.Kind,
		from, r.Group, r.Ballot, r.Slot, r.Chosen)
}

// PromiseRecord returns a record of the promise not to vote for any ballot below b in group g. chosen is the replica's
// chosen prefix, or 0 if not stated: for every slot up to chosen, the latest earlier record holds the chosen value.
// incarnations lists the incarnations known to the replica (see AppendIncarnation), and is nil if no node has ever
// recovered lost votes.
func PromiseRecord(c ClusterID, g GroupID, from NodeID, b Ballot, chosen Slot, incarnations []byte) Record {
	return localRecord(c, Message{Kind: KindRecPromise, Group: g, From: from, Ballot: b, Chosen: chosen,
		Incarnations: incarnations})
}

// VoteRecord returns the record of another replica's vote that this replica adopted during vote recovery. Promises
// report it like the replica's own vote, but the replica never acknowledged it to a proposer.
func VoteRecord(c ClusterID, g GroupID, from NodeID, v Vote) Record {
	return localRecord(c, Message{Kind: KindRecVote, Group: g, From: from, Ballot: v.Ballot, Slot: v.Slot,
		Value: v.Value})
}

// SlotPromiseRecord is like PromiseRecord, but the promise applies only to slot s.
func SlotPromiseRecord(c ClusterID, g GroupID, from NodeID, b Ballot, s, chosen Slot, incarnations []byte) Record {
	return localRecord(c, Message{Kind: KindRecPromise, Group: g, From: from, Ballot: b, Slot: s, Chosen: chosen,
		Incarnations: incarnations})
}

// TrimRecord returns a record stating that the slots of group g up to and including s are now only in a snapshot.
func TrimRecord(c ClusterID, g GroupID, from NodeID, s Slot) Record {
	return localRecord(c, Message{Kind: KindRecTrim, Group: g, From: from, Slot: s})
}

func localRecord(c ClusterID, m Message) Record {
	r := Record{Kind: m.Kind, Group: m.Group, Ballot: m.Ballot, Slot: m.Slot, Chosen: m.Chosen, Frame: m.Encode(c)}
	if n := len(m.Incarnations); n > 0 {
		r.Incarnations = r.Frame.Bytes()[r.Frame.Len()-n:] // use the frame's copy; the caller owns its slice
	}
	return r
}

// MembersRecord returns a record that lists the cluster's nodes. members must hold 1 to NodesMax distinct IDs in
// ascending order.
func MembersRecord(c ClusterID, from NodeID, members []NodeID) Record {
	f := Get(HeaderSize + 4*len(members))
	p := f.Extend(HeaderSize + 4*len(members))
	putHeader(p, KindRecMembers, c, 0, from)
	for i, m := range members {
		le.PutUint32(p[HeaderSize+4*i:], uint32(m))
	}
	seal(p)
	if err := checkMembers(Header{From: from}, p[HeaderSize:]); err != nil {
		panic(fmt.Sprintf("BUG: wire: record of the members %v by node %d", members, from))
	}
	return Record{Kind: KindRecMembers, Frame: f}
}

// ParseMembers decodes the nodes in a RecMembers frame that passed CheckFrame. It allocates at most NodesMax IDs.
func ParseMembers(frame []byte) ([]NodeID, error) {
	h, err := ParseHeader(frame)
	if err != nil {
		return nil, err
	}
	if h.Kind != KindRecMembers || len(frame) != h.Size() {
		return nil, fmt.Errorf("%w: %v frame of %d bytes is not a valid RecMembers record", ErrFormat, h.Kind,
			len(frame))
	}
	body := frame[HeaderSize:]
	if err := checkMembers(h, body); err != nil {
		return nil, err
	}
	nodes := make([]NodeID, len(body)/4)
	for i := range nodes {
		nodes[i] = NodeID(le.Uint32(body[4*i:]))
	}
	return nodes, nil
}

// checkMembers verifies the body of a RecMembers frame without allocating.
func checkMembers(h Header, body []byte) error {
	if h.From == 0 || h.Group != 0 || len(body)%4 != 0 {
		return fmt.Errorf("%w: members of group %d in %d bytes from node %d", ErrFormat, h.Group, len(body), h.From)
	}
	for last := uint32(0); len(body) > 0; body = body[4:] {
		next := le.Uint32(body)
		if next <= last {
			return fmt.Errorf("%w: members not in ascending order: %d after %d", ErrFormat, next, last)
		}
		last = next
	}
	return nil
}
