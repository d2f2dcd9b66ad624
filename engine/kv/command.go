package kv

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv/internal/protocol"
	"github.com/paxbench/paxbench/wire"
)

var le = binary.LittleEndian

// KeyBytesMax is the maximum length of a key. Values are limited only by the maximum size of a command.
const KeyBytesMax = 4096

// reserved starts the keys that hold receipts and the queues of locks.
const reserved = "\xff\xff"

// Op identifies the operation of a command.
type Op uint8

// The operations. These numbers are stored in logs, so they must never change.
const (
	OpGet Op = 1 + iota
	OpPut
	OpDelete
	OpCAS
	OpIncr
	OpMulti
	OpPutIf
	OpDeleteIf
	OpDeletePrefix
	OpOnce
	OpCompact
	OpQuota
	opTick // the operations on locks follow, and then package upkeep's operations
)

// operations says what each operation may be part of.
var operations = [256]struct {
	inMulti   bool // it may be in the lists of a multi
	inOnce    bool // it may have an idempotency key
	writesKey bool // it may change Command.Key, and no other key that is not reserved
}{
	OpGet:          {inMulti: true},
	OpPut:          {inMulti: true, inOnce: true, writesKey: true},
	OpDelete:       {inMulti: true, inOnce: true, writesKey: true},
	OpCAS:          {inMulti: true, inOnce: true, writesKey: true},
	OpIncr:         {inMulti: true, inOnce: true, writesKey: true},
	OpMulti:        {inOnce: true},
	OpPutIf:        {inMulti: true, inOnce: true, writesKey: true},
	OpDeleteIf:     {inMulti: true, inOnce: true, writesKey: true},
	OpDeletePrefix: {inOnce: true},

	protocol.OpAcquire:  {writesKey: true},
	protocol.OpRelease:  {writesKey: true},
	protocol.OpWithdraw: {writesKey: true},
}

// Status is the outcome of a KV command. It is the first byte of the result.
type Status uint8

const (
	StatusOK        Status = iota
	StatusNotFound         // a get or delete found no value
	StatusMismatch         // a cas found a different value than expected, or a condition did not hold
	StatusBadValue         // an incr found a value that is not 8 bytes long
	StatusMalformed        // the command could not be decoded
	StatusTooLarge         // the block's reply is full: the value is omitted, or the multi is not executed
	StatusGuard            // a guard of a multi failed, so its second list was executed
	StatusQuota            // the write or multi was not executed, because of the quota, or a lack of memory or disk space
	StatusReused           // the write was not executed, because its idempotency key belongs to another
	StatusBusy             // the write was not executed, because there is no space for its idempotency key yet
	statusEnd
)

var statusNames = [statusEnd]string{"ok", "not found", "mismatch", "bad value", "malformed", "too large",
	"guard did not hold", "over quota", "idempotency key reused", "too many idempotency keys"}

func (s Status) String() string {
	if s < statusEnd {
		return statusNames[s]
	}
	return fmt.Sprintf("Status(%d)", uint8(s))
}

// ErrMalformed is returned when a result, an answer or a snapshot cannot be decoded.
var ErrMalformed = errors.New("kv: malformed")

// Command is a decoded command. Its byte slices alias the encoded command.
type Command struct {
	Op     Op
	Key    []byte // the prefix, for a prefix deletion
	Value  []byte // the new value; the first key for a prefix deletion; the wrapped command for OpOnce
	Old    []byte // the expected value, for cas
	Expect bool   // for cas: true if Old is expected, false if the key must have no value
	Delta  int64  // the increment, for incr
	Multi  []byte // the encoded guards and lists of a multi, which has no Key

	conditions byte
	version    uint64 // the expected version; for a tick, the expected time
	number     uint64 // the time to live or a tick's step, in milliseconds; or the quota or the ceiling
	slack      uint64 // for a tick; see head.slack
	hasSlack   bool   // the tick states its slack, which those of level 1 do not

	step upkeep.Header // zero if the command has none
}

// The conditions of OpPutIf.
const (
	ifVersion = 1
	ifAbsent  = 2
)

// PutOptions are the conditions and the time to live of a put.
type PutOptions struct {
	IfVersion bool // the key's version must be Version; implied unless Version is 0
	Version   uint64
	IfAbsent  bool // the key must have no value

	// TTL, unless it is 0, makes the store delete the key that long after this write, and never earlier. Any later
	// write to the key, except an incr, replaces the time to live.
	TTL time.Duration
}

