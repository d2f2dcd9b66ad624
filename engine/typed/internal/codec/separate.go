package codec

import (
	"reflect"
	"slices"
)

// Separate completes clone, a partial copy of the state live. It replaces a field with a deep copy if the field shares a
// map, slice or pointer with live at any depth, because a command may change it. It returns the paths of those fields.
func (c *Codec) Separate(clone, live reflect.Value) (missed []string, _ error) {
	var shared, rest []pair
	for _, f := range (pair{c, clone, live, c.t.String()}).outerFields() {
		if f.sharesMemory() {
			shared = append(shared, f)
			missed = append(missed, f.path)
		} else {
			rest = append(rest, f)
		}
	}
	// A pointer that is stored in two fields must have one target in the clone too, so such fields are copied together.
	for i := 0; i < len(shared); i++ {
		rest = slices.DeleteFunc(rest, func(f pair) bool {
			related := f.codec.mayShareTargets(shared[i].codec)
			if related {
				shared = append(shared, f)
			}
			return related
		})
	}
	cp := newCopier()
	for _, f := range shared {
		f.clone.Set(f.live)
		cp.deepen(f.codec, f.clone)
	}
	return missed, cp.err
}

// pair is the same part of a state and of its clone. Both values are addressable.
type pair struct {
	codec       *Codec
	clone, live reflect.Value
	path        string
}

func (p pair) field(f *field) pair { return pair{f.codec, f.of(p.clone), f.of(p.live), f.path} }

func (p pair) elem(clone, live reflect.Value) pair { return pair{p.codec.elem, clone, live, p.path} }

// outerFields returns the fields of p and of its nested structs, or p itself if it is no struct.
func (p pair) outerFields() (all []pair) {
	if p.codec.tag != tagStruct {
		return []pair{p}
	}
	for _, f := range p.codec.fields {
		all = append(all, p.field(&f).outerFields()...)
	}
	return all
}

// identical reports whether a and b are the same map, slice or pointer.
func identical(a, b reflect.Value) bool {
	switch b.Kind() {
	case reflect.Map, reflect.Pointer:
		return !b.IsNil() && a.Pointer() == b.Pointer()
	case reflect.Slice:
		return b.Len() > 0 && a.Pointer() == b.Pointer()
	}
	return false
}

// mayShareTargets reports whether both types hold pointers to a common type.
func (c *Codec) mayShareTargets(other *Codec) bool {
	others := other.parts()
	return slices.ContainsFunc(c.parts(), func(a *Codec) bool {
		sameTarget := func(b *Codec) bool { return b.tag == tagPointer && b.elem.t == a.elem.t }
		return a.tag == tagPointer && slices.ContainsFunc(others, sameTarget)
	})
}

// holding returns a function that reports whether a type has a part that matches. It remembers its answers.
func holding(matches func(*Codec) bool) func(*Codec) bool {
	known := map[*Codec]bool{}
	return func(c *Codec) bool {
		if c.elem == nil && c.fields == nil {
			return matches(c)
		}
		holds, ok := known[c]
		if !ok {
			holds = slices.ContainsFunc(c.parts(), matches)
			known[c] = holds
		}
		return holds
	}
}

// search looks for memory that a clone shares with its state. It skips the values whose types refer to none.
type search struct {
	refers  func(*Codec) bool
	seen    map[address]bool // the targets that may be part of a cycle
	pending []pair           // those of them that have yet to be searched
}

func (p pair) sharesMemory() bool {
	s := search{holding(isReference), map[address]bool{}, []pair{p}}
	for len(s.pending) > 0 {
		next := s.pending[0]
		s.pending = s.pending[1:]
		if s.finds(next, 0) {
			return true
		}
	}
	return false
}

func (s *search) finds(p pair, depth int) bool {
	c := p.codec
	switch {
	case !s.refers(c):
	case depth > depthMax: // the copy reports it
		return true
	case c.marshaler != nil:
		return mayShare(p.clone, p.live)
	case identical(p.clone, p.live):
		return true
	case c.tag == tagBytes, c.elem != nil && !s.refers(c.elem):
	case c.tag == tagMap:
		return s.findsInMap(p, depth+1)
	case c.tag == tagPointer:
		return s.findsInTarget(p, depth)
	case c.tag == tagList:
		for i := range min(p.clone.Len(), p.live.Len()) {
			if s.finds(p.elem(p.clone.Index(i), p.live.Index(i)), depth+1) {
				return true
			}
		}
	default:
		for i := range c.fields {
			if f := &c.fields[i]; s.refers(f.codec) && s.finds(p.field(f), depth+1) {
				return true
			}
		}
	}
	return false
}

func (s *search) findsInMap(p pair, depth int) bool {
	c := p.codec
	key := reflect.New(c.key.t).Elem()
	elem := p.elem(reflect.New(c.elem.t).Elem(), reflect.New(c.elem.t).Elem())
	for entry := p.live.MapRange(); entry.Next(); {
		key.SetIterKey(entry)
		cloned := p.clone.MapIndex(key)
		if !cloned.IsValid() {
			continue
		}
		elem.clone.Set(cloned)
		elem.live.SetIterValue(entry)
		if s.finds(elem, depth) {
			return true
		}
	}
	return false
}

func (s *search) findsInTarget(p pair, depth int) bool {
	if p.clone.IsNil() || p.live.IsNil() {
		return false
	}
	targets := p.elem(p.clone.Elem(), p.live.Elem())
	if p.codec.acyclic {
		return s.finds(targets, depth)
	}
	if at := (address{p.clone.Pointer(), p.codec.t}); !s.seen[at] {
		s.seen[at] = true
		s.pending = append(s.pending, targets)
	}
	return false
}

// mayShare is the search within a type that encodes itself, whose parts have no codecs. It follows no reference, and
// assumes the worst of one that could lead to another.
func mayShare(clone, live reflect.Value) bool {
	t := live.Type()
	if live.IsZero() || t.PkgPath() == "time" || t.PkgPath() == "net/netip" { // their references are immutable
		return false
	}
	switch t.Kind() {
	case reflect.Map, reflect.Pointer, reflect.Slice:
		scalar := t.Elem().Kind() <= reflect.Complex128 || t.Elem().Kind() == reflect.String
		return identical(clone, live) || !scalar
	case reflect.Struct:
		for i := range t.NumField() {
			if mayShare(clone.Field(i), live.Field(i)) {
				return true
			}
		}
	case reflect.Array:
		for i := range t.Len() {
			if mayShare(clone.Index(i), live.Index(i)) {
				return true
			}
		}
	case reflect.Interface, reflect.UnsafePointer:
		return true
	}
	return false
}
