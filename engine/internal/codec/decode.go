package codec

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/internal/fields"
)

// Unknown says what Decode does with a field that the type lacks.
type Unknown bool

const (
	RefuseUnknown Unknown = false
	SkipUnknown   Unknown = true
)

var errMalformed = errors.New("the encoding is malformed")

// skipDepthMax bounds the recursion into an unknown field. The types bound all other recursion.
const skipDepthMax = 100

type decoder struct {
	fields.Decoder
	unknown Unknown
	err     error // the first failure, unless that was a malformed field
}

// Decode decodes p into v, which must be addressable and zero. v shares no memory with p.
func (c *Codec) Decode(p []byte, v reflect.Value, unknown Unknown) error {
	d := decoder{Decoder: fields.Decoder{Rest: p}, unknown: unknown}
	d.value(c, v)
	if d.err == nil && (d.Bad || len(d.Rest) > 0) {
		return errMalformed
	}
	return d.err
}

func (d *decoder) fail(err error) {
	if err != nil && !d.Bad {
		d.err = err
		d.Fail()
	}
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
	if n > uint64(len(d.Rest)) {
		d.Fail()
		return 0
	}
	return int(n)
}

func (d *decoder) value(c *Codec, v reflect.Value) {
	tag := d.Byte()
	if tag == tagZero || !d.fits(tag == c.tag, v) {
		return
	}
	switch tag {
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
		case c.marshals:
			d.fail(v.Addr().Interface().(marshaler).UnmarshalBinary(bytes.Clone(p)))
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
			*v.Addr().Interface().(*time.Time) = d.time(c)
		} else {
			d.fields(c, v)
		}
	}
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
			d.value(rest[i].codec, v.Field(rest[i].index))
			rest = rest[i+1:]
		case d.unknown == SkipUnknown:
			d.skip(0)
		default:
			d.fail(fmt.Errorf("type %v has no field %.60q", v.Type(), string(name)))
		}
	}
}

func (d *decoder) time(c *Codec) time.Time {
	var x instant
	d.fields(c.elem, reflect.ValueOf(&x).Elem())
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
