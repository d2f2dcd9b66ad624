package main

import (
	"encoding/json"
	"errors"
	"io"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
)

// write is the only command. It carries every input that its execution needs, so that all replicas reach the same
// state.
type write struct {
	Key   string
	Value []byte
}

var errNoKey = errors.New("there is no such key")

// newStore returns the replicated state machine. The engine never calls its functions concurrently.
func newStore(wire.GroupID) engine.StateMachine {
	keys := map[string][]byte{}
	return engine.Simple{
		Do: func(cmd []byte) []byte {
			var w write
			if err := json.Unmarshal(cmd, &w); err != nil {
				return []byte(err.Error()) // deterministic: every replica returns the same error
			}
			keys[w.Key] = w.Value
			return nil
		},
		Read: func(key []byte) ([]byte, error) {
			value, ok := keys[string(key)]
			if !ok {
				return nil, errNoKey
			}
			return value, nil
		},
		Save: func(to io.Writer) error { return json.NewEncoder(to).Encode(keys) },
		Load: func(from io.Reader) error {
			clear(keys)
			return json.NewDecoder(from).Decode(&keys)
		},
	}
}
