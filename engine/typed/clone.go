package typed

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"reflect"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/typed/internal/codec"
)

// Clone declares a function that separates a copy of the state from the original, and returns a. Commands then wait only
// for that function, and the copy is encoded in the background, for snapshots and comparisons alike.
//
// The function gets a shallow copy, as by an assignment. It must replace each map, slice and pointer, at any depth. Derived
// fields need no copy. Package enginetest checks the function.
//
// If the function leaves one of them shared, the node warns and copies that whole field itself, while commands wait.
//
//	app.Clone(func(s *shop) { s.Stock = maps.Clone(s.Stock) })
func (a *App[S]) Clone(clone func(shallow *S)) *App[S] {
	a.declare("Clone", a.clone != nil)
	a.clone = clone
	return a
}

// Clones implements upkeep.Typed.
func (m *machine[S]) Clones() bool { return m.app.clone != nil }

// clone returns a machine with the copy that the user's function makes.
func (m *machine[S]) clone() (_ *machine[S], err error) {
	defer catch(&err)
	m.makeMaps()
	c := &machine[S]{app: m.app, build: m.build, state: m.state, env: m.env, record: m.record, view: m.view,
		usage: m.usage, size: m.size}
	m.app.clone(&c.state)
	c.value = valueOf(&c.state)
	c.maps = m.view.state.SavedMaps(c.value)
	return c, nil
}

// separateClone returns a machine that can be saved and hashed while m executes commands.
func (m *machine[S]) separateClone() (_ *machine[S], err error) {
	defer catch(&err)
	c, err := m.clone()
	if err != nil {
		return nil, err
	}
	missed, err := m.view.state.Separate(c.value, m.value)
	if err != nil {
		return nil, fmt.Errorf("typed: the state cannot be saved: copying %v: %w", missed, err)
	}
	if len(missed) > m.missedFields {
		m.missedFields = len(missed)
		m.log().Warn("the function given to App.Clone leaves fields shared, so commands wait for a slower copy: make it "+
			"copy them, and the maps, slices and pointers in them", "fields", missed)
	}
	return c, nil
}

// freeze returns a function that gives the result of encode for the present state, whenever it is called. Without
// App.Clone, encode must run at once.
func freeze[S, T any](m *machine[S], encode func(*machine[S]) (T, error)) (func() (T, error), error) {
	if !m.Clones() {
		result, err := encode(m)
		return func() (T, error) { return result, nil }, err
	}
	c, err := m.separateClone()
	return func() (T, error) { return encode(c) }, err
}

// HashLater implements upkeep.Typed.
func (m *machine[S]) HashLater() (func() (upkeep.StateHash, error), error) {
	return freeze(m, (*machine[S]).HashState)
}

var (
	errCloneDiffers = errors.New("the function given to App.Clone makes a copy that differs from the state, so a snapshot " +
		"would be wrong: copy every field, keep nil and empty apart, and copy a pointer that is stored twice only once")
	errCloneShares = errors.New("the function given to App.Clone makes a copy that shares memory which has since been " +
		"changed, so a snapshot could be wrong: also copy that map, slice or pointer's target")
)

// TryClone implements upkeep.Typed.
func (m *machine[S]) TryClone() (unchanged func() error, _ error) {
	want, err := m.appendState(nil, m.view.state.AppendExact)
	if errors.Is(err, codec.ErrShared) { // the clone may hide it from a snapshot
		return nil, err
	}
	if err != nil {
		return nil, nil // the next snapshot reports it
	}
	c, err := m.clone()
	if err != nil {
		return nil, err
	}
	return func() error { return c.expect(want, errCloneShares) }, c.expect(want, errCloneDiffers)
}

// expect returns mistake unless the state is the one that was encoded.
func (m *machine[S]) expect(encoded []byte, mistake error) error {
	got, err := m.appendState(nil, m.view.state.Append)
	if err != nil || bytes.Equal(got, encoded) {
		return err
	}
	if m.view.traits.Opaque { // equal values may have different encodings
		var a, b S
		err := cmp.Or(m.view.state.Decode(got, valueOf(&a), codec.RefuseUnknown),
			m.view.state.Decode(encoded, valueOf(&b), codec.RefuseUnknown))
		if err != nil || reflect.DeepEqual(a, b) {
			return err
		}
	}
	return mistake
}
