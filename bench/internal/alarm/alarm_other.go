//go:build !linux || portable

package alarm

// New returns the most accurate Alarm of this platform.
func New(wake func()) Alarm { return NewTimer(wake) }
