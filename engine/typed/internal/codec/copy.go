package codec

import (
	"cmp"
	"reflect"
)

// copier makes deep copies of the saved parts of one state. A target that has several pointers is copied once.
type copier struct {
	refers  func(*Codec) bool         // reports whether an assignment may leave memory shared
	copies  map[address]reflect.Value // the pointers to the copies, by the original's address
	slices  map[extent]reflect.Value  // likewise, so that the encoder still finds a slice that is stored twice
	pending []target                  // the copies that are still shallow; a long list thus needs no deep stack
	err     error
}

// extent identifies a slice.
type extent struct {
	address
	length int
}

func newCopier() *copier {
	return &copier{refers: holding(isReference), copies: map[address]reflect.Value{}, slices: map[extent]reflect.Value{}}
}

// isReference reports whether a type is a map, a slice or a pointer, or encodes itself and may hide one.
func isReference(c *Codec) bool {
	switch c.t.Kind() {
	case reflect.Map, reflect.Slice, reflect.Pointer:
		return true
	}
	return c.marshaler != nil && !isByteArray(c.t)
}

// deepen turns the addressable v from a shallow copy into a deep one.
func (cp *copier) deepen(c *Codec, v reflect.Value) {
	cp.value(c, v, 0)
	for len(cp.pending) > 0 {
		next := cp.pending[0]
		cp.pending = cp.pending[1:]
		cp.value(next.codec, next.value, 0)
	}
}

func (cp *copier) value(c *Codec, v reflect.Value, depth int) {
	switch {
	case cp.err != nil, !cp.refers(c), v.IsZero():
	case depth > depthMax:
		cp.err = errDepth
	case c.marshaler != nil: // only its methods know what it holds
		p, err := c.Append(nil, v)
		v.SetZero()
		cp.err = cmp.Or(err, c.Decode(p, v, RefuseUnknown))
	case c.tag == tagMap:
		cp.entries(c, v, depth+1)
	case c.tag == tagPointer:
		cp.pointer(c, v)
	case c.tag == tagStruct:
		for i := range c.fields {
			cp.value(c.fields[i].codec, c.fields[i].of(v), depth+1)
		}
	default:
		cp.elements(c, v, depth+1)
	}
}

func (cp *copier) entries(c *Codec, v reflect.Value, depth int) {
	copied := reflect.MakeMapWithSize(c.t, v.Len())
	key := reflect.New(c.key.t).Elem()
	elem := reflect.New(c.elem.t).Elem()
	for entry := v.MapRange(); entry.Next(); {
		key.SetIterKey(entry)
		elem.SetIterValue(entry)
		cp.value(c.elem, elem, depth)
		copied.SetMapIndex(key, elem)
	}
	v.Set(copied)
}

func (cp *copier) elements(c *Codec, v reflect.Value, depth int) {
	if v.Kind() == reflect.Slice {
		at := extent{address{v.Pointer(), c.t}, v.Len()}
		if copied, ok := cp.slices[at]; ok {
			v.Set(copied)
			return
		}
		copied := reflect.MakeSlice(c.t, v.Len(), v.Len())
		cp.slices[at] = copied
		reflect.Copy(copied, v)
		v.Set(copied)
	}
	if c.tag == tagBytes || !cp.refers(c.elem) {
		return
	}
	for i := range v.Len() {
		cp.value(c.elem, v.Index(i), depth)
	}
}

func (cp *copier) pointer(c *Codec, v reflect.Value) {
	at := address{v.Pointer(), c.elem.t}
	copied, ok := cp.copies[at]
	if !ok {
		copied = reflect.New(c.elem.t)
		copied.Elem().Set(v.Elem())
		cp.copies[at] = copied
		if cp.refers(c.elem) {
			cp.pending = append(cp.pending, target{codec: c.elem, value: copied.Elem()})
		}
	}
	v.Set(copied)
}
