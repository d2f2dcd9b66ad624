//go:build !linux || portable

package child

import (
	"os"
	"os/exec"
)

// dieWithThread has no way to do so on this system. It only resolves SelfBinary, because there is no /proc.
func dieWithThread(cmd *exec.Cmd) {
	if cmd.Path == SelfBinary {
		cmd.Path, cmd.Err = os.Executable()
	}
}

func childrenOf(int) []int { return nil }
