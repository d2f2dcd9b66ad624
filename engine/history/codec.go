package history

import (
	"encoding/binary"
	"errors"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

// coder encodes and decodes the calls in one frame. It holds the previous call's values, which are the base for delta
// encoding.
//
// A call is encoded as:
//
//	u8       flags: kind | unknown<<2 | has operations<<3 | has group<<4 (version 2)
//	uvarint  group, if flagged
//	uvarint  client, count, reads
//	varint   session, first, stamp, invoke, each as a delta from the previous call
//	uvarint  return - invoke
//	varint   slot, as a delta, if the outcome is known
//	uvarint  index, if the outcome is known
//	uvarint  number of operations, followed by the operations, if flagged
//
// An operation is encoded as:
//
//	u8       kind | status<<4
//	uvarint  position, key
//	...      arguments: a value for put, two values for cas, a varint for incr
//	uvarint  version, if the outcome is known
//	value    result, if the outcome is known
//	uvarint  slot of the last write, for a query whose outcome is known
//
// A value is its Size as a uvarint, followed by its Bits as a u64 if Size is nonzero.
type coder struct {
	session, first, stamp, slot uint64
	invoke                      int64
}

const (
	flagUnknown = 1 << 2
	flagOps     = 1 << 3
	flagGroup   = 1 << 4
)

// append appends the encoding of c to p.
func (d *coder) append(p []byte, c *Call) []byte {
	flags := byte(c.Kind)
	if c.Unknown {
		flags |= flagUnknown
	}
	if len(c.Ops) > 0 {
		flags |= flagOps
	}
	if c.Group != 0 {
		p = binary.AppendUvarint(append(p, flags|flagGroup), uint64(c.Group))
	} else {
		p = append(p, flags)
	}
	p = binary.AppendUvarint(p, uint64(c.Client))
	p = binary.AppendUvarint(p, uint64(c.Count))
	p = binary.AppendUvarint(p, uint64(c.Reads))
	p = difference(p, &d.session, c.Session)
	p = difference(p, &d.first, c.First)
	p = difference(p, &d.stamp, c.Stamp)
	p = binary.AppendVarint(p, c.Invoke-d.invoke)
	d.invoke = c.Invoke
	p = binary.AppendUvarint(p, uint64(c.Return-c.Invoke))
	if !c.Unknown {
		p = difference(p, &d.slot, c.Slot)
		p = binary.AppendUvarint(p, uint64(c.Index))
	}
	if len(c.Ops) > 0 {
		p = binary.AppendUvarint(p, uint64(len(c.Ops)))
		for i := range c.Ops {
			p = appendOp(p, &c.Ops[i], c)
		}
	}
	return p
}

func difference(p []byte, last *uint64, v uint64) []byte {
	p = binary.AppendVarint(p, int64(v-*last))
	*last = v
	return p
}

func appendOp(p []byte, o *Op, c *Call) []byte {
	p = append(p, byte(o.Kind)|byte(o.Status)<<4)
	p = binary.AppendUvarint(p, uint64(o.At))
	p = binary.AppendUvarint(p, o.Key)
	switch o.Kind {
	case kv.OpPut:
		p = appendValue(p, o.Arg)
	case kv.OpCAS:
		p = appendValue(appendValue(p, o.Arg), o.Old)
	case kv.OpIncr:
		p = binary.AppendVarint(p, o.Delta)
	}
	if c.Unknown {
		return p
	}
	p = appendValue(binary.AppendUvarint(p, o.Version), o.Value)
	if c.Kind != Commands {
		p = binary.AppendUvarint(p, o.Wrote)
	}
	return p
}

func appendValue(p []byte, v Value) []byte {
	p = binary.AppendUvarint(p, uint64(v.Size))
	if v.Size > 0 {
		p = binary.LittleEndian.AppendUint64(p, v.Bits)
	}
	return p
}

var errCoding = errors.New("malformed call")

// cursor decodes the fields of a call.
type cursor struct{ wire.FieldDecoder }

func (r *cursor) value() (v Value) {
	v.Size = uint32(r.Uvarint())
	if v.Size > 0 {
		v.Bits = r.Uint64()
	}
	return v
}

func (r *cursor) plus(last *uint64) uint64 {
	*last += uint64(r.Varint())
	return *last
}

// next decodes one call from p into c, reusing c's memory, and returns the remainder of p.
func (d *coder) next(p []byte, c *Call) ([]byte, error) {
	r := cursor{wire.FieldDecoder{Rest: p}}
	flags := r.Byte()
	*c = Call{Kind: Kind(flags & 3), Unknown: flags&flagUnknown != 0, Ops: c.Ops[:0]}
	if flags&flagGroup != 0 {
		c.Group = wire.GroupID(r.Uvarint())
	}
	c.Client, c.Count, c.Reads = uint32(r.Uvarint()), uint32(r.Uvarint()), uint32(r.Uvarint())
	c.Session, c.First, c.Stamp = r.plus(&d.session), r.plus(&d.first), r.plus(&d.stamp)
	d.invoke += r.Varint()
	c.Invoke = d.invoke
	c.Return = c.Invoke + int64(r.Uvarint())
	if !c.Unknown {
		c.Slot, c.Index = r.plus(&d.slot), uint32(r.Uvarint())
	}
	if flags&flagOps != 0 {
		for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
			c.Ops = append(c.Ops, r.op(c))
		}
	}
	if r.Bad || c.Kind >= kinds || flags >= 2*flagGroup || c.Return < c.Invoke {
		return nil, errCoding
	}
	return r.Rest, nil
}

func (r *cursor) op(c *Call) (o Op) {
	b := r.Byte()
	o.Kind, o.Status = kv.Op(b&15), kv.Status(b>>4)
	o.At, o.Key = uint32(r.Uvarint()), r.Uvarint()
	switch o.Kind {
	case kv.OpPut:
		o.Arg = r.value()
	case kv.OpCAS:
		o.Arg, o.Old = r.value(), r.value()
	case kv.OpIncr:
		o.Delta = r.Varint()
	case kv.OpGet, kv.OpDelete:
	default:
		r.Fail()
	}
	if c.Unknown {
		return o
	}
	o.Version, o.Value = r.Uvarint(), r.value()
	if c.Kind != Commands {
		o.Wrote = r.Uvarint()
	}
	return o
}
