package adminapi

import (
	"io"

	"github.com/paxbench/paxbench/wire"
)

// ObserverPrefix marks a single query as one for the Observer, and not for the state machine.
const ObserverPrefix = "\x00paxbench audit\x00"

// Observer follows a group's state machine for the benchmark's audit. The engine calls it beside the state machine,
// because a wrapper would hide the optional methods. Its state is part of the snapshots and checkpoints, so every node
// must have one from its first start on.
type Observer interface {
	// Applied is called after each call of Apply, with a checksum of the results.
	Applied(s wire.Slot, b wire.Batch, results uint32)
	// Results returns a hash of all results so far.
	Results() uint64
	Query(dst, req []byte) ([]byte, error)

	Save() []byte
	// Load reads exactly the bytes that Save returned.
	Load(io.Reader) error
}
