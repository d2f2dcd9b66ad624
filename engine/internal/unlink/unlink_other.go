//go:build !linux

package unlink

import "os"

// InSteps is os.Remove.
func InSteps(name string) error { return os.Remove(name) }
