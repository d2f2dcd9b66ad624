//go:build planted

package plant

import (
	"fmt"
	"math/rand/v2"
)

// Enabled reports whether this build supports planted bugs.
const Enabled = true

// preset is the name of the bug that is active at startup. It is set with the linker's -X flag.
var preset = ""

var chosen = named(preset)

func named(name string) Bug {
	if name == "" {
		return None
	}
	for b := None + 1; b <= SlowApply+Bug(len(newer)); b++ {
		if b.String() == name {
			return b
		}
	}
	panic(fmt.Sprintf("plant: there is no bug %q", name))
}

// Chosen returns the planted bug.
func Chosen() Bug { return chosen }

// Is reports whether bug b is planted.
func Is(b Bug) bool { return chosen == b }

// Choose makes b the only planted bug. It must not be called while any engine code is running.
func Choose(b Bug) { chosen = b }

// OneIn returns true with probability 1/n. It deliberately ignores the simulator's seed.
func OneIn(n int) bool { return rand.IntN(n) == 0 }
