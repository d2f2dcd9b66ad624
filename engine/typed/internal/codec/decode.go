package codec

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// Unknown says what Decode does with a field that the type lacks.
type Unknown bool

const (
	RefuseUnknown Unknown = false
	SkipUnknown   Unknown = true
)

// ErrUnmarshal is wrapped by the error of a type that decodes itself.
var ErrUnmarshal = errors.New("a value refuses its encoding")

var (
	errMalformed = errors.New("the encoding is malformed")
	errDepth     = fmt.Errorf("it contains itself, or is nested more than %d levels deep", depthMax)
	errEqualKeys = errors.New("two keys of a map have the same encoding, so an entry would be lost; " +
		"if they are NaN, let a command copy the other entries to a new map")
)

// skipDepthMax bounds the recursion into an unknown field.
const skipDepthMax = 100

type decoder struct {
	wire.FieldDecoder
	unknown Unknown
	err     error  // the first failure, unless that was a malformed field
	path    string // of the field that is being decoded
	depth   int
	values  int // how many more elements the input can hold, which bounds the memory for nested lists
	targets []target
	seen    map[*field]bool // if not nil, gets the fields that were decoded
}

// Decode decodes p into v, which must be addressable and zero. v shares no memory with p.
func (c *Codec) Decode(p []byte, v reflect.Value, unknown Unknown) error {
	d := decoder{unknown: unknown}
	return d.root(c, p, v)
}

func (d *decoder) root(c *Codec, p []byte, v reflect.Value) error {
	d.Rest = p
	d.values = len(p)
	if c.use == State {
		d.targets = []target{{codec: c, value: v}}
	}
	d.value(c, v)
	for i := 1; i < len(d.targets) && !d.Bad; i++ {
		next := d.targets[i]
		d.path = next.path
		d.value(next.codec, next.value)
	}
	if d.err == nil && (d.Bad || len(d.Rest) > 0) {
		return errMalformed
	}
	return d.err
}

func (d *decoder) fail(err error) {
	if err == nil || d.Bad {
		return
	}
	d.err = err
	if d.path != "" {
		d.err = fmt.Errorf("%s: %w", d.path, err)
	}
	d.Fail()
}

// fits fails unless ok is set, and reports whether decoding can continue.
func (d *decoder) fits(ok bool, v reflect.Value) bool {
	if !ok {
		d.fail(fmt.Errorf("a value does not fit type %v", v.Type()))
	}
	return !d.Bad
}

// count decodes a number of values, each of which takes at least a byte.
func (d *decoder) count() int {
	n := d.Uvarint()
	if n > uint64(min(len(d.Rest), d.values)) {
		d.Fail()
		return 0
	}
	d.values -= int(n)
	return int(n)
}

func (d *decoder) value(c *Codec, v reflect.Value) {
	tag := d.Byte()
	if tag == tagZero || !d.fits(tag == c.tag, v) {
		return
	}
	if d.depth >= depthMax {
		d.fail(errDepth)
		return
	}
	d.depth++
	switch tag {
	case tagPointer:
		d.pointer(c, v)
	case tagTrue:
		v.SetBool(true)
	case tagInt:
		if n := d.Varint(); d.fits(!v.OverflowInt(n), v) {
			v.SetInt(n)
		}
	case tagUint:
		if n := d.Uvarint(); d.fits(!v.OverflowUint(n), v) {
			v.SetUint(n)
		}
	case tagFloat:
		f := math.Float64frombits(d.Uvarint())
		v.SetFloat(f)
		d.fits(v.Float() == f || math.IsNaN(f), v)
	case tagBytes:
		switch p := d.Bytes(); {
		case d.Bad:
		case c.marshaler != nil:
			if err := c.marshaler.unmarshal(v.Addr().Interface(), bytes.Clone(p)); err != nil {
				d.fail(fmt.Errorf("%w: %w", ErrUnmarshal, err))
			}
		case v.Kind() == reflect.String:
			v.SetString(string(p))
		default:
			v.SetBytes(slices.Clip(bytes.Clone(p)))
		}
	case tagList:
		d.list(c, v)
	case tagMap:
		d.entries(c, v)
	case tagStruct:
		if c.isTime {
			*timeIn(v) = d.time()
		} else {
			d.fields(c, v)
		}
	}
	d.depth--
}

func (d *decoder) list(c *Codec, v reflect.Value) {
	n := d.count()
	if v.Kind() == reflect.Pointer {
		if d.fits(n == 1, v) {
			v.Set(reflect.New(v.Type().Elem()))
			d.value(c.elem, v.Elem())
		}
		return
	}
	if v.Kind() == reflect.Slice {
		v.Set(reflect.MakeSlice(v.Type(), n, n))
	}
	d.fits(n == v.Len(), v)
	for i := 0; i < n && !d.Bad; i++ {
		d.value(c.elem, v.Index(i))
	}
}

func (d *decoder) entries(c *Codec, v reflect.Value) {
	n := d.count()
	v.Set(reflect.MakeMapWithSize(v.Type(), n))
	key := reflect.New(v.Type().Key()).Elem()
	elem := reflect.New(v.Type().Elem()).Elem()
	for ; n > 0 && !d.Bad; n-- {
		key.SetZero()
		elem.SetZero()
		d.value(c.key, key)
		d.value(c.elem, elem)
		v.SetMapIndex(key, elem)
	}
}

func (d *decoder) fields(c *Codec, v reflect.Value) {
	rest := c.fields // the names are ordered, so no field is decoded twice
	for name := d.Bytes(); len(name) > 0; name = d.Bytes() {
		switch i := slices.IndexFunc(rest, func(f field) bool { return f.name == string(name) }); {
		case i >= 0:
			d.field(&rest[i], v)
			rest = rest[i+1:]
		case d.unknown == SkipUnknown:
			d.skip(0)
		default:
			d.fail(fmt.Errorf("type %v has no field %.60q", v.Type(), string(name)))
		}
	}
}

func (d *decoder) field(f *field, owner reflect.Value) {
	outer := d.path
	d.path = f.path
	d.value(f.codec, f.of(owner))
	d.path = outer
	if d.seen != nil && !d.Bad {
		d.seen[f] = true
	}
}

func (d *decoder) time() time.Time {
	var x instant
	// A separate decoder keeps the instant's fields out of depth and seen.
	inner := decoder{FieldDecoder: d.FieldDecoder, unknown: d.unknown, values: d.values}
	inner.fields(instantCodec, reflect.ValueOf(&x).Elem())
	d.fail(inner.err)
	d.FieldDecoder = inner.FieldDecoder
	return time.Unix(x.Unix, x.Nanos).UTC()
}

func (d *decoder) skip(depth int) {
	if depth > skipDepthMax {
		d.Fail()
	}
	switch tag := d.Byte(); tag {
	case tagZero, tagTrue:
	case tagInt, tagUint, tagFloat:
		d.Uvarint()
	case tagBytes:
		d.Bytes()
	case tagList, tagMap:
		for n := d.count(); n > 0 && !d.Bad; n-- {
			if tag == tagMap {
				d.skip(depth + 1)
			}
			d.skip(depth + 1)
		}
	case tagStruct:
		for len(d.Bytes()) > 0 {
			d.skip(depth + 1)
		}
	default:
		d.Fail()
	}
}
