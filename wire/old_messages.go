package wire

import (
	"bytes"
	"encoding/json"
)

// Over a transport without a handshake, v0.9.0 sends some messages in the encodings of level 2 after each start, until it
// has heard from its peers:
//
//	message       looks like          fields
//	Invite        Seen                the same
//	Descriptor    SnapChunk, slot 0   data = the text
//	Hashes        SnapChunk, slot 0   data = "hashes ", the hashes as a JSON array, and a newline

const hashesPrefix = "hashes "

// FromOldEncoding changes m to the message that it stands for. It cannot tell an invitation from a real Seen, so a node may
// pass it a Seen only while it waits for an invitation.
func (m *Message) FromOldEncoding() {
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
