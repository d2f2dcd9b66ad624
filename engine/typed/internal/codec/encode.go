package codec

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"slices"
)

type encoder struct {
	err        error  // the first failure
	path       string // of the field that is being encoded
	depth      int
	skipOpaque bool
	exact      bool             // see AppendExact
	used       map[FieldID]bool // if not nil, gets the fields that are not zero
	targets    *targets         // nil unless the value is a State with pointers, or exact is set

	hashedBytes int // see hashTarget
}

// Append appends the encoding of v, which must be addressable. It fails if v could not be decoded to what it is.
func (c *Codec) Append(dst []byte, v reflect.Value) ([]byte, error) {
	var e encoder
	return e.checked(dst, c, v)
}

// AppendExact is like Append for a state. It also fails if v holds a slice in two places, or a time that is not in UTC.
// CheckSharedMaps covers the maps.
func (c *Codec) AppendExact(dst []byte, v reflect.Value) ([]byte, error) {
	e := encoder{exact: true}
	return e.checked(dst, c, v)
}

func (e *encoder) checked(dst []byte, c *Codec, v reflect.Value) ([]byte, error) {
	dst = e.root(dst, c, v)
	if e.err == nil && e.targets != nil {
		return dst, e.targets.checkOverlap(e.exact)
	}
	return dst, e.err
}

// AppendComparable is like Append, but leaves out the values whose encoding may vary (see Opaque), and replaces pointers
// with hashes (see hashTarget). size includes the bytes that were hashed. If used is not nil, it gets the fields that hold
// data somewhere in v, and c must come from Restrict.
func (c *Codec) AppendComparable(dst []byte, v reflect.Value, used map[FieldID]bool) (_ []byte, size int, _ error) {
	e := encoder{skipOpaque: true, used: used}
	dst = e.root(dst, c, v)
	if used != nil && c.Traits().Opaque {
		complete := encoder{used: used}
		complete.root(nil, c, v)
	}
	return dst, len(dst) + e.hashedBytes, e.err
}

// AppendBytes appends p after its length.
func AppendBytes[T string | []byte](dst []byte, p T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(p))), p...)
}

func (e *encoder) root(dst []byte, c *Codec, v reflect.Value) []byte {
	e.path = "the value"
	if c.use != State || !e.exact && !c.Traits().pointers {
		return e.value(dst, c, v)
	}
	e.targets = &targets{numbers: map[address]int{}, unchecked: e.skipOpaque}
	if e.skipOpaque {
		e.targets.hashes = c.newTargetHashes()
	}
	e.targets.number(target{c, v, c.t.String()})
	for i := 0; i < len(e.targets.list) && e.err == nil; i++ {
		next := e.targets.list[i]
		e.path = next.path
		dst = e.value(dst, next.codec, next.value)
	}
	return dst
}

func (e *encoder) fail(err error) {
	if err != nil && e.err == nil {
		e.err = fmt.Errorf("%s: %w", e.path, err)
	}
}

func (e *encoder) value(dst []byte, c *Codec, v reflect.Value) []byte {
	if e.isZero(c, v) {
		return append(dst, tagZero)
	}
	return e.nonzero(dst, c, v)
}

func (e *encoder) nonzero(dst []byte, c *Codec, v reflect.Value) []byte {
	if e.depth >= depthMax {
		e.fail(errDepth)
	}
	if e.err != nil {
		return dst
	}
	if e.targets != nil && v.Kind() == reflect.Slice {
		e.targets.addSlice(v, e.path)
	}
	if len(dst) > 1<<20 {
		dst = Grow(dst, 64<<10) // so that append need not
	}
	e.depth++
	dst = append(dst, c.tag)
	switch c.tag {
	case tagInt:
		dst = binary.AppendVarint(dst, v.Int())
	case tagUint:
		dst = binary.AppendUvarint(dst, v.Uint())
	case tagFloat:
		f := v.Float()
		if math.IsNaN(f) {
			f = math.NaN() // CPUs produce different ones
		}
		dst = binary.AppendUvarint(dst, math.Float64bits(f))
	case tagBytes:
		dst = e.bytes(dst, c, v)
	case tagList:
		dst = e.list(dst, c, v)
	case tagMap:
		dst = e.entries(dst, c, v)
	case tagStruct:
		dst = e.fields(dst, c, v)
	case tagPointer:
		dst = e.pointer(dst, c, v)
	}
	e.depth--
	return dst
}

