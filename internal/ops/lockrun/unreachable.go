package lockrun

import (
	"slices"
	"time"

	"github.com/paxbench/paxbench/internal/base/child"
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
	u.ids = slices.DeleteFunc(append(u.ids, p.Unreachable()...), func(id int) bool { return !child.IsUnreachable(id) })
	slices.Sort(u.ids)
	u.ids = slices.Compact(u.ids)
	if len(u.ids) > 0 && !u.warned {
		u.warned = true
		u.warnf("process %d of the command belongs to another user, so it cannot be stopped if the lock is lost: "+
			"run paxbench as that user", u.ids[0])
	}
}

// checkGone is called when the command has exited.
func (u *unreachable) checkGone(p *child.Process) {
	u.poll(p)
	if len(u.ids) > 0 {
		u.warnf("the processes %v of another user outlive the command, and run without the lock: stop them yourself", u.ids)
	}
}
