package wire

// Hash is the hash of a replica after a slot.
type Hash struct {
	Slot Slot   `json:"slot"`
	Hash uint64 `json:"hash"`
	// Results is set in the last hash of a list if the hashes cover the results, for lack of an engine.Hasher. The two
	// kinds cannot be compared, and both occur during an upgrade to a build that adds the interface.
	Results bool `json:"results,omitempty"`
}

const (
	hashSize  = 17
	hashesMax = 64 // in one message
)

// AppendHashes appends the Data of a Hashes message, which holds 1 to 64 hashes.
func AppendHashes(dst []byte, hashes []Hash) []byte {
	for _, h := range hashes {
		var results byte
		if h.Results {
			results = 1
		}
		dst = le.AppendUint64(dst, uint64(h.Slot))
		dst = le.AppendUint64(dst, h.Hash)
		dst = append(dst, results)
	}
	return dst
}

// Hashes returns the hashes in a Hashes message.
func (m *Message) Hashes() (hashes []Hash) {
	for p := m.Data; len(p) >= hashSize; p = p[hashSize:] {
		hashes = append(hashes, Hash{Slot(le.Uint64(p)), le.Uint64(p[8:]), p[16] == 1})
	}
	return hashes
}

func validHashes(p []byte) bool {
	for len(p) >= hashSize && Slot(le.Uint64(p)) <= SlotMax && p[16] <= 1 {
		p = p[hashSize:]
	}
	return len(p) == 0
}
