//go:build !unix

package own

import "math"

func fileLimit() int { return math.MaxInt32 }
