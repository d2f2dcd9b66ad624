//go:build !portable

package clock

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// timerfd is an alarm built on a Linux timerfd, which a goroutine waits for in the network poller. It is accurate to
// about 50 µs without busy-waiting, which would take CPU time from the servers on the same machine.
type timerfd struct {
	file *os.File
	fd   int
}

// NewAlarm returns the most accurate Alarm of this platform.
func NewAlarm(wake func()) Alarm {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return NewTimerAlarm(wake)
	}
	a := &timerfd{file: os.NewFile(uintptr(fd), "timerfd"), fd: fd}
	go func() {
		var expirations [8]byte
		for {
			if _, err := a.file.Read(expirations[:]); err != nil {
				return // the alarm was closed
			}
			wake()
		}
	}()
	return a
}

func (a *timerfd) Set(in time.Duration) {
	spec := unix.ItimerSpec{Value: unix.NsecToTimespec(max(int64(in), 1))} // a value of 0 would disarm the timer
	if err := unix.TimerfdSettime(a.fd, 0, &spec, nil); err != nil {
		panic("BUG: alarm: timerfd_settime: " + err.Error())
	}
}

func (a *timerfd) Close() { a.file.Close() }
