//go:build !linux || portable

package slowsync

import (
	"fmt"
	"time"
)

// Disk cannot be opened on this system.
type Disk struct{}

var errNeedsLinux = fmt.Errorf("%w outside Linux", ErrRefused)

func Open() (*Disk, error)                           { return nil, errNeedsLinux }
func (*Disk) Attach() error                          { return errNeedsLinux }
func (*Disk) SetDelay(time.Duration) (Counts, error) { return Counts{}, errNeedsLinux }
func (*Disk) Close()                                 {}
func SyncFiles(int) []string                         { return nil }
