package codec

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"reflect"
	"slices"
)

// target is a value that a pointer in a state refers to.
type target struct {
	codec *Codec
	value reflect.Value
	path  string // of the first pointer to it
}

// address identifies a target. A struct and its first field differ only in their types.
type address struct {
	at uintptr
	t  reflect.Type
}

// region is the memory of a target, or of a slice's elements.
type region struct {
	start, end uintptr
	path       string
	pointedTo  bool
}

// targets numbers the targets of a state while it is encoded.
type targets struct {
	list      []target
	numbers   map[address]int
	regions   []region
	unchecked bool                    // no regions are needed, because the encoding will not be decoded
	hashes    map[*Codec]targetHashes // for the pointer types that are compared by value
}

// number returns the number of x, and adds x to the list if it is new.
func (t *targets) number(x target) int {
	at := address{x.value.UnsafeAddr(), x.codec.t}
	if n, ok := t.numbers[at]; ok {
		return n
	}
	n := len(t.list)
	t.list = append(Grow(t.list, 1), x)
	if size := at.t.Size(); size > 0 { // values without a size share addresses at the compiler's choice
		t.numbers[at] = n
		t.addRegion(region{at.at, at.at + size, x.path, n > 0})
	}
	return n
}

func (t *targets) addSlice(v reflect.Value, path string) {
	if size := uintptr(v.Len()) * v.Type().Elem().Size(); size > 0 {
		t.addRegion(region{v.Pointer(), v.Pointer() + size, path, false})
	}
}

func (t *targets) addRegion(r region) {
	if !t.unchecked {
		t.regions = append(Grow(t.regions, 1), r)
	}
}

// checkOverlap returns an error if a pointer refers to a part of another value. They would be decoded as two values. With
// exact, so are two slices or maps that share memory.
func (t *targets) checkOverlap(exact bool) error {
	slices.SortFunc(t.regions, func(a, b region) int {
		return cmp.Or(cmp.Compare(a.start, b.start), cmp.Compare(b.end, a.end))
	})
	var outer region // the region so far that ends last
	for _, r := range t.regions {
		if r.start < outer.end && (r.pointedTo || outer.pointedTo) {
			return fmt.Errorf("%s and %s share memory through a pointer to a field or an element, and would be restored "+
				"as separate values: store a pointer in both places, or an index, or point to a copy", r.path, outer.path)
		}
		if r.start < outer.end && exact {
			return errShared(r.path, outer.path)
		}
		if r.end > outer.end {
			outer = r
		}
	}
	return nil
}

// targetHashes holds the hashes of one type's targets by their address.
type targetHashes map[uintptr][8]byte

// newTargetHashes has an entry for each pointer type in c that cannot be part of a cycle.
func (c *Codec) newTargetHashes() map[*Codec]targetHashes {
	hashes := map[*Codec]targetHashes{}
	for _, part := range c.parts() {
		if part.acyclic {
			hashes[part] = targetHashes{}
		}
	}
	return hashes
}

func (e *encoder) pointer(dst []byte, c *Codec, v reflect.Value) []byte {
	if known := e.targets.hashes[c]; known != nil {
		return e.hashTarget(dst, c, v, known)
	}
	return binary.AppendUvarint(dst, uint64(e.targets.number(target{c.elem, v.Elem(), e.path})))
}

// hashTarget appends the hash of a pointer's target, which does not show whether the pointer is shared. Equal states can
// differ in that: if commands store a package's default value, a restarted replica has both the default and a loaded copy.
func (e *encoder) hashTarget(dst []byte, c *Codec, v reflect.Value, known targetHashes) []byte {
	hash, ok := known[v.Pointer()]
	if !ok {
		start := len(dst)
		dst = e.value(dst, c.elem, v.Elem())
		sum := sha256.Sum256(dst[start:])
		copy(hash[:], sum[:])
		known[v.Pointer()] = hash
		e.hashedBytes += len(dst) - start - len(hash)
		dst = dst[:start]
	}
	return append(dst, hash[:]...)
}

// pointer decodes a pointer in a state. Decode fills in a new target later.
func (d *decoder) pointer(c *Codec, v reflect.Value) {
	n := d.Uvarint()
	if n == uint64(len(d.targets)) {
		d.targets = append(d.targets, target{c.elem, reflect.New(c.elem.t).Elem(), d.path})
	}
	if n >= uint64(len(d.targets)) {
		d.Fail()
	} else if d.fits(d.targets[n].codec.t == c.elem.t, v) {
		v.Set(d.targets[n].value.Addr())
	}
}
