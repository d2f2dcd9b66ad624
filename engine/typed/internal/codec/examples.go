package codec

import (
	"reflect"
	"slices"
)

// SetEmpty gives the zero value v empty maps and slices in place of nil ones, and gives its pointers empty targets.
func (c *Codec) SetEmpty(v reflect.Value) { c.setEmpty(v, nil) }

func (c *Codec) setEmpty(v reflect.Value, outer []*Codec) {
	if c.marshaler != nil || slices.Contains(outer, c) {
		return
	}
	outer = append(outer, c)
	switch v.Kind() {
	case reflect.Map:
		v.Set(reflect.MakeMap(c.t))
	case reflect.Slice:
		v.Set(reflect.MakeSlice(c.t, 0, 0))
	case reflect.Pointer:
		v.Set(reflect.New(c.t.Elem()))
		c.elem.setEmpty(v.Elem(), outer)
	}
	for _, f := range c.fields {
		f.codec.setEmpty(f.of(v), outer)
	}
}