// AppendPutIf appends a put with options. If a condition does not hold, the result has StatusMismatch and the key's
// version.
func AppendPutIf(dst, key, value []byte, o PutOptions) []byte {
	o.IfVersion = o.IfVersion || o.Version != 0
	dst = append(appendKey(dst, OpPutIf, key), byte(btoi(o.IfVersion)*ifVersion|btoi(o.IfAbsent)*ifAbsent))
	ttl := uint64(0)
	if o.TTL != 0 {
		ttl = uint64((max(o.TTL, 1)-1)/time.Millisecond + 1)
	}
	return append(binary.AppendUvarint(binary.AppendUvarint(dst, o.Version), ttl), value...)
}

// AppendDeleteIf appends the command that removes key's value if the key has the given version. Otherwise the result
// has StatusMismatch and the key's version.
func AppendDeleteIf(dst, key []byte, version uint64) []byte {
	return binary.AppendUvarint(appendKey(dst, OpDeleteIf, key), version)
}

// AppendQuota appends the command that limits Stats.Bytes, or removes the limit if bytes is 0.
func AppendQuota(dst []byte, bytes uint64) []byte {
	return binary.AppendUvarint(appendKey(dst, OpQuota, nil), bytes)
}

// AppendGet appends the command that reads key through the log.
func AppendGet(dst, key []byte) []byte { return appendKey(dst, OpGet, key) }

// AppendPut appends the command that sets key to value.
func AppendPut(dst, key, value []byte) []byte {
	return append(appendKey(dst, OpPut, key), value...)
}

// AppendDelete appends the command that removes key's value.
func AppendDelete(dst, key []byte) []byte { return appendKey(dst, OpDelete, key) }

// AppendCAS appends the command that sets key to value if its current value is old. If old is nil, the command succeeds
// only if the key has no value.
func AppendCAS(dst, key, old, value []byte) []byte {
	dst = append(appendKey(dst, OpCAS, key), byte(btoi(old != nil)))
	return append(wire.AppendCommand(dst, old), value...)
}

// AppendIncr appends the command that adds delta to the integer at key.
func AppendIncr(dst, key []byte, delta int64) []byte {
	return le.AppendUint64(appendKey(dst, OpIncr, key), uint64(delta))
}

func appendKey(dst []byte, op Op, key []byte) []byte {
	dst = append(dst, byte(op))
	dst = binary.AppendUvarint(dst, uint64(len(key)))
	return append(dst, key...)
}

// DecodeCommand decodes a command; ok is false if it is malformed. It does not allocate.
func DecodeCommand(p []byte) (c Command, ok bool) {
	ok = c.decode(p)
	return c, ok
}

// decode is like DecodeCommand, but decodes into c.
func (c *Command) decode(p []byte) (ok bool) {
	*c = Command{}
	if len(p) < 2 {
		return false
	}
	c.Op = Op(p[0])
	if c.Op == OpMulti {
		c.Multi = p[1:]
		return checkMulti(c.Multi)
	}
	var rest []byte
	c.Key, rest, ok = cutBytes(p[1:])
	if !ok || len(c.Key) > KeyBytesMax {
		return c.decodeSized(p[1:])
	}
	switch c.Op {
	case OpGet, OpDelete:
		return len(rest) == 0
	case OpPut:
		c.Value = rest
		return true
	case OpCAS:
		if len(rest) == 0 || rest[0] > 1 {
			return false
		}
		c.Expect = rest[0] == 1
		c.Old, c.Value, ok = cutBytes(rest[1:])
		return ok && (c.Expect || len(c.Old) == 0)
	case OpIncr:
		if len(rest) != 8 {
			return false
		}
		c.Delta = int64(le.Uint64(rest))
		return true
	}
	return c.decodeArguments(rest)
}

// decodeSized decodes what follows the first byte of a step that has a header.
func (c *Command) decodeSized(p []byte) (ok bool) {
	if c.step, p, ok = upkeep.CutHeader(p); !ok || len(c.step.From) > KeyBytesMax {
		return false
	}
	c.Key, p, ok = cutBytes(p)
	if !ok || len(c.Key) > KeyBytesMax {
		return false
	}
	if !c.decodeArguments(p) {
		return false
	}
	if c.Op == OpOnce {
		return Op(c.Value[0]) == OpDeletePrefix
	}
	return c.Op == OpDeletePrefix || c.Op == OpCompact || c.Op == opTick
}

