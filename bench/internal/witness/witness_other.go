//go:build !linux || portable

package witness

import "errors"

// Start fails, because only Linux tells a pause from a wait for a core.
func Start() (stop func() ([]Pause, error), err error) { return nil, errors.New("that needs Linux") }
