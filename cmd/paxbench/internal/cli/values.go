package cli

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/load"
)

// Choice is a flag value that must be one of a fixed list of words.
type Choice struct {
	Value   *string
	Choices []string
	// Unsupported maps a reserved word that this build does not implement to advice on what to use instead.
	Unsupported map[string]string
}

func (c *Choice) values() []string { return c.Choices }
func (c *Choice) String() string   { return *c.Value }
func (c *Choice) Type() string     { return strings.Join(c.Choices, "|") }
func (c *Choice) Set(s string) error {
	if why, ok := c.Unsupported[s]; ok {
		return fmt.Errorf("%q is not in this build; %s", s, why)
	}
	if !slices.Contains(c.Choices, s) {
		return fmt.Errorf("choose from %s%s", strings.Join(c.Choices, ", "), DidYouMean(s, c.Choices))
	}
	*c.Value = s
	return nil
}

// Size is a flag value for a number of bytes with an optional unit.
type Size[T int | int64] struct{ Value *T }

func (s Size[T]) String() string { return load.FormatBytes(int64(*s.Value)) }
func (s Size[T]) Type() string   { return "size" }

func (s Size[T]) Set(text string) error {
	n, err := load.ParseBytes("", text)
	if _, small := any(s.Value).(*int); small && err == nil && n > math.MaxInt32 {
		err = fmt.Errorf("it must be below 2GiB")
	}
	if err == nil {
		*s.Value = T(n)
	}
	return err
}

// Parsed is a flag value with a custom parser. It keeps the original text for String.
type Parsed[T any] struct {
	Text  string
	Kind  string
	Value *T
	Parse func(string) (T, error)
	Names []string // all valid values, or nil if they cannot be listed
}

func (p *Parsed[T]) values() []string { return p.Names }
func (p *Parsed[T]) String() string   { return p.Text }
func (p *Parsed[T]) Type() string     { return p.Kind }
func (p *Parsed[T]) Set(text string) error {
	v, err := p.Parse(text)
	if err == nil {
		p.Text, *p.Value = text, v
	}
	return err
}

// Repeated is the value of a flag that can be given several times, with one element each time.
type Repeated[T any] struct {
	texts []string
	Kind  string
	Value *[]T
	Parse func(string) (T, error)

	// Continues reports whether the comma between two pieces of text belongs to an element instead of separating two
	// elements. It is nil if elements contain no commas.
	Continues func(before, after string) bool
}

// Split splits the value of an environment variable into elements.
func (r *Repeated[T]) Split(text string) (elements []string) {
	for piece := range strings.SplitSeq(text, ",") {
		piece = strings.TrimSpace(piece)
		if last := len(elements) - 1; last >= 0 && r.Continues != nil && r.Continues(elements[last], piece) {
			elements[last] += "," + piece
		} else if piece != "" {
			elements = append(elements, piece)
		}
	}
	return elements
}

func (r *Repeated[T]) String() string        { return strings.Join(r.texts, ",") }
func (r *Repeated[T]) Type() string          { return r.Kind }
func (r *Repeated[T]) GetSlice() []string    { return slices.Clone(r.texts) }
func (r *Repeated[T]) Set(text string) error { return r.Append(text) }

// Append adds one value.
func (r *Repeated[T]) Append(text string) error {
	v, err := r.Parse(text)
	if err != nil {
		return err
	}
	r.texts, *r.Value = append(r.texts, text), append(*r.Value, v)
	return nil
}

// Replace sets all values.
func (r *Repeated[T]) Replace(texts []string) error {
	r.texts, *r.Value = nil, nil
	for _, text := range texts {
		if err := r.Append(text); err != nil {
			return err
		}
	}
	return nil
}
