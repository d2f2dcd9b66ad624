//go:build vm && linux

package vm

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

// systemImage returns the paths of the guest's kernel and root file system, which .ci/vm-image has built.
func systemImage(t *testing.T) (kernel, root string) {
	t.Helper()
	const dir = "../../../.test/vm/"
	if _, err := os.Stat(dir + "root.ext4"); err != nil {
		t.Fatalf("%v; run 'make vm-test', which downloads the guest's system", err)
	}
	return dir + "vmlinuz", dir + "root.ext4"
}

// programImage returns the path of a file system for the guest's /usr/local/bin, with the given build of paxbench.
func programImage(t *testing.T, paxbench string) string {
	t.Helper()
	agent, err := os.Executable()
	check(t, err)
	tree := t.TempDir()
	check(t, os.Chmod(tree, 0o755))
	testutil.Run(t, ".", "install", agent, filepath.Join(tree, "agent"))
	testutil.Run(t, ".", "install", paxbench, filepath.Join(tree, "paxbench"))
	testutil.Run(t, ".", "install", "testdata/init", "../../../deploy/paxbench.service", tree)
	image := filepath.Join(t.TempDir(), "programs.ext4")
	testutil.Run(t, ".", "mkfs.ext4", "-qF", "-d", tree, image, "512M")
	return image
}
