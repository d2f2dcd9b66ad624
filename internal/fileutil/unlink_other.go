//go:build !linux || portable

package fileutil

import "os"

// RemoveInSteps calls os.Remove. Only Linux frees the space in steps.
func RemoveInSteps(name string) error { return os.Remove(name) }

// CloseInSteps closes a file that has been removed.
func CloseInSteps(f *os.File) { _ = f.Close() }
