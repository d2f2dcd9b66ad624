// Package codec is the encoding of package typed. Equal values have equal encodings, and a value decodes to what it was.
//
// Each value starts with a tag. Counts, lengths and numbers are varints.
//
//	0                          the zero value of any type
//	1                          true
//	2 n, 3 n, 4 n              a signed integer, an unsigned one, the bits of a float64
//	5 length bytes             a string, a []byte, or the output of a type that encodes itself
//	6 count value...           a slice or an array, or with count 1 the target of a pointer in a Message
//	7 count (key value)...     a map, in the order of the encoded keys
//	8 (length name value)... 0 a struct's fields that are not zero, in the order of their names
//	9 n                        a pointer in a State, to target n
//
// Target 0 is the state itself. The other targets follow it, numbered in the order of their first pointers. Shared
// pointers and cycles therefore survive, and a long list needs no deep stack.
//
// A time.Time is encoded as an instant, the struct in this file. Logs and snapshots hold these bytes, so they must never change.
package codec

import (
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
	tagPointer
)

// depthMax bounds the nesting of values, because a stack overflow cannot be recovered from.
const depthMax = 50_000

// A Use says what a type is for.
type Use int

const (
	Message Use = iota // a command, a query or a result, in which each pointer gets a copy of its target
	State              // a value that must behave the same after it has been decoded
	mapKey
)

// A Codec encodes and decodes one type. It is safe for concurrent use.
type Codec struct {
	identity
	tag       byte
	marshaler *marshaler // set if the type encodes itself
	opaque    bool       // the marshaler may give equal values different encodings
	isTime    bool
	acyclic   bool // set by Restrict for a pointer in a State whose target cannot lead back to it
	recorded  int  // set by Restrict: the index of the recorded type
	key, elem *Codec
	fields    []field // ordered by name
	derived   []field // the fields that are not encoded; they have no codec
	added     []field // the fields that Restrict has left out
}

// identity is what a Codec is compiled from.
type identity struct {
	t   reflect.Type
	use Use
}

type field struct {
	name       string
	path       string // for errors
	index      int
	unexported bool
	codec      *Codec
	id         FieldID // set by Restrict
}

// of returns the field of the addressable struct v, in a form that can be set.
func (f *field) of(v reflect.Value) reflect.Value {
	v = v.Field(f.index)
	if f.unexported {
		return reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Elem()
	}
	return v
}

// instant stands for a time.Time, without its zone, which may be the machine's. It is decoded in UTC.
type instant struct{ Unix, Nanos int64 }

var instantCodec, _ = For(reflect.TypeFor[instant](), Message)

// timeIn returns the address of v, whose type is time.Time or is defined as one.
func timeIn(v reflect.Value) *time.Time { return (*time.Time)(v.Addr().UnsafePointer()) }

// For returns the Codec of t, or an error that names the part of t which would not be saved completely.
func For(t reflect.Type, use Use) (*Codec, error) { return compiler{}.compile(t, use, t.String()) }

// compiler holds the codecs that have been started, so that a type can contain itself.
type compiler map[identity]*Codec

func (known compiler) compile(t reflect.Type, use Use, path string) (c *Codec, err error) {
	refuse := func(why string) (*Codec, error) { return nil, fmt.Errorf("%s (%v) %s", path, t, why) }
	if c := known[identity{t, use}]; c != nil {
		return c, nil
	}
	c = &Codec{identity: identity{t, use}, marshaler: marshalerOf(t)}
	c.isTime = c.marshaler == nil && t.ConvertibleTo(reflect.TypeFor[time.Time]())
	known[c.identity] = c
	switch zero, kind := reflect.Zero(t), t.Kind(); {
	case use == mapKey && (c.isTime || kind == reflect.Pointer):
		return refuse("is not reliable as a map key: use an integer or a string")
	case c.isTime:
		c.tag = tagStruct
	case c.marshaler != nil:
		c.tag = tagBytes
		c.opaque = !marshalsStably(t) && !isByteArray(t)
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
	case kind == reflect.Pointer && use == State:
		c.tag = tagPointer
		c.elem, err = known.compile(t.Elem(), use, path)
	case kind == reflect.Slice, kind == reflect.Array, kind == reflect.Pointer:
		c.tag = tagList
		c.elem, err = known.compile(t.Elem(), use, path+"[]")
	case kind == reflect.Map:
		c.tag = tagMap
		if c.key, err = known.compile(t.Key(), mapKey, path+"[key]"); err == nil {
			c.elem, err = known.compile(t.Elem(), use, path+"[]")
		}
	case kind == reflect.Struct:
		c.tag = tagStruct
		err = known.compileFields(c, path)
	default:
		return refuse("cannot be saved: use numbers, strings, slices, maps, pointers and structs")
	}
	return c, err
}