// decodeArguments decodes the arguments of the operations from OpPutIf on.
func (c *Command) decodeArguments(args []byte) bool {
	d := decode(args)
	switch c.Op {
	case OpPutIf:
		c.conditions, c.version, c.number = d.Byte(), d.Uvarint(), d.Uvarint()
		c.Value = d.Rest
		return !d.Bad && c.conditions <= ifVersion|ifAbsent && c.number < 1<<48
	case OpDeleteIf:
		c.conditions, c.version = ifVersion, d.Uvarint()
		return d.end() == nil
	case OpDeletePrefix:
		c.Value = args
		return len(args) <= KeyBytesMax
	case OpOnce:
		if !holdsReceipts(c.Key) || len(args) <= resultAt {
			return false
		}
		c.Old, c.Value = args[:resultAt], args[resultAt:]
		var inner Command
		return operations[c.Value[0]].inOnce && inner.decode(c.Value) && inner.step.Keys == 0
	case protocol.OpAcquire, protocol.OpRelease, protocol.OpWithdraw:
		c.Value = args
		_, ok := protocol.DecodeLockRequest(c.Key, args)
		return ok && string(c.Key) < reserved
	case OpCompact:
	case OpQuota, upkeep.OpCeiling:
		c.number = d.Uvarint()
	case upkeep.OpPurgeReceipts:
		c.number = d.Uvarint()
		c.version = d.Uvarint()
		if c.number >= upkeep.ReceiptParts {
			return false
		}
	case opTick:
		if len(c.Key) > 0 { // see appendExpire
			return len(args) == 0
		}
		c.version = d.Uvarint()
		c.number = d.Uvarint()
		c.hasSlack = len(d.Rest) > 0
		if c.hasSlack {
			c.slack = d.Uvarint()
		}
		if c.slack > slackMax || !c.hasSlack && c.number > tickMax {
			return false
		}
	default:
		return false
	}
	return len(c.Key) == 0 && d.end() == nil
}

// keyOf returns the key of a command without validating the rest. The result is meaningless for a multi or a malformed
// command.
func keyOf(cmd []byte) []byte {
	if len(cmd) < 2 {
		return nil
	}
	if end := 2 + int(cmd[1]); cmd[1] < 0x80 && end <= len(cmd) {
		return cmd[2:end]
	}
	key, _, _ := cutBytes(cmd[1:])
	return key
}

// shortPut is a fast path that avoids decode for the most common command, a put whose key is shorter than 128 bytes. It
// returns the value of such a command.
func shortPut(cmd []byte) (value []byte, ok bool) {
	if len(cmd) < 2 || Op(cmd[0]) != OpPut || cmd[1] >= 0x80 || 2+int(cmd[1]) > len(cmd) {
		return nil, false
	}
	return cmd[2+int(cmd[1]):], true
}

// cutBytes splits a uvarint-prefixed byte string off the front of p.
func cutBytes(p []byte) (b, rest []byte, ok bool) {
	n, w := cutUvarint(p)
	if w <= 0 || n > uint64(len(p)-w) {
		return nil, nil, false
	}
	end := w + int(n)
	return p[w:end:end], p[end:], true
}

// cutUvarint is binary.Uvarint with a fast path for one-byte values.
func cutUvarint(p []byte) (uint64, int) {
	if len(p) > 0 && p[0] < 0x80 {
		return uint64(p[0]), 1
	}
	return binary.Uvarint(p)
}

// Result is the decoded result of a KV command. Value aliases the encoded result.
type Result struct {
	Status  Status
	Version uint64 // the key's version after the command
	Value   []byte // the key's value, for get, incr and a cas that mismatched
}

// appendResult appends a result's status and version. The caller appends the value, if any.
func appendResult(dst []byte, s Status, version uint64) []byte {
	dst = append(dst, byte(s))
	return binary.AppendUvarint(dst, version)
}

// DecodeResult decodes the result of a command. It does not allocate.
func DecodeResult(p []byte) (Result, error) {
	if len(p) < 2 || p[0] >= byte(statusEnd) {
		return Result{}, fmt.Errorf("%w: result of %d bytes", ErrMalformed, len(p))
	}
	v, w := cutUvarint(p[1:])
	if w <= 0 {
		return Result{}, fmt.Errorf("%w: result's version", ErrMalformed)
	}
	return Result{Status: Status(p[0]), Version: v, Value: p[1+w:]}, nil
}

// Int decodes Value as a counter written by incr. ok is false if the value is not 8 bytes long.
func (r Result) Int() (v int64, ok bool) {
	if len(r.Value) != 8 {
		return 0, false
	}
	return int64(le.Uint64(r.Value)), true
}
