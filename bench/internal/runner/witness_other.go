//go:build !linux || portable

package runner

import (
	"errors"
	"time"
)

// watchPauses fails, because only Linux tells a pause from a wait for a core.
func watchPauses(time.Duration, bool) (stop func() ([]machinePause, error), err error) {
	return nil, errors.New("that needs Linux")
}
