//go:build !planted

package plant

// Enabled reports whether this build supports planted bugs.
const Enabled = false

// Is reports whether the given bug is planted. It is always false in this build.
func Is(Bug) bool { return false }

// Choose panics, because this build does not support planted bugs.
func Choose(Bug) { panic("BUG: plant: not built with the tag planted") }

// Chosen returns the planted bug, which is always None in this build.
func Chosen() Bug { return None }

// OneIn triggers bugs that occur at random. It is always false in this build.
func OneIn(int) bool { return false }
