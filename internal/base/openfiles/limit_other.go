//go:build !unix

package openfiles

import "math"

// RaiseLimit does nothing, because this system has no limit.
func RaiseLimit() {}

// Limit returns the largest int32.
func Limit() int { return math.MaxInt32 }
