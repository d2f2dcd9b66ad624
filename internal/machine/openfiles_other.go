//go:build !unix

package machine

import "math"

// RaiseFileLimit does nothing, because this system has no limit.
func RaiseFileLimit() {}

// FileLimit returns the largest int32.
func FileLimit() int { return math.MaxInt32 }
