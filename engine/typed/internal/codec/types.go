package codec

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Type describes the encoding of a Go type. It refers to other types by their index in a table. Logs and snapshots hold
// these structs, so their fields and the values of Kind must never change.
type Type struct {
	Kind      string
	Key, Elem int
	Fields    []Field

	// The format of a type that encodes itself is unknown. It is taken to be the same while the type keeps either its
	// Name or its Layout, and all exported fields in its Layout, which JSON and gob would drop without an error.
	Name, Layout string
	Opaque       bool
}

// Field describes a field of a struct.
type Field struct {
	Name string
	Type int
}

// FieldID identifies a field in a table of types.
type FieldID struct {
	Struct int
	Name   string // a path such as ".Jobs.Rank" if the type encodes itself
}

// Table collects the descriptions of types. Its zero value is empty.
type Table struct {
	Types   []Type
	indexes map[identity]int
}

// Add adds the type of c with all its parts, and returns its index.
func (t *Table) Add(c *Codec) int {
	if i, ok := t.indexes[c.identity]; ok {
		return i
	}
	if t.indexes == nil {
		t.indexes = map[identity]int{}
	}
	i := len(t.Types)
	t.indexes[c.identity] = i
	t.Types = append(t.Types, Type{})
	x := c.describe()
	if c.key != nil {
		x.Key = t.Add(c.key)
	}
	if c.elem != nil {
		x.Elem = t.Add(c.elem)
	}
	for _, f := range c.fields {
		x.Fields = append(x.Fields, Field{f.name, t.Add(f.codec)})
	}
	t.Types[i] = x
	return i
}

// describe returns the type of c without its parts.
func (c *Codec) describe() Type {
	switch kind := c.t.Kind(); {
	case c.marshaler != nil:
		return Type{Kind: c.marshaler.name, Name: c.t.String(), Layout: layout(c.t), Opaque: c.opaque}
	case c.isTime:
		return Type{Kind: "time.Time"}
	case kind == reflect.Int, kind == reflect.Uint:
		return Type{Kind: kind.String() + "64"}
	case kind == reflect.Slice && c.tag == tagBytes:
		return Type{Kind: "[]byte"}
	case kind == reflect.Array:
		return Type{Kind: fmt.Sprint("array of ", c.t.Len())}
	case kind == reflect.Pointer:
		return Type{Kind: "pointer"}
	default:
		return Type{Kind: kind.String()}
	}
}

// layout describes the outermost level of t and all its exported fields, without the names of types.
func layout(t reflect.Type) string {
	text := t.Kind().String()
	switch t.Kind() {
	case reflect.Struct:
		for f := range t.Fields() {
			text += fmt.Sprintf(" %s:%v", f.Name, f.Type.Kind())
		}
	case reflect.Array:
		text += fmt.Sprintf(" %d %v", t.Len(), t.Elem().Kind())
	case reflect.Slice, reflect.Map:
		text += " " + t.Elem().Kind().String()
	}
	return text + exportedFields(t, "", map[reflect.Type]bool{})
}

// exportedFields returns " .Path:kind" for each exported field within t.
func exportedFields(t reflect.Type, path string, outer map[reflect.Type]bool) (text string) {
	if outer[t] || marshalsStably(t) {
		return ""
	}
	outer[t] = true
	defer delete(outer, t)
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return exportedFields(t.Elem(), path, outer)
	case reflect.Struct:
		for f := range t.Fields() {
			if !isPrivate(f) && strings.Count(path, ".") < layoutDepthMax {
				inner := path + "." + f.Name
				text += fmt.Sprintf(" %s:%v%s", inner, f.Type.Kind(), exportedFields(f.Type, inner, outer))
			}
		}
	}
	return text
}

// noteExported adds the paths of exportedFields that hold data in v to used. at identifies v.
func noteExported(used map[FieldID]bool, v reflect.Value, at FieldID, outer []reflect.Type) {
	t := v.Type()
	if v.IsZero() || slices.Contains(outer, t) {
		return
	}
	outer = append(outer, t)
	switch t.Kind() {
	case reflect.Pointer:
		noteExported(used, v.Elem(), at, outer)
	case reflect.Slice, reflect.Array, reflect.Map:
		if t.Elem().Kind() == reflect.Uint8 {
			return
		}
		for _, elem := range v.Seq2() {
			noteExported(used, elem, at, outer)
		}
	case reflect.Struct:
		if strings.Count(at.Name, ".") >= layoutDepthMax {
			return
		}
		for f, value := range v.Fields() {
			if !isPrivate(f) && !IsEmpty(value) {
				inner := FieldID{at.Struct, at.Name + "." + f.Name}
				used[inner] = true
				noteExported(used, value, inner, outer)
			}
		}
	}
}

