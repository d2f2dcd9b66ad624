package codec

import (
	"math/big"
	"reflect"
	"slices"
	"strconv"
	"time"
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

// SetExample puts made-up data in the zero value v: one element in each collection, and different small numbers. It skips
// the user's types that encode themselves.
func (c *Codec) SetExample(v reflect.Value) { c.setExample(v, nil, new(int)) }

// exampleValuesMax bounds an example of types that refer to each other.
const exampleValuesMax = 10_000

func (c *Codec) setExample(v reflect.Value, outer []*Codec, count *int) {
	*count++
	n := *count%100 + 1
	inner := append(outer, c)
	example := func(part *Codec) reflect.Value {
		x := reflect.New(part.t).Elem()
		part.setExample(x, inner, count)
		return x
	}
	switch kind := v.Kind(); {
	case c.t == reflect.TypeFor[big.Int]():
		v.Addr().Interface().(*big.Int).SetInt64(int64(n))
	case c.marshaler != nil, slices.Contains(outer, c), *count > exampleValuesMax:
	case c.isTime:
		*timeIn(v) = time.Unix(int64(n), 0).UTC()
	case kind == reflect.Bool:
		v.SetBool(true)
	case c.tag == tagBytes:
		v.Set(reflect.ValueOf(strconv.Itoa(n)).Convert(c.t))
	case kind == reflect.Pointer:
		v.Set(example(c.elem).Addr())
	case kind == reflect.Slice:
		v.Set(reflect.Append(v, example(c.elem)))
	case kind == reflect.Array:
		if v.Len() > 0 {
			v.Index(0).Set(example(c.elem))
		}
	case kind == reflect.Map:
		v.Set(reflect.MakeMap(c.t))
		v.SetMapIndex(example(c.key), example(c.elem))
	case kind == reflect.Struct:
		for _, f := range c.fields {
			f.of(v).Set(example(f.codec))
		}
	default:
		v.Set(reflect.ValueOf(n).Convert(c.t))
	}
}
