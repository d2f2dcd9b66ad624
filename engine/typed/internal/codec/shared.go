package codec

import (
	"errors"
	"fmt"
	"reflect"
	"time"
)

// This file finds the values of a state that would be decoded to something that behaves differently: a map or a slice
// that is stored in two places, and a time with a zone.

// ErrShared is wrapped by the error for a map or a slice that is stored in two places.
var ErrShared = errors.New("a change through one would no longer show in the other after a restart")

func errShared(a, b string) error {
	return fmt.Errorf("%s and %s share a map or a slice, so %w: store a clone (maps.Clone, slices.Clone), or a pointer "+
		"in both places", a, b, ErrShared)
}

// checkZone returns an error unless t behaves like the time in UTC to which it would be decoded. A local time does so on a
// machine that runs in UTC.
func checkZone(t time.Time) error {
	if t.Location() == time.UTC {
		return nil
	}
	_, offset := t.Zone()
	start, end := t.ZoneBounds()
	if offset == 0 && start.IsZero() && end.IsZero() {
		return nil
	}
	return fmt.Errorf("the time has the zone %q, but would be in UTC after a restart: store t.UTC(), and the zone's "+
		"name in a field of its own", t.Location())
}

// CheckSharedMaps returns an error if the state v holds a map in two places. It skips the records whose types hold no map,
// so it is much faster than an encoding. It also compares the slices that it passes, which a clone may have separated.
func (c *Codec) CheckSharedMaps(v reflect.Value) error {
	isMap := func(c *Codec) bool { return c.t.Kind() == reflect.Map }
	s := sharingSearch{holdsMap: holding(isMap), targets: targets{numbers: map[address]int{}}}
	s.number(target{c, v, c.t.String()})
	for i := 0; i < len(s.list); i++ {
		next := s.list[i]
		s.visit(next.codec, next.value, next.path, 0)
	}
	return s.checkOverlap(true)
}

// sharingSearch collects the memory of a state's maps and slices.
type sharingSearch struct {
	targets
	holdsMap func(*Codec) bool
	tooDeep  bool // a value contains itself, which the regions so far show
}

func (s *sharingSearch) visit(c *Codec, v reflect.Value, path string, depth int) {
	s.tooDeep = s.tooDeep || depth > depthMax
	switch {
	case s.tooDeep:
	case v.Kind() == reflect.Map:
		s.visitMap(c, v, path, depth)
	case c.tag == tagStruct:
		for i := range c.fields {
			f := &c.fields[i]
			s.visit(f.codec, f.of(v), f.path, depth+1)
		}
	case c.tag == tagPointer:
		if !v.IsNil() && s.holdsMap(c.elem) {
			s.number(target{c.elem, v.Elem(), path})
		}
	case v.Kind() == reflect.Slice:
		s.addSlice(v, path)
		s.visitElements(c, v, path, depth)
	case v.Kind() == reflect.Array:
		s.visitElements(c, v, path, depth)
	}
}

func (s *sharingSearch) visitMap(c *Codec, v reflect.Value, path string, depth int) {
	if v.IsNil() {
		return
	}
	s.addRegion(region{start: v.Pointer(), end: v.Pointer() + 1, path: path})
	if c.elem == nil || !s.holdsMap(c.elem) {
		return
	}
	elem := reflect.New(c.elem.t).Elem()
	for entry := v.MapRange(); entry.Next(); {
		elem.SetIterValue(entry)
		s.visit(c.elem, elem, path, depth+1)
	}
}

func (s *sharingSearch) visitElements(c *Codec, v reflect.Value, path string, depth int) {
	if c.elem == nil || !s.holdsMap(c.elem) {
		return
	}
	for i := range v.Len() {
		s.visit(c.elem, v.Index(i), path, depth+1)
	}
}
