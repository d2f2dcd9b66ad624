//go:build !portable

package child

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

func dieWithThread(cmd *exec.Cmd) { cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL }

// childrenOf returns the children of all threads of a process.
func childrenOf(pid int) (children []int) {
	threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid)) // the process may have exited
	for _, t := range threads {
		list, _ := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "task", t.Name(), "children"))
		for word := range strings.FieldsSeq(string(list)) {
			if id, err := strconv.Atoi(word); err == nil && id > 0 {
				children = append(children, id)
			}
		}
	}
	return children
}
