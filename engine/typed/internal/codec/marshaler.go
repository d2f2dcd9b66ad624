package codec

import (
	"encoding"
	"reflect"
	"slices"
	"time"
)

// A marshaler is a pair of methods with which a type encodes itself. The functions take a pointer to the value.
type marshaler struct {
	name      string
	methods   reflect.Type
	marshal   func(v any) ([]byte, error)
	unmarshal func(v any, p []byte) error
}

func newMarshaler[T any](name string, marshal func(T) ([]byte, error), unmarshal func(T, []byte) error) *marshaler {
	return &marshaler{
		name:      name,
		methods:   reflect.TypeFor[T](),
		marshal:   func(v any) ([]byte, error) { return marshal(v.(T)) },
		unmarshal: func(v any, p []byte) error { return unmarshal(v.(T), p) },
	}
}

type binaryMethods interface {
	encoding.BinaryMarshaler
	encoding.BinaryUnmarshaler
}

type gobMethods interface {
	GobEncode() ([]byte, error)
	GobDecode([]byte) error
}

type textMethods interface {
	encoding.TextMarshaler
	encoding.TextUnmarshaler
}

var (
	asBinary = newMarshaler("MarshalBinary", binaryMethods.MarshalBinary, binaryMethods.UnmarshalBinary)
	asGob    = newMarshaler("GobEncode", gobMethods.GobEncode, gobMethods.GobDecode)
	asText   = newMarshaler("MarshalText", textMethods.MarshalText, textMethods.UnmarshalText)
)

// marshalerOf returns the methods that encode t, or nil. Other methods than MarshalBinary count only for a struct that
// cannot be encoded by its fields, because existing data has those fields.
func marshalerOf(t reflect.Type) *marshaler {
	switch {
	case t == reflect.TypeFor[time.Time]():
		return nil
	case asBinary.encodes(t):
		return asBinary
	case t.Kind() != reflect.Struct || !slices.ContainsFunc(slices.Collect(t.Fields()), isPrivate):
		return nil
	case asGob.encodes(t): // before text, which would lose the precision of a big.Float
		return asGob
	case asText.encodes(t):
		return asText
	}
	return nil
}

// encodes reports whether t has the methods. They don't count if an embedded field has them too, because they may save
// only that field.
func (m *marshaler) encodes(t reflect.Type) bool {
	if t.Kind() == reflect.Struct {
		for f := range t.Fields() {
			if f.Anonymous && (f.Type.Implements(m.methods) || reflect.PointerTo(f.Type).Implements(m.methods)) {
				return false
			}
		}
	}
	return reflect.PointerTo(t).Implements(m.methods)
}

// marshalsStably reports whether equal values of t are known to encode themselves equally. In general they need not:
// a method may range over a map, or use gob, whose output depends on what the process has encoded before.
func marshalsStably(t reflect.Type) bool {
	switch t.PkgPath() + "." + t.Name() {
	case "math/big.Int", "net/netip.Addr", "net/netip.AddrPort", "net/netip.Prefix", "net/url.URL":
		return true
	}
	return false
}

// isByteArray reports whether t is like a UUID, whose bytes can be compared without its methods.
func isByteArray(t reflect.Type) bool {
	return t.Kind() == reflect.Array && t.Elem().Kind() == reflect.Uint8
}

// opaqueKey reports whether the type of a map key has an opaque part. The order of the map's entries may then vary too.
func (c *Codec) opaqueKey() bool {
	if c.elem != nil {
		return c.elem.opaqueKey()
	}
	return c.opaque || slices.ContainsFunc(c.fields, func(f field) bool { return f.codec.opaqueKey() })
}
