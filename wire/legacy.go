package wire

import (
	"bytes"
	"encoding/json"

	"github.com/paxbench/paxbench/internal/base/feature"
)

// From level 3 on, every message and every directive has a kind of its own. Older builds reject those kinds, so below that
// level each is encoded as something that they ignore or already know. This file holds all such encodings. A node reads
// both at any level, because logs keep old entries. Do not add to this table: give a new message a kind and a level.
//
//	message       looks like          fields
//	Invite        Seen                the same
//	Descriptor    SnapChunk, slot 0   data = the text
//	Hashes        SnapChunk, slot 0   data = "hashes ", the hashes as a JSON array, and a newline
//	(flow hello)  SnapAck, slot 0     offset = total = "flow"; at every level, see FlowHello
//
//	directive     looks like          session   first                  acked
//	UUID          a session's close   the UUID  "PXBFOUN", the step    0
//	Levels        a UUID              2^64-1    "PXBFOUN", step 1      version<<8 | level
//	ResultsReset  Levels              2^64-1    "PXBFOUN", step 1      1<<40 | version<<8 | level
//	Time          a session's close   2^64-1    "PXBTIME"              the time
//	TimeReset     a session's close   2^64-1    "PXBBACK"              the time
//	SaltedOpen    a session's open    0         "PXBSALT"              the salt
//
// Closing a session that was never opened has no effect, and a client that really closes one sets first to 0. Levels looks
// like a UUID so that builds up to f9f75f0a, too, refuse it from clients.

const (
	hashesPrefix = "hashes "
	flowHello    = 0x666c6f77

	noSession    SessionID = 1<<64 - 1
	foundingMark Seq       = 0x4e554f4642585000 // "\x00PXBFOUN"; the low byte holds a FoundingStep
	levelsMark   Seq       = foundingMark | Seq(FoundingOpen)
	timeMark     Seq       = 0x454d495442585000 // "\x00PXBTIME"
	resetMark    Seq       = 0x4b43414242585000 // "\x00PXBBACK"
	saltMark     Seq       = 0x544c415342585000 // "\x00PXBSALT"
	resultsReset Seq       = 1 << 40
)

// ForLevel changes m to the encoding that a peer at the given level reads.
func (m *Message) ForLevel(level int) {
	if level >= feature.OwnKinds {
		return
	}
	switch m.Kind {
	case KindInvite:
		m.Kind = KindSeen
	case KindHashes:
		text, _ := json.Marshal(m.Hashes()) // numbers always encode
		m.Data = []byte(hashesPrefix + string(text) + "\n")
		fallthrough
	case KindDescriptor:
		m.Kind = KindSnapChunk
		m.Total = uint64(len(m.Data))
	}
}

// FromLegacy undoes ForLevel. It cannot tell an invitation from a real Seen, so a node may pass it a Seen only while it
// waits for an invitation.
func (m *Message) FromLegacy() {
	if m.Kind == KindSeen {
		m.Kind = KindInvite
	}
	if m.Kind != KindSnapChunk || m.Slot != 0 {
		return
	}
	m.Kind = KindDescriptor
	m.Total = 0
	if text, ok := bytes.CutPrefix(m.Data, []byte(hashesPrefix)); ok {
		m.Kind = KindHashes
		m.Data = nil
		var hashes []Hash
		if json.Unmarshal(text, &hashes) == nil && len(hashes) <= hashesMax {
			m.Data = AppendHashes(nil, hashes)
		}
	}
}

// FlowHello returns the message with which a node says that it understands Piece and Receipt, over a transport without a
// handshake. It has no kind of its own, because it is sent only to a peer whose build is unknown.
func FlowHello() *Message { return &Message{Kind: KindSnapAck, Offset: flowHello, Total: flowHello} }

// IsFlowHello reports whether FlowHello has made m.
func (m *Message) IsFlowHello() bool {
	return m.Kind == KindSnapAck && m.Slot == 0 && m.Total == flowHello
}

func (d Directive) appendLegacy(dst []byte) []byte {
	value, arg := Seq(d.Value), Seq(d.Arg)
	switch d.Kind {
	case DirectiveUUID:
		return AppendBlockHeader(dst, SessionID(value), foundingMark|arg, 0, 0, 0)
	case DirectiveLevels:
		return AppendBlockHeader(dst, noSession, levelsMark, value<<8|arg, 0, 0)
	case DirectiveResultsReset:
		return AppendBlockHeader(dst, noSession, levelsMark, resultsReset|value<<8|arg, 0, 0)
	case DirectiveTime:
		return AppendBlockHeader(dst, noSession, timeMark, value, 0, 0)
	case DirectiveTimeReset:
		return AppendBlockHeader(dst, noSession, resetMark, value, 0, 0)
	}
	return AppendBlockHeader(dst, 0, saltMark, value, 0, 0)
}

// legacyDirective undoes appendLegacy, for a block without commands.
func (b Block) legacyDirective() Directive {
	session, first, acked := b.Session(), b.First(), b.Acked()
	uuid := Directive{DirectiveUUID, uint64(session), uint8(first)}
	switch {
	case session == noSession && first == levelsMark && uint8(acked) != 0:
		d := Directive{DirectiveLevels, uint64(acked >> 8 & VersionMax), uint8(acked)}
		if acked&resultsReset != 0 {
			d.Kind = DirectiveResultsReset
		}
		return d
	case first&^0xff == foundingMark && uuid.valid():
		return uuid
	case session == noSession && first == timeMark:
		return Directive{Kind: DirectiveTime, Value: uint64(acked)}
	case session == noSession && first == resetMark:
		return Directive{Kind: DirectiveTimeReset, Value: uint64(acked)}
	case session == 0 && first == saltMark:
		return Directive{Kind: DirectiveSaltedOpen, Value: uint64(acked)}
	}
	return Directive{}
}
