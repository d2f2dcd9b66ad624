//go:build !linux || portable

package host

import (
	"fmt"
	"time"
)

// SlowDisk cannot be opened on this system.
type SlowDisk struct{}

var errNeedsLinux = fmt.Errorf("%w outside Linux", ErrSlowDiskRefused)

func OpenSlowDisk() (*SlowDisk, error)                       { return nil, errNeedsLinux }
func (*SlowDisk) Attach() error                              { return errNeedsLinux }
func (*SlowDisk) SetDelay(time.Duration) (SyncCounts, error) { return SyncCounts{}, errNeedsLinux }
func (*SlowDisk) Close()                                     {}
func SyncFiles(int) []string                                 { return nil }
