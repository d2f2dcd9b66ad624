package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/offline"
)

// TestRestoreKilled kills the restore command while it is restoring a backup onto a new volume. The serve command must
// then refuse the directory instead of bootstrapping a cluster in it, and a second restore must succeed. The test uses
// a stored backup in format version 2.
func TestRestoreKilled(t *testing.T) {
	t.Parallel()
	c := founders(t, 3, 3)
	dir := c.dirs[1]
	cmd := exec.Command(program, "restore", "-", "--to", dir)
	_, err := cmd.StdinPipe()
	if err := errors.Join(err, os.MkdirAll(filepath.Join(dir, "lost+found"), 0o700), cmd.Start()); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(time.Minute); offline.CheckFinished(dir) == nil && time.Now().Before(end); {
		time.Sleep(time.Millisecond)
	}
	cmd.Process.Kill()
	cmd.Wait()
	refused := func(why string) {
		t.Helper()
		code, _, errs := spawn(t, c.args(1, "--start", "auto")...)
		if code != exitRuntime || !strings.Contains(errs, why) {
			t.Errorf("serve: exit %d, want %q:\n%s", code, why, errs)
		}
	}
	refused("did not finish")
	if code, out, errs := call(nil, "restore", "testdata/version2.backup", "--to", dir, "--node", "1"); code != exitOK {
		t.Fatalf("exit %d\n%s%s", code, out, errs)
	}
	if code, _, errs := spawn(t, c.args(1, "--start", "auto", "--groups", "2")...); code != exitRuntime ||
		!strings.Contains(errs, "initial members 1 on disk") {
		t.Errorf("a single node's directory was started as one of three: exit %d\n%s", code, errs)
	}
}

// TestBackupTimeout checks that --timeout ends a backup that waits for a quorum, and that the previous backup survives.
func TestBackupTimeout(t *testing.T) {
	t.Parallel()
	c := founders(t, 3, 3)
	c.start(1, "--bootstrap")
	file := filepath.Join(t.TempDir(), "latest")
	if err := errors.Join(os.WriteFile(file, []byte("good"), 0o600), os.Link(file, file+".2")); err != nil {
		t.Fatal(err)
	}
	code, _, errs := c.admin("backup", "-o", file, "--timeout", "300ms")
	text, _ := os.ReadFile(file)
	if code != exitRuntime || !strings.Contains(errs, "--timeout") || string(text) != "good" {
		t.Errorf("exit %d, the file holds %q\n%s", code, text, errs)
	}
}
