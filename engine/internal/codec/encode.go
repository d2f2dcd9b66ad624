package codec

import (
	"bytes"
	"encoding/binary"
	"math"
	"reflect"
	"slices"
	"time"
)

// Append appends the encoding of v, which must be addressable. Only a MarshalBinary method can make it fail.
func (c *Codec) Append(dst []byte, v reflect.Value) ([]byte, error) {
	if c.isZero(v) {
		return append(dst, tagZero), nil
	}
	if c.isTime {
		t := v.Addr().Interface().(*time.Time)
		x := instant{Unix: t.Unix(), Nanos: int64(t.Nanosecond())}
		return c.elem.appendFields(append(dst, tagStruct), reflect.ValueOf(&x).Elem())
	}
	dst = append(dst, c.tag)
	switch c.tag {
	case tagInt:
		return binary.AppendVarint(dst, v.Int()), nil
	case tagUint:
		return binary.AppendUvarint(dst, v.Uint()), nil
	case tagFloat:
		f := v.Float()
		if math.IsNaN(f) {
			f = math.NaN() // CPUs produce different ones
		}
		return binary.AppendUvarint(dst, math.Float64bits(f)), nil
	case tagBytes:
		if c.marshals {
			p, err := v.Addr().Interface().(marshaler).MarshalBinary()
			return AppendBytes(dst, p), err
		}
		if v.Kind() == reflect.String {
			return AppendBytes(dst, v.String()), nil
		}
		return AppendBytes(dst, v.Bytes()), nil
	case tagList:
		return c.appendList(dst, v)
	case tagMap:
		return c.appendMap(dst, v)
	case tagStruct:
		return c.appendFields(dst, v)
	}
	return dst, nil
}

// AppendBytes appends p after its length.
func AppendBytes[T string | []byte](dst []byte, p T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(p))), p...)
}

// isZero is like v.IsZero, except that it is false for a negative zero.
func (c *Codec) isZero(v reflect.Value) bool {
	switch {
	case c.tag == tagFloat:
		return math.Float64bits(v.Float()) == 0
	case c.isTime:
		return v.Addr().Interface().(*time.Time).IsZero()
	case c.fields != nil:
		return !slices.ContainsFunc(c.fields, func(f field) bool { return !f.codec.isZero(v.Field(f.index)) })
	case c.tag == tagList && v.Kind() == reflect.Array:
		for i := range v.Len() {
			if !c.elem.isZero(v.Index(i)) {
				return false
			}
		}
		return true
	}
	return v.IsZero()
}

func (c *Codec) appendList(dst []byte, v reflect.Value) (_ []byte, err error) {
	if v.Kind() == reflect.Pointer {
		return c.elem.Append(append(dst, 1), v.Elem())
	}
	dst = binary.AppendUvarint(dst, uint64(v.Len()))
	for i := 0; i < v.Len() && err == nil; i++ {
		dst, err = c.elem.Append(dst, v.Index(i))
	}
	return dst, err
}

func (c *Codec) appendMap(dst []byte, v reflect.Value) (_ []byte, err error) {
	type span struct{ start, end int }
	var encoded []byte
	entries := make([]span, 0, v.Len())
	key := reflect.New(v.Type().Key()).Elem()
	elem := reflect.New(v.Type().Elem()).Elem()
	for it := v.MapRange(); it.Next(); {
		key.SetIterKey(it)
		elem.SetIterValue(it)
		start := len(encoded)
		if encoded, err = c.key.Append(encoded, key); err != nil {
			return dst, err
		}
		if encoded, err = c.elem.Append(encoded, elem); err != nil {
			return dst, err
		}
		entries = append(entries, span{start, len(encoded)})
	}
	slices.SortFunc(entries, func(a, b span) int { return bytes.Compare(encoded[a.start:a.end], encoded[b.start:b.end]) })
	dst = slices.Grow(binary.AppendUvarint(dst, uint64(len(entries))), len(encoded))
	for _, e := range entries {
		dst = append(dst, encoded[e.start:e.end]...)
	}
	return dst, nil
}

func (c *Codec) appendFields(dst []byte, v reflect.Value) (_ []byte, err error) {
	for _, f := range c.fields {
		if value := v.Field(f.index); err == nil && !f.codec.isZero(value) {
			dst, err = f.codec.Append(AppendBytes(dst, f.name), value)
		}
	}
	return append(dst, 0), err
}
