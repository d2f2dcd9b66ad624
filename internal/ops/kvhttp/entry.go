package kvhttp

import (
	"unicode/utf8"

	"github.com/paxbench/paxbench/engine/kv/kvclient"
)

// Entry is the JSON form of a key's state. A key or value that is not valid UTF-8 is in the base64 field instead.
type Entry struct {
	Key         *string `json:"key,omitempty"`
	KeyBase64   []byte  `json:"key_base64,omitempty"`
	Value       *string `json:"value,omitempty"`
	ValueBase64 []byte  `json:"value_base64,omitempty"`
	Version     uint64  `json:"version"`
	Deleted     bool    `json:"deleted,omitempty"`
}

// EntryOf returns the JSON form of e.
func EntryOf(e kvclient.Entry) Entry {
	j := Entry{Version: e.Version, Deleted: e.Deleted}
	j.Key, j.KeyBase64 = textOrBytes([]byte(e.Key))
	if !e.Deleted {
		j.Value, j.ValueBase64 = textOrBytes(e.Value)
	}
	return j
}

func textOrBytes(p []byte) (*string, []byte) {
	if !utf8.Valid(p) {
		return nil, p
	}
	return new(string(p)), nil
}
