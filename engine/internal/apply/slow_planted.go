//go:build planted && linux

package apply

import (
	"runtime"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// waited is the total CPU time spent in busyWait by this process.
var waited struct {
	sync.Mutex
	time.Duration
}

// busyWait implements the deliberate slowdown plant.SlowApply, which makes the process use 10% more CPU time. It spins
// until all its calls together have used 1/11 of the process's CPU time. It does not use the wall clock, because that
// would add less work on a busy machine.
func busyWait() {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	waited.Lock()
	defer waited.Unlock()
	start := clock(unix.CLOCK_THREAD_CPUTIME_ID)
	for x := uint64(1); ; {
		for range 10_000 { // spin for some microseconds between clock reads, which are expensive
			x = x*6364136223846793005 + 1442695040888963407
		}
		runtime.KeepAlive(x)
		spun := waited.Duration + clock(unix.CLOCK_THREAD_CPUTIME_ID) - start
		if 11*spun >= clock(unix.CLOCK_PROCESS_CPUTIME_ID) {
			waited.Duration = spun
			return
		}
	}
}

func clock(id int32) time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(id, &t); err != nil {
		panic("BUG: engine: clock_gettime: " + err.Error())
	}
	return time.Duration(t.Nano())
}
