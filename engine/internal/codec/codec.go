// Package codec is the encoding of package typed. Equal values have equal encodings, and a value decodes to what it was.
//
// Each value starts with a tag. Counts, lengths and numbers are varints.
//
//	0                          the zero value of any type
//	1                          true
//	2 n, 3 n, 4 n              a signed integer, an unsigned one, the bits of a float64
//	5 length bytes             a string, a []byte, or the result of MarshalBinary
//	6 count value...           a slice or an array, or with count 1 the target of a pointer
//	7 count (key value)...     a map, in the order of the encoded keys
//	8 (length name value)... 0 a struct's fields that are not zero, in the order of their names
//
// A time.Time is encoded as an instant, the struct in this file. Logs and snapshots hold these bytes, so they must never change.
package codec

import (
	"encoding"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"
)

const (
	tagZero byte = iota
	tagTrue
	tagInt
	tagUint
	tagFloat
	tagBytes
	tagList
	tagMap
	tagStruct
)

// A Use says what a type is for. Each one permits fewer types than the one before.
type Use int

const (
	Message Use = iota // a command, a query or a result
	State              // a value that must behave the same after it has been decoded
	mapKey
)

// A Codec encodes and decodes one type. It is safe for concurrent use.
type Codec struct {
	tag       byte
	marshals  bool // the type is a marshaler
	isTime    bool
	key, elem *Codec
	fields    []field // ordered by name
}

type field struct {
	name  string
	index int
	codec *Codec
}

type marshaler interface {
	encoding.BinaryMarshaler
	encoding.BinaryUnmarshaler
}

// instant stands for a time.Time, without its zone, which may be the machine's. It is decoded in UTC.
type instant struct{ Unix, Nanos int64 }

// For returns the Codec of t, or an error that names the part of t which would not be saved completely.
func For(t reflect.Type, use Use) (*Codec, error) { return compile(t, use, t.String(), nil) }

// compile implements For. path leads to t through the types in outer.
func compile(t reflect.Type, use Use, path string, outer []reflect.Type) (c *Codec, err error) {
	refuse := func(why string) (*Codec, error) { return nil, fmt.Errorf("%s (%v) %s", path, t, why) }
	if slices.Contains(outer, t) {
		return refuse("contains itself: keep the values in a map, and refer to them by key")
	}
	outer = append(outer, t)
	c = &Codec{isTime: t == reflect.TypeFor[time.Time]()}
	switch zero, kind := reflect.Zero(t), t.Kind(); {
	case use == mapKey && (c.isTime || zero.CanFloat()):
		return refuse("is not reliable as a map key: use an integer")
	case c.isTime:
		c.tag = tagStruct
		c.elem, err = For(reflect.TypeFor[instant](), use)
	case marshalsItself(t):
		c.tag = tagBytes
		c.marshals = true
	case kind == reflect.Bool:
		c.tag = tagTrue
	case zero.CanInt():
		c.tag = tagInt
	case zero.CanUint() && kind != reflect.Uintptr:
		c.tag = tagUint
	case zero.CanFloat():
		c.tag = tagFloat
	case kind == reflect.String, kind == reflect.Slice && t.Elem() == reflect.TypeFor[byte]():
		c.tag = tagBytes
	case kind == reflect.Pointer && use != Message:
		return refuse("is a pointer, and two pointers to one value would be restored as two values: store the value itself")
	case kind == reflect.Slice, kind == reflect.Array, kind == reflect.Pointer:
		c.tag = tagList
		c.elem, err = compile(t.Elem(), use, path+"[]", outer)
	case kind == reflect.Map:
		c.tag = tagMap
		if c.key, err = compile(t.Key(), mapKey, path+"[key]", outer); err == nil {
			c.elem, err = compile(t.Elem(), use, path+"[]", outer)
		}
	case kind == reflect.Struct:
		c.tag = tagStruct
		c.fields, err = compileFields(t, use, path, outer)
	default:
		return refuse("cannot be saved: use numbers, strings, slices, maps and structs")
	}
	return c, err
}

func compileFields(t reflect.Type, use Use, path string, outer []reflect.Type) (list []field, err error) {
	for f := range t.Fields() {
		if !f.IsExported() {
			return nil, fmt.Errorf("%s.%s is not exported, so it would not be saved: export it, or give %v the methods "+
				"MarshalBinary and UnmarshalBinary", path, f.Name, t)
		}
		c, err := compile(f.Type, use, path+"."+f.Name, outer)
		if err != nil {
			return nil, err
		}
		list = append(list, field{f.Name, f.Index[0], c})
	}
	slices.SortFunc(list, func(a, b field) int { return strings.Compare(a.name, b.name) })
	return list, nil
}

// marshalsItself reports whether t is a marshaler. Methods that an embedded field has too don't count, because they may save
// only that field.
func marshalsItself(t reflect.Type) bool {
	want := reflect.TypeFor[marshaler]()
	if t.Kind() == reflect.Struct {
		for f := range t.Fields() {
			if f.Anonymous && (f.Type.Implements(want) || reflect.PointerTo(f.Type).Implements(want)) {
				return false
			}
		}
	}
	return reflect.PointerTo(t).Implements(want)
}

// Maps returns v if it is a map, or else the maps among its fields, also in nested structs.
func (c *Codec) Maps(v reflect.Value) (maps []reflect.Value) {
	if v.Kind() == reflect.Map {
		return []reflect.Value{v}
	}
	for _, f := range c.fields {
		maps = append(maps, f.codec.Maps(v.Field(f.index))...)
	}
	return maps
}

// Canonical reports whether equal values are certain to have equal encodings. A MarshalBinary method does not promise that.
func (c *Codec) Canonical() bool {
	if c == nil {
		return true
	}
	for _, f := range c.fields {
		if !f.codec.Canonical() {
			return false
		}
	}
	return !c.marshals && c.key.Canonical() && c.elem.Canonical()
}
