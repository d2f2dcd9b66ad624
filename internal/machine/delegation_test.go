package machine

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestLauncher checks that root is not told to become root, and that no user is sent to a manager that cannot help.
func TestLauncher(t *testing.T) {
	systemd, bare := t.TempDir(), t.TempDir()
	for file, text := range map[string]string{
		"run/systemd/system/unit": "",
		"sys/fs/cgroup/user.slice/user-7.slice/user@7.service/cgroup.controllers": "cpu memory pids",
		"sys/fs/cgroup/user.slice/user-8.slice/user@8.service/cgroup.controllers": "cpuset memory",
	} {
		path := filepath.Join(systemd, file)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		root             string
		uid              int
		runtimeDir, want string
	}{
		{systemd, 0, "", "systemd-run"},
		{systemd, 7, "/run/user/7", "systemd-run --user"},
		{systemd, 7, "", "XDG_RUNTIME_DIR=/run/user/7 systemd-run --user"},
		{systemd, 8, "/run/user/8", "sudo systemd-run"},
		{systemd, 9, "", "sudo systemd-run"},
		{bare, 7, "", "sudo"},
		{bare, 0, "", ""},
	} {
		if got := launcher(c.root, c.uid, c.runtimeDir); strings.TrimSuffix(got, " --scope -p Delegate=yes") != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
