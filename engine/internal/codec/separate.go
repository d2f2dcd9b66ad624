package codec

import (
	"reflect"
	"slices"
)

// Separate completes clone, a partial copy of the state live. It replaces a field with a deep copy if the field is still
// live's own map, slice or pointer, or if it holds one of live's maps at any depth. It returns the paths of those fields.
//
// Slices and pointers within a copied field may stay shared, because large states rely on that for immutable values. So
// may the inside of a type that encodes itself.
func (c *Codec) Separate(clone, live reflect.Value) (missed []string, _ error) {
	var shared, rest []pair
	for _, f := range (pair{c, clone, live, c.t.String()}).outerFields() {
		if f.identical() || f.sharesMap() {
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

// identical reports whether both values are the same map, slice or pointer, or are arrays with such an element.
func (p pair) identical() bool {
	switch p.live.Kind() {
	case reflect.Map, reflect.Pointer:
		return !p.live.IsNil() && p.clone.Pointer() == p.live.Pointer()
	case reflect.Slice:
		return p.live.Len() > 0 && p.clone.Pointer() == p.live.Pointer()
	case reflect.Array:
		for i := 0; p.codec.elem != nil && i < p.live.Len(); i++ {
			if p.elem(p.clone.Index(i), p.live.Index(i)).identical() {
				return true
			}
		}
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

// mapSearch looks for a map that a clone shares with its state. It skips the values whose types hold no map.
type mapSearch struct {
	holdsMap func(*Codec) bool
	seen     map[address]bool // the targets that may be part of a cycle
	pending  []pair           // those of them that have yet to be searched
}

func (p pair) sharesMap() bool {
	isMap := func(c *Codec) bool { return c.t.Kind() == reflect.Map }
	s := mapSearch{holding(isMap), map[address]bool{}, []pair{p}}
	for len(s.pending) > 0 {
		next := s.pending[0]
		s.pending = s.pending[1:]
		if s.finds(next, 0) {
			return true
		}
	}
	return false
}

func (s *mapSearch) finds(p pair, depth int) bool {
	c := p.codec
	switch {
	case !s.holdsMap(c):
	case depth > depthMax: // the copy reports it
		return true
	case c.t.Kind() == reflect.Map:
		return p.identical() || s.findsInMap(p, depth+1)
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
			if f := &c.fields[i]; s.holdsMap(f.codec) && s.finds(p.field(f), depth+1) {
				return true
			}
		}
	}
	return false
}

func (s *mapSearch) findsInMap(p pair, depth int) bool {
	c := p.codec
	if c.marshaler != nil || !s.holdsMap(c.elem) {
		return false
	}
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

func (s *mapSearch) findsInTarget(p pair, depth int) bool {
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
