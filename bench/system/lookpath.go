package system

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// LookPath returns the absolute path of a program. It looks in PATH, then beside the running program, and then where
// "go install" puts programs. If the program is missing, the error gives install as the command that installs it.
func LookPath(name, install string) (string, error) {
	if path, err := exec.LookPath(name); err == nil {
		return path, nil
	}
	if self, err := os.Executable(); err == nil {
		if path, err := exec.LookPath(filepath.Join(filepath.Dir(self), name)); err == nil {
			return path, nil
		}
	}
	if dir := goBin(); filepath.IsAbs(dir) {
		if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("%s is not installed. Install it with:\n    %s", name, install)
}

// goBin returns the directory that "go install" writes to.
func goBin() string {
	bin, path := os.Getenv("GOBIN"), os.Getenv("GOPATH")
	if out, err := exec.Command("go", "env", "GOBIN", "GOPATH").Output(); err == nil { // includes "go env -w"
		bin, path, _ = strings.Cut(strings.TrimSuffix(string(out), "\n"), "\n")
	}
	if bin != "" {
		return bin
	}
	if list := filepath.SplitList(path); len(list) > 0 {
		return filepath.Join(list[0], "bin")
	}
	home, _ := os.UserHomeDir()
	return filepath.Join(home, "go", "bin")
}
