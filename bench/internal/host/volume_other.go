//go:build !linux || portable

package host

type volume struct{}

func newVolume(string, int64) (*volume, error) { return nil, ErrNeedsLinux }

func (*volume) powerOff() error  { return ErrNeedsLinux }
func (*volume) remount() error   { return ErrNeedsLinux }
func (*volume) freeze() error    { return ErrNeedsLinux }
func (*volume) thaw() error      { return ErrNeedsLinux }
func (*volume) release() error   { return ErrNeedsLinux }
func (*volume) close(bool) error { return ErrNeedsLinux }
