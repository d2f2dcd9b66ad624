//go:build !linux || portable

package unlink

import "os"

// InSteps calls os.Remove. Only Linux frees the space in steps.
func InSteps(name string) error { return os.Remove(name) }

// Close closes a file that has been removed.
func Close(f *os.File) { _ = f.Close() }
