//go:build !portable

package clock

import (
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

// TestBubble checks that both clocks are positive in a bubble and advance with it. Otherwise a node's timers would
// never fire there, or its leases would never expire.
func TestBubble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, read := range []func() int64{Now, Lease} {
			before := read()
			time.Sleep(time.Hour)
			if took := time.Duration(read() - before); before <= 0 || took != time.Hour {
				t.Errorf("an hour from %d on took %v", before, took)
			}
		}
	})
}

// TestLeaseCountsSuspension checks that leases use CLOCK_BOOTTIME outside a bubble.
func TestLeaseCountsSuspension(t *testing.T) {
	before := Lease()
	var boot unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &boot); err != nil {
		t.Fatal(err)
	}
	if after := Lease(); boot.Nano() < before || boot.Nano() > after {
		t.Errorf("CLOCK_BOOTTIME is %d, but the lease clock went from %d to %d", boot.Nano(), before, after)
	}
}
