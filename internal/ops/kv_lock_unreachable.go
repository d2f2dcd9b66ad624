package ops

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/paxbench/paxbench/internal/child"
)

const unreachablePoll = 500 * time.Millisecond

// unreachable tracks the command's processes that no signal of ours can stop. It warns of the first at once, because this
// process may be killed later, and can say nothing then.
type unreachable struct {
	warnf  func(format string, args ...any)
	ids    []int
	warned bool
}

func (u *unreachable) poll(p *child.Process) {
	ids := p.Unreachable()
	for _, id := range u.ids { // its parent may have exited, which takes it out of the command's tree
		ids = append(ids, child.Family(id)...)
	}
	slices.Sort(ids)
	u.ids = slices.DeleteFunc(slices.Compact(ids), func(id int) bool { return !child.IsUnreachable(id) || isZombie(id) })
	if len(u.ids) > 0 && !u.warned {
		u.warned = true
		u.warnf("process %d of the command belongs to another user, so it cannot be stopped if the lock is lost: "+
			"run paxbench as that user", u.ids[0])
	}
}

// await is called when the command has exited. It returns once the processes have ended too, the lock is lost, or the user
// gives up with a signal.
func (u *unreachable) await(held context.Context, p *child.Process, signals <-chan os.Signal) {
	u.poll(p)
	if len(u.ids) > 0 {
		u.warnf("the processes %v of another user outlive the command, so the lock is kept until they end", u.ids)
	}
	for len(u.ids) > 0 {
		select {
		case <-time.After(unreachablePoll):
			u.poll(p)
			continue
		case <-held.Done():
		case <-signals:
		}
		u.warnf("the processes %v now run without the lock: stop them yourself", u.ids)
		return
	}
}

// isZombie reports whether a process has exited, but was not reaped. In a container without an init, it never will be.
func isZombie(id int) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", id))
	return bytes.Contains(status, []byte("\nState:\tZ"))
}
