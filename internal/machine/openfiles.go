package machine

import (
	"math"
	"os"
)

// This file knows how many files the process may have open, and how close it is to that limit.

// NextFile returns the descriptor that the next file or connection would get, or math.MaxInt32 if none is left. The kernel
// always assigns the lowest free descriptor, so at least this many are in use.
func NextFile() int {
	f, err := os.Open(os.DevNull)
	if err != nil {
		return math.MaxInt32
	}
	defer f.Close()
	return int(f.Fd())
}
