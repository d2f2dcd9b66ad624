//go:build !portable

package host

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/paxbench/paxbench/internal/child"
)

// SyncFiles returns the files that a process and its descendants have open for writing with O_SYNC or O_DSYNC.
func SyncFiles(pid int) (paths []string) {
	for _, id := range child.Family(pid) {
		dir := fmt.Sprint("/proc/", id)
		descriptors, _ := os.ReadDir(dir + "/fd") // the process may have exited
		for _, d := range descriptors {
			path, _ := os.Readlink(dir + "/fd/" + d.Name())
			if path == "" || path[0] != '/' { // closed, or a socket or pipe
				continue
			}
			info, _ := os.ReadFile(dir + "/fdinfo/" + d.Name())
			var flags int64
			_, _ = fmt.Sscanf(string(info), "pos: %d\nflags: %o", new(int64), &flags)
			if flags&unix.O_DSYNC != 0 && flags&unix.O_ACCMODE != unix.O_RDONLY {
				paths = append(paths, path)
			}
		}
	}
	return paths
}
