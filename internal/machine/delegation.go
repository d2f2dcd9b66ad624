package machine

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A CPUGroupError reports that this process cannot create a CPUGroup.
type CPUGroupError struct {
	Cause string
	// Launcher is the start of a shell command that runs a program with that permission. It is empty if none is known.
	Launcher string
}

// NewCPUGroupError adds the launcher that works for this process's user to a cause.
func NewCPUGroupError(cause string) *CPUGroupError {
	return &CPUGroupError{cause, launcher("/", os.Geteuid(), os.Getenv("XDG_RUNTIME_DIR"))}
}

func (e *CPUGroupError) Error() string {
	if e.Launcher == "" {
		return e.Cause + "; run it outside a container, or inside a cgroup whose cpu controller is delegated to you"
	}
	return e.Cause + "; start it like this:\n  " + e.Launcher
}

// launcher returns CPUGroupError.Launcher. It resolves all paths under root. systemd enables the cpu controller only in
// the slices of the units that ask for it, so even root needs such a unit.
func launcher(root string, uid int, runtimeDir string) string {
	exists := func(path string) bool {
		_, err := os.Stat(filepath.Join(root, path))
		return err == nil
	}
	const scope = " --scope -p Delegate=yes"
	systemd := exists("/run/systemd/system")
	ownDir := fmt.Sprintf("/run/user/%d", uid)
	manager := fmt.Sprintf("/sys/fs/cgroup/user.slice/user-%d.slice/user@%[1]d.service", uid)
	delegated := slices.Contains(strings.Fields(ReadLine(filepath.Join(root, manager, "cgroup.controllers"))), "cpu")
	inContainer := exists("/.dockerenv") || exists("/run/.containerenv")
	switch {
	case !systemd && (uid == 0 || inContainer):
		return ""
	case !systemd:
		return "sudo"
	case uid == 0:
		return "systemd-run" + scope
	case !delegated: // a service's user usually has no manager of its own
		return "sudo systemd-run" + scope
	case runtimeDir != ownDir:
		return "XDG_RUNTIME_DIR=" + ownDir + " systemd-run --user" + scope
	}
	return "systemd-run --user" + scope
}