// isZero is like v.IsZero, except that it is false for a negative zero, and ignores what is not encoded.
func (e *encoder) isZero(c *Codec, v reflect.Value) bool {
	switch {
	case c.marshaler != nil:
		if n, ok := v.Addr().Interface().(*big.Int); ok {
			return n.Sign() == 0 // a computed zero has a buffer, which a decoded one lacks
		}
		skipped := c.opaque && e.skipOpaque
		return skipped || v.IsZero()
	case c.tag == tagMap && e.skipOpaque:
		return v.IsNil() || c.key.opaqueKey()
	case c.tag == tagFloat:
		return math.Float64bits(v.Float()) == 0
	case c.isTime:
		return timeIn(v).IsZero()
	case c.tag == tagStruct:
		for i := range c.fields {
			if f := &c.fields[i]; !e.isZero(f.codec, f.of(v)) {
				return false
			}
		}
		return true
	case v.Kind() == reflect.Array:
		for i := range v.Len() {
			if !e.isZero(c.elem, v.Index(i)) {
				return false
			}
		}
		return true
	}
	return v.IsZero()
}

func (e *encoder) bytes(dst []byte, c *Codec, v reflect.Value) []byte {
	if e.skipOpaque && isByteArray(c.t) {
		return AppendBytes(dst, v.Bytes())
	}
	if c.opaque && e.used != nil {
		noteExported(e.used, v, FieldID{Struct: c.recorded}, nil)
	}
	if c.marshaler != nil {
		p, err := c.marshaler.marshal(v.Addr().Interface())
		e.fail(err)
		return AppendBytes(dst, p)
	}
	if v.Kind() == reflect.String {
		return AppendBytes(dst, v.String())
	}
	return AppendBytes(dst, v.Bytes())
}

func (e *encoder) list(dst []byte, c *Codec, v reflect.Value) []byte {
	if v.Kind() == reflect.Pointer {
		return e.value(append(dst, 1), c.elem, v.Elem())
	}
	dst = binary.AppendUvarint(dst, uint64(v.Len()))
	for i := 0; i < v.Len() && e.err == nil; i++ {
		dst = e.value(dst, c.elem, v.Index(i))
	}
	return dst
}

// entries sorts the keys before it encodes any value, because the numbers of pointers depend on the order.
func (e *encoder) entries(dst []byte, c *Codec, v reflect.Value) []byte {
	type entry struct{ start, end, index int }
	var keys []byte
	entries := make([]entry, 0, v.Len())
	key := reflect.New(c.key.t).Elem()
	values := reflect.MakeSlice(reflect.SliceOf(c.elem.t), v.Len(), v.Len())
	for it := v.MapRange(); it.Next(); {
		key.SetIterKey(it)
		values.Index(len(entries)).SetIterValue(it)
		start := len(keys)
		keys = e.value(keys, c.key, key)
		entries = append(entries, entry{start, len(keys), len(entries)})
	}
	compare := func(a, b entry) int { return bytes.Compare(keys[a.start:a.end], keys[b.start:b.end]) }
	slices.SortFunc(entries, compare)
	dst = binary.AppendUvarint(dst, uint64(len(entries)))
	for i, x := range entries {
		if c.use == State && i > 0 && compare(entries[i-1], x) == 0 {
			e.fail(errEqualKeys)
		}
		dst = e.value(append(dst, keys[x.start:x.end]...), c.elem, values.Index(x.index))
	}
	return dst
}

func (e *encoder) fields(dst []byte, c *Codec, v reflect.Value) []byte {
	if c.isTime && e.exact {
		e.fail(checkZone(*timeIn(v)))
	}
	if c.isTime { // an instant, without the allocation that reflection would need
		dst = appendIntField(dst, "Nanos", int64(timeIn(v).Nanosecond()))
		dst = appendIntField(dst, "Unix", timeIn(v).Unix())
	}
	outer := e.path
	for i := range c.fields {
		f := &c.fields[i]
		value := f.of(v)
		if e.isZero(f.codec, value) {
			continue
		}
		if e.used != nil {
			e.used[f.id] = true
		}
		e.path = f.path
		dst = e.nonzero(AppendBytes(dst, f.name), f.codec, value)
	}
	e.path = outer
	return append(dst, 0)
}

func appendIntField(dst []byte, name string, n int64) []byte {
	if n == 0 {
		return dst
	}
	return binary.AppendVarint(append(AppendBytes(dst, name), tagInt), n)
}
