package aligned

import (
	"testing"
	"unsafe"
)

func TestAligned(t *testing.T) {
	var s struct {
		_ bool
		a Int64
		_ bool
		b Uint64
	}
	if unsafe.Offsetof(s.a)%8 != 0 || unsafe.Offsetof(s.b)%8 != 0 || unsafe.Alignof(s)%8 != 0 {
		t.Errorf("at %d and %d of a structure at a multiple of %d", unsafe.Offsetof(s.a), unsafe.Offsetof(s.b),
			unsafe.Alignof(s))
	}
}
