// Package machine inspects the machine and the running process: the disk, the limits on CPU, memory and open files, huge
// pages, and the build.
package machine

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Disk describes the file system that holds a directory.
type Disk struct {
	// Path is the directory as the caller named it. It is not made absolute, because records get published.
	Path   string `json:"path"`
	Type   string `json:"type"`   // for example ext4, xfs or tmpfs
	Device string `json:"device"` // the mounted device
	Mount  string `json:"mount"`  // the mount point
	Free   int64  `json:"free_bytes"`

	Volatile  bool `json:"volatile,omitempty"`   // a mount option makes fsync a no-op
	NoBarrier bool `json:"no_barrier,omitempty"` // a mount option lets fsync leave data in the drive's cache
}

// Memory reports whether the file system is in memory, where fsync provides no durability.
func (d Disk) Memory() bool { return d.Type == "tmpfs" || d.Type == "ramfs" }

// SyncTooFast is a lower bound on the time of a real fdatasync. Even a bus round trip to a device with a
// power-protected write cache takes longer.
const SyncTooFast = 4 * time.Microsecond

// Forgets explains why fsync is not durable on this disk. It returns "" if there is no known reason. syncs is the
// result of SyncCalls for the disk, or the zero value if it was not measured.
func (d Disk) Forgets(syncs Times) string {
	where := d.Type
	if d.Device != "" && d.Device != d.Type {
		where += " on " + d.Device
	}
	switch {
	case d.Memory():
		return fmt.Sprintf("fsync is not durable here: %s is in memory", d.Type)
	case d.Volatile:
		return fmt.Sprintf("fsync does nothing here: %s at %s is mounted with the volatile option, as in some containers", d.Type, d.Mount)
	case syncs.Count > 0 && syncs.P50 < int64(SyncTooFast):
		return fmt.Sprintf("fdatasync takes %s here, too fast to be real: %s would lose data in a power loss",
			time.Duration(syncs.P50), where)
	}
	return ""
}

// NotDurableError reports a directory in which fsync does nothing.
type NotDurableError struct{ Disk Disk }

func (e *NotDurableError) Error() string { return e.Disk.Path + ": " + e.Disk.Forgets(Times{}) }

// CheckDurable returns a *NotDurableError if the type or the mount options of d prove that fsync does nothing.
func (d Disk) CheckDurable() error {
	if d.Forgets(Times{}) != "" {
		return &NotDurableError{d}
	}
	return nil
}

// DiskOf returns the file system that holds dir or, if dir does not exist yet, its nearest existing parent.
func DiskOf(dir string) (Disk, error) {
	path, err := filepath.Abs(dir)
	if err != nil {
		return Disk{}, fmt.Errorf("env: %w", err)
	}
	d := Disk{Path: dir}
	existing := path
	for {
		real, err := filepath.EvalSymlinks(existing)
		if err == nil {
			existing = real
			break
		}
		if existing == "/" {
			return d, fmt.Errorf("env: no existing parent of %s", path)
		}
		existing = filepath.Dir(existing)
	}
	var stat unix.Statfs_t
	if err := unix.Statfs(existing, &stat); err != nil {
		return d, fmt.Errorf("env: statfs %s: %w", existing, err)
	}
	d.Free = int64(stat.Bavail) * blockBytes(&stat)
	mounts, err := os.Open("/proc/self/mountinfo")
	if err != nil {
		return d, fmt.Errorf("env: %w", err)
	}
	defer mounts.Close()
	lines := bufio.NewScanner(mounts)
	for lines.Scan() {
		if m, ok := parseMount(lines.Text()); ok && within(existing, m.Mount) && len(m.Mount) >= len(d.Mount) {
			// If two mounts have the same mount point, the later one hides the earlier.
			d.Type, d.Device, d.Mount, d.Volatile, d.NoBarrier = m.Type, m.Device, m.Mount, m.Volatile, m.NoBarrier
		}
	}
	return d, lines.Err()
}

// mount is a row of the mount table.
type mount struct {
	Disk
	root    string   // the directory of the file system that is mounted
	options []string // the superblock options, not the per-mount ones
}

// parseMount parses a line of /proc/self/mountinfo, which has this format:
//
//	id parent major:minor root mount options [optional...] - type source options
func parseMount(line string) (m mount, ok bool) {
	head, tail, ok := strings.Cut(line, " - ")
	h, t := strings.Fields(head), strings.Fields(tail)
	if !ok || len(h) < 5 || len(t) < 2 {
		return m, false
	}
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)
	m.Mount, m.root, m.Type, m.Device = unescape.Replace(h[4]), unescape.Replace(h[3]), t[0], unescape.Replace(t[1])
	if len(t) > 2 {
		m.options = strings.Split(t[2], ",")
	}
	for _, option := range m.options {
		switch option {
		case "volatile", "fsync=volatile": // newer kernels use the second spelling
			m.Volatile = m.Type == "overlay"
		case "nobarrier", "barrier=0", "barrier=none", "fsync_mode=nobarrier":
			m.NoBarrier = true
		}
	}
	return m, true
}

func within(path, mount string) bool {
	return mount == "/" || path == mount || strings.HasPrefix(path, mount+"/")
}
