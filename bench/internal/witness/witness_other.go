//go:build !linux || portable

package witness

import (
	"errors"
	"time"
)

// Start fails, because only Linux tells a pause from a wait for a core.
func Start(time.Duration, bool) (stop func() ([]Pause, error), err error) {
	return nil, errors.New("that needs Linux")
}
