//go:build !invariants

package wire

// invariants enables the expensive buffer checks; see poison_on.go.
const invariants = false

// poison does nothing in normal builds; see poison_on.go.
func poison(*Buffer) {}