func (known compiler) compileFields(c *Codec, path string) (err error) {
	owner := path
	if c.t.Name() != "" { // the type may occur under other paths too
		owner = c.t.String()
	}
	for declared := range c.t.Fields() {
		f := field{name: declared.Name, path: owner + "." + declared.Name, index: declared.Index[0],
			unexported: !declared.IsExported()}
		if isDerived(declared) {
			if c.use == mapKey {
				return fmt.Errorf("%s.%s is part of a map key, so it cannot be derived", path, f.name)
			}
			c.derived = append(c.derived, f)
			continue
		}
		if isPrivate(declared) {
			return fmt.Errorf("%s.%s is not exported, so it would not be saved: export it, mark it or a field that holds "+
				"it as `typed:\"derived\"`, or give %v (or a type around it) the methods MarshalBinary and UnmarshalBinary",
				path, f.name, c.t)
		}
		if f.codec, err = known.compile(declared.Type, c.use, path+"."+f.name); err != nil {
			return err
		}
		c.fields = append(c.fields, f)
	}
	slices.SortFunc(c.fields, func(a, b field) int { return strings.Compare(a.name, b.name) })
	return nil
}

func isDerived(f reflect.StructField) bool { return f.Tag.Get("typed") == "derived" }

// isPrivate reports whether f is unexported and not derived. An embedded field does not count, because its own
// fields are promoted.
func isPrivate(f reflect.StructField) bool { return !f.IsExported() && !f.Anonymous && !isDerived(f) }

// Maps returns v if it is a map, or else the maps among its fields, also in nested structs.
func (c *Codec) Maps(v reflect.Value) []reflect.Value { return c.maps(v, true) }

// SavedMaps is like Maps, without the derived fields.
func (c *Codec) SavedMaps(v reflect.Value) []reflect.Value { return c.maps(v, false) }

func (c *Codec) maps(v reflect.Value, derived bool) (maps []reflect.Value) {
	if v.Kind() == reflect.Map {
		return []reflect.Value{v}
	}
	for _, f := range c.fields {
		maps = append(maps, f.codec.maps(f.of(v), derived)...)
	}
	for _, f := range c.derived {
		if derived && f.of(v).Kind() == reflect.Map {
			maps = append(maps, f.of(v))
		}
	}
	return maps
}

// parts returns c and the codecs of all types that it contains.
func (c *Codec) parts() []*Codec {
	all := []*Codec{c}
	add := func(part *Codec) {
		if part != nil && !slices.Contains(all, part) {
			all = append(all, part)
		}
	}
	for i := 0; i < len(all); i++ {
		add(all[i].key)
		add(all[i].elem)
		for _, f := range all[i].fields {
			add(f.codec)
		}
	}
	return all
}

// Traits describes what a type contains.
type Traits struct {
	Marshals bool   // a type that encodes itself, and may refuse its own output
	Opaque   bool   // a type that AppendComparable leaves out
	Derived  string // the path of a derived field, or ""
	pointers bool
}

// Traits examines the whole type, so it is not for hot paths.
func (c *Codec) Traits() (t Traits) {
	for _, part := range c.parts() {
		t.Marshals = t.Marshals || part.marshaler != nil
		t.Opaque = t.Opaque || part.opaque
		t.pointers = t.pointers || part.tag == tagPointer
		if len(part.derived) > 0 {
			t.Derived = part.derived[0].path
		}
	}
	return t
}
