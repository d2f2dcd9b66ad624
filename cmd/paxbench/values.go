package main

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/load"
)

// choice is a flag value that must be one of a fixed list of words.
type choice struct {
	value   *string
	choices []string
	// unsupported maps a reserved word that this build does not implement to advice on what to use instead.
	unsupported map[string]string
}

func (c *choice) values() []string { return c.choices }
func (c *choice) String() string   { return *c.value }
func (c *choice) Type() string     { return strings.Join(c.choices, "|") }
func (c *choice) Set(s string) error {
	if why, ok := c.unsupported[s]; ok {
		return fmt.Errorf("%q is not in this build; %s", s, why)
	}
	if !slices.Contains(c.choices, s) {
		return fmt.Errorf("choose from %s%s", strings.Join(c.choices, ", "), didYouMean(s, c.choices))
	}
	*c.value = s
	return nil
}

// size is a flag value for a number of bytes with an optional unit.
type size[T int | int64] struct{ value *T }

func (s size[T]) String() string { return load.FormatBytes(int64(*s.value)) }
func (s size[T]) Type() string   { return "size" }

func (s size[T]) Set(text string) error {
	n, err := load.ParseBytes("", text)
	if _, small := any(s.value).(*int); small && err == nil && n > math.MaxInt32 {
		err = fmt.Errorf("it must be below 2GiB")
	}
	if err == nil {
		*s.value = T(n)
	}
	return err
}

// parsed is a flag value with a custom parser. It keeps the original text for String.
type parsed[T any] struct {
	text  string
	kind  string
	value *T
	parse func(string) (T, error)
	names []string // all valid values, or nil if they cannot be listed
}

func (p *parsed[T]) values() []string { return p.names }
func (p *parsed[T]) String() string   { return p.text }
func (p *parsed[T]) Type() string     { return p.kind }
func (p *parsed[T]) Set(text string) error {
	v, err := p.parse(text)
	if err == nil {
		p.text, *p.value = text, v
	}
	return err
}

// repeated is the value of a flag that can be given several times, with one element each time.
type repeated[T any] struct {
	texts []string
	kind  string
	value *[]T
	parse func(string) (T, error)

	// continues reports whether the comma between two pieces of text belongs to an element instead of separating two
	// elements. It is nil if elements contain no commas.
	continues func(before, after string) bool
}

// split splits the value of an environment variable into elements.
func (r *repeated[T]) split(text string) (elements []string) {
	for piece := range strings.SplitSeq(text, ",") {
		piece = strings.TrimSpace(piece)
		if last := len(elements) - 1; last >= 0 && r.continues != nil && r.continues(elements[last], piece) {
			elements[last] += "," + piece
		} else if piece != "" {
			elements = append(elements, piece)
		}
	}
	return elements
}

func (r *repeated[T]) String() string        { return strings.Join(r.texts, ",") }
func (r *repeated[T]) Type() string          { return r.kind }
func (r *repeated[T]) GetSlice() []string    { return slices.Clone(r.texts) }
func (r *repeated[T]) Set(text string) error { return r.Append(text) }

// Append adds one value.
func (r *repeated[T]) Append(text string) error {
	v, err := r.parse(text)
	if err != nil {
		return err
	}
	r.texts, *r.value = append(r.texts, text), append(*r.value, v)
	return nil
}

// Replace sets all values.
func (r *repeated[T]) Replace(texts []string) error {
	r.texts, *r.value = nil, nil
	for _, text := range texts {
		if err := r.Append(text); err != nil {
			return err
		}
	}
	return nil
}
