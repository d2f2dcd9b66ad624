//go:build !linux || portable

package clock

// NewAlarm returns the most accurate Alarm of this platform.
func NewAlarm(wake func()) Alarm { return NewTimerAlarm(wake) }
