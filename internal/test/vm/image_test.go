//go:build vm && linux

package vm

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testrelease"
)

// bootstrap holds the arguments of mmdebstrap. The guest runs programs that were linked on the host, so its C library
// must not be older than the host's. Debian's kernel for clouds boots from NVMe without an initramfs; tiny-initramfs
// only satisfies that package's dependency.
var bootstrap = []string{
	"--variant=essential",
	"--include=linux-image-cloud-amd64,tiny-initramfs,kmod,mount,iproute2,e2fsprogs,xfsprogs",
	"--include=systemd,libpam-systemd,dbus,dbus-user-session,passwd",
	`--customize-hook=chroot "$1" useradd --create-home user`,
	// These two spare systemd the work of a first boot.
	`--customize-hook=chroot "$1" systemd-machine-id-setup`,
	`--customize-hook=chroot "$1" /usr/lib/systemd/systemd-update-done`,
	"trixie",
}

// systemImage returns the paths of the guest's kernel and root file system. It builds them unless .test/vm has them.
func systemImage(t *testing.T) (kernel, root string) {
	t.Helper()
	recipe := sha256.Sum256([]byte(strings.Join(bootstrap, "\n")))
	dir, err := filepath.Abs(fmt.Sprintf("../../../.test/vm/%x", recipe[:4]))
	check(t, err)
	kernel = filepath.Join(dir, "vmlinuz")
	root = filepath.Join(dir, "root.ext4")
	if _, err := os.Stat(root); err == nil {
		return kernel, root
	}
	if os.Geteuid() != 0 {
		t.Fatal("building the guest's system needs root")
	}
	check(t, os.MkdirAll(dir, 0o777))
	tree := filepath.Join(t.TempDir(), "root")
	testrelease.Run(t, dir, "mmdebstrap", append(bootstrap, tree)...)
	testrelease.Run(t, dir, "install", filepath.Join(tree, "vmlinuz"), kernel)
	testrelease.Run(t, dir, "mkfs.ext4", "-qF", "-d", tree, root+".new", "16G")
	check(t, os.Rename(root+".new", root))
	return kernel, root
}

// programImage returns the path of a file system for the guest's /usr/local/bin, with the given build of paxbench.
func programImage(t *testing.T, paxbench string) string {
	t.Helper()
	agent, err := os.Executable()
	check(t, err)
	tree := t.TempDir()
	check(t, os.Chmod(tree, 0o755))
	testrelease.Run(t, ".", "install", agent, filepath.Join(tree, "agent"))
	testrelease.Run(t, ".", "install", paxbench, filepath.Join(tree, "paxbench"))
	testrelease.Run(t, ".", "install", "testdata/init", "../../../deploy/paxbench.service", tree)
	image := filepath.Join(t.TempDir(), "programs.ext4")
	testrelease.Run(t, ".", "mkfs.ext4", "-qF", "-d", tree, image, "512M")
	return image
}
