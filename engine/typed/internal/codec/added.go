package codec

import (
	"reflect"
	"slices"
)

// AddedField is a field that Restrict has left out.
type AddedField struct {
	Path  string
	Value reflect.Value
}

// Added returns the added fields of v, also in nested structs, but not behind a pointer or in a collection.
func (c *Codec) Added(v reflect.Value) (added []AddedField) {
	for _, f := range c.added {
		added = append(added, AddedField{f.path, f.of(v)})
	}
	for _, f := range c.fields {
		added = append(added, f.codec.Added(f.of(v))...)
	}
	return added
}

// FilledAdded returns the path of an added field that holds data anywhere in v, or "".
func (c *Codec) FilledAdded(v reflect.Value) string {
	s := addedSearch{leads: map[*Codec]bool{}, targets: targets{numbers: map[address]int{}, unchecked: true}}
	for _, part := range c.parts() {
		s.leads[part] = slices.ContainsFunc(part.parts(), func(inner *Codec) bool { return len(inner.added) > 0 })
	}
	s.targets.number(target{codec: c, value: v})
	for i := 0; i < len(s.targets.list); i++ {
		s.visit(s.targets.list[i].codec, s.targets.list[i].value, 0)
	}
	return s.found
}

type addedSearch struct {
	leads   map[*Codec]bool // the types that contain an added field
	targets targets
	found   string
}

func (s *addedSearch) visit(c *Codec, v reflect.Value, depth int) {
	if !s.leads[c] || s.found != "" || depth > depthMax {
		return
	}
	switch c.tag {
	case tagStruct:
		for _, f := range c.added {
			if !IsEmpty(v.Field(f.index)) {
				s.found = f.path
			}
		}
		for _, f := range c.fields {
			s.visit(f.codec, v.Field(f.index), depth+1)
		}
	case tagPointer:
		if v.IsNil() {
			return
		}
		if c.acyclic {
			s.visit(c.elem, v.Elem(), depth+1)
		} else {
			s.targets.number(target{codec: c.elem, value: v.Elem()})
		}
	case tagList, tagMap:
		for key, elem := range v.Seq2() {
			s.visit(c.key, key, depth+1)
			s.visit(c.elem, elem, depth+1)
		}
	}
}

// IsEmpty is like v.IsZero, but an empty map counts as zero.
func IsEmpty(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Map:
		return v.Len() == 0
	case reflect.Struct:
		for i := range v.NumField() {
			if !IsEmpty(v.Field(i)) {
				return false
			}
		}
		return true
	}
	return v.IsZero()
}
