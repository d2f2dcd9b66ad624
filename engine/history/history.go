package history

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

// Kind is the type of a call.
type Kind uint8

// The kinds of call.
const (
	Commands Kind = iota // a block of commands that goes through the log
	Query                // a linearizable query
	Stale                // a query of one replica's local state, which may be stale
	kinds
)

// Call is one client request. Times are in nanoseconds since the end of the load's warm-up, on a single monotonic
// clock.
type Call struct {
	Client  uint32
	Kind    Kind
	Unknown bool // the call may have taken effect at any time after Invoke, or not at all

	Invoke int64 // at or before the time when the call was sent
	Return int64 // at or after the time when the outcome arrived, or when the client gave up

	// Group is the group that handled the call. It is 0 if the cluster has only one group (see Head.Groups).
	Group wire.GroupID

	// Slot is the call's position in the log, and is unset if the outcome is unknown. For a query, it is the last slot
	// that the replica had applied.
	Slot  uint64
	Index uint32 // index of the block in the slot's batch

	Session uint64 // 0 if the session is not known
	First   uint64 // sequence number of the first command
	Count   uint32 // number of commands

	// Stamp and Reads describe how the load generated the commands. Reads of them are reads, and the writes carry
	// consecutive stamps that start at Stamp.
	Stamp uint64
	Reads uint32

	Ops []Op // the operations on sampled keys, in order
}

// Op is one operation on a sampled key, together with its result.
type Op struct {
	At   uint32 // position among the commands of the call
	Kind kv.Op  // OpGet for a query
	Key  uint64

	Arg   Value // new value, for put and cas
	Old   Value // expected value for cas, or None if the key is expected to be absent
	Delta int64 // amount to add, for incr

	// The remaining fields hold the result. They are set only if the call was acknowledged.
	Status  kv.Status
	Version uint64
	Value   Value  // value read by get, current value after a failed cas, or new value after incr
	Wrote   uint64 // for a query, the slot of the key's last write
}

// Value is a fixed-size fingerprint of a value. Equal byte strings have equal Values. The zero Value is None.
type Value struct {
	Size uint32 // length in bytes plus 1, or 0 for None
	Bits uint64 // the bytes in little-endian order if there are exactly 8, otherwise their hash
}

// None represents the absence of a value.
var None = Value{}

// ValueOf returns the Value for p.
func ValueOf(p []byte) Value {
	if len(p) == 8 {
		return Value{9, binary.LittleEndian.Uint64(p)}
	}
	return Value{uint32(len(p)) + 1, kv.ValueHash(p)}
}

// Int returns the Value for the 8-byte encoding of v.
func Int(v uint64) Value { return Value{9, v} }

func (v Value) String() string {
	switch v.Size {
	case 0:
		return "none"
	case 9:
		return fmt.Sprint(int64(v.Bits))
	}
	return fmt.Sprintf("#%016x (%d bytes)", v.Bits, v.Size-1)
}

// Take decodes the result of a kv command into o. It returns false if the result is malformed.
func (o *Op) Take(result []byte) (ok bool) {
	r, err := kv.DecodeResult(result)
	if err != nil {
		return false
	}
	o.Status, o.Version, o.Value = r.Status, r.Version, None
	tells := r.Status == kv.StatusOK && (o.Kind == kv.OpGet || o.Kind == kv.OpIncr) || r.Status == kv.StatusMismatch
	if tells {
		o.Value = ValueOf(r.Value)
	}
	return true
}

// TakeAnswer decodes the answer to a kv get query into o. It returns false if the answer is malformed.
func (o *Op) TakeAnswer(answer []byte) (ok bool) {
	a, err := kv.DecodeGetAnswer(answer)
	if err != nil {
		return false
	}
	o.Status, o.Version, o.Value, o.Wrote = a.Status, a.Version, None, uint64(a.Slot)
	if a.Status == kv.StatusOK {
		o.Value = ValueOf(a.Value)
	}
	return true
}

// Writes reports whether the operation could change its key.
func (o *Op) Writes() bool { return o.Kind != kv.OpGet }

// Head describes the run that a history was recorded from.
type Head struct {
	Version  int       `json:"version"`
	Started  time.Time `json:"started"` // start of the recording; call times are relative to a later moment
	Seed     uint64    `json:"seed"`
	SM       string    `json:"sm"`
	ReadMode string    `json:"read_mode"`
	Keys     int       `json:"keys"`    // number of keys in the load
	Sampled  int       `json:"sampled"` // number of keys whose operations are recorded
	Fresh    bool      `json:"fresh"`   // whether all keys were unwritten when the recording began
	Groups   int       `json:"groups,omitempty"`
}

// Registers is the Head.SM of a history of puts and gets that has no slots, sessions or versions. Times are comparable
// only among the calls on one key.
const Registers = "registers"

// formatVersion is the newest version of the file format. A single-group history is written in version 1, which every
// build can read.
const formatVersion = 2

// version returns the oldest format version that can represent this history.
func (h *Head) version() int {
	if h.Groups > 1 {
		return 2
	}
	return 1
}

// Tail summarizes a finished recording.
type Tail struct {
	Calls uint64 `json:"calls"`
	Ops   uint64 `json:"ops"` // operations on sampled keys

	// Cut is the time up to which the operations on sampled keys are complete. Operations sent at or after Cut may be
	// missing. It is Never if none are missing.
	Cut     int64  `json:"cut"`
	Dropped uint64 `json:"dropped"` // calls that were dropped because the writer fell behind
}

// Never is the value of Tail.Cut for a recording in which no operations are missing.
const Never = int64(1<<63 - 1)
