//go:build !linux || portable

package unlink

import "os"

// InSteps calls os.Remove. Only Linux frees the space in steps.
func InSteps(name string) error { return os.Remove(name) }
