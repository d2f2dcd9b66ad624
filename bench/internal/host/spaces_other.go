//go:build !linux || portable

package host

import "os/exec"

func (s spaces) apply(*exec.Cmd) error {
	if s != (spaces{}) {
		return ErrNeedsLinux
	}
	return nil
}