// layoutDepthMax bounds the paths in a layout, whose number explodes if many types refer to each other.
const layoutDepthMax = 4

// lostFields returns the paths of the exported fields in t's Layout that other lacks, or has with another kind.
func (t Type) lostFields(other Type) (paths []string) {
	kept := strings.Fields(other.Layout)
	for f := range strings.FieldsSeq(t.Layout) {
		if f[0] == '.' && !slices.Contains(kept, f) {
			path, _, _ := strings.Cut(f, ":")
			paths = append(paths, path)
		}
	}
	return paths
}

// contained returns index and the indexes of all types that it contains.
func contained(types []Type, index int) []int {
	all := []int{index}
	add := func(part int) {
		if !slices.Contains(all, part) {
			all = append(all, part)
		}
	}
	for i := 0; i < len(all); i++ {
		t := types[all[i]]
		switch kind, _, _ := strings.Cut(t.Kind, " "); kind {
		case "map":
			add(t.Key)
			add(t.Elem)
		case "slice", "array", "pointer":
			add(t.Elem)
		}
		for _, f := range t.Fields {
			add(f.Type)
		}
	}
	return all
}

// Opaque is Traits.Opaque for a recorded type. All builds agree on it, also one that has deleted the opaque field.
func Opaque(types []Type, index int) bool {
	return slices.ContainsFunc(contained(types, index), func(i int) bool { return types[i].Opaque })
}

func (t Type) String() string {
	if t.Name != "" {
		return t.Name + " with " + t.Kind
	}
	return t.Kind
}

func (t Type) matches(other Type) bool {
	return t.Kind == other.Kind && (t.Name == other.Name || t.Layout == other.Layout)
}

// Changes lists how a Go type differs from a recorded one. Paths start at the outermost type, as in ".Jobs[].Name".
type Changes struct {
	Added   []string
	Removed []Removal
	Retyped []Retyping
	Gained  []string // new exported fields within a type that encodes itself, which need no new version
}

// Removal is a field that only the recorded type has.
type Removal struct {
	Path string
	ID   FieldID
}

// Retyping is a place whose type has changed.
type Retyping struct {
	Path     string
	From, To Type
}

// Restrict returns a codec for the Go type of c that knows only the fields which types[index] has too. It encodes and
// decodes as the build that recorded the types does, unless something is removed or retyped.
func (c *Codec) Restrict(types []Type, index int) (*Codec, Changes) {
	r := restriction{types: types, done: map[pairing]*Codec{}}
	restricted := r.restrict(c, index, "")
	return restricted, r.Changes
}

type pairing struct {
	codec *Codec
	index int
}

type restriction struct {
	Changes
	types []Type
	done  map[pairing]*Codec
}

func (r *restriction) restrict(c *Codec, index int, path string) *Codec {
	if done := r.done[pairing{c, index}]; done != nil {
		return done
	}
	recorded := Type{Kind: "an unknown type"}
	if index >= 0 && index < len(r.types) {
		recorded = r.types[index]
	}
	if now := c.describe(); !now.matches(recorded) {
		r.Retyped = append(r.Retyped, Retyping{path, recorded, now})
		return c
	}
	for _, inner := range recorded.lostFields(c.describe()) {
		r.Removed = append(r.Removed, Removal{path + inner, FieldID{index, inner}})
	}
	for _, inner := range c.describe().lostFields(recorded) {
		r.Gained = append(r.Gained, path+inner)
	}
	restricted := new(*c)
	restricted.recorded = index
	restricted.acyclic = c.tag == tagPointer && !slices.Contains(contained(r.types, recorded.Elem), index)
	r.done[pairing{c, index}] = restricted
	restricted.opaque = recorded.Opaque
	restricted.fields = nil
	if c.key != nil {
		restricted.key = r.restrict(c.key, recorded.Key, path+"[key]")
	}
	if c.elem != nil {
		if c.t.Kind() != reflect.Pointer {
			path += "[]"
		}
		restricted.elem = r.restrict(c.elem, recorded.Elem, path)
	}
	for _, f := range c.fields {
		i := slices.IndexFunc(recorded.Fields, func(old Field) bool { return old.Name == f.name })
		if i < 0 {
			r.Added = append(r.Added, path+"."+f.name)
			restricted.added = append(restricted.added, f)
			continue
		}
		f.id = FieldID{index, f.name}
		f.codec = r.restrict(f.codec, recorded.Fields[i].Type, path+"."+f.name)
		restricted.fields = append(restricted.fields, f)
	}
	for _, old := range recorded.Fields {
		if !slices.ContainsFunc(c.fields, func(f field) bool { return f.name == old.Name }) {
			r.Removed = append(r.Removed, Removal{path + "." + old.Name, FieldID{index, old.Name}})
		}
	}
	return restricted
}
