package codec

import (
	"reflect"

	"github.com/paxbench/paxbench/wire"
)

// Coverage notes which parts of a type have occurred in a series of encodings.
type Coverage struct {
	codec   *Codec
	nonzero bool
	fields  map[*field]bool
}

// NewCoverage returns the Coverage of no encodings.
func (c *Codec) NewCoverage() *Coverage { return &Coverage{codec: c, fields: map[*field]bool{}} }

// Add notes the parts that p has, if it fits the type.
func (c *Coverage) Add(p []byte) {
	d := decoder{unknown: SkipUnknown, seen: c.fields}
	if d.root(c.codec, p, reflect.New(c.codec.t).Elem()) == nil && p[0] != tagZero {
		c.nonzero = true
	}
}

// Complete reports whether every part of the type has occurred.
func (c *Coverage) Complete() bool {
	count := 0
	for _, part := range c.codec.parts() {
		count += len(part.fields)
	}
	return c.nonzero && len(c.fields) == count
}

// Check returns an error unless p decodes completely.
func (c *Codec) Check(p []byte) error { return c.Decode(p, reflect.New(c.t).Elem(), RefuseUnknown) }

// WellFormed reports whether p is the encoding of a Message of some type.
func WellFormed(p []byte) bool {
	d := decoder{FieldDecoder: wire.FieldDecoder{Rest: p}, values: len(p)}
	d.skip(0)
	return !d.Bad && len(d.Rest) == 0
}
