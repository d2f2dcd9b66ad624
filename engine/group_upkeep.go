package engine

import (
	"context"
	"time"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/await"
	"go.uber.org/atomic"
)

// upkeeper runs the job of a state machine that is an upkeep.Machine. It implements upkeep.Host.
type upkeeper struct {
	g    *Group
	job  atomic.Pointer[upkeep.Job] // points to nil while there is nothing to do
	wake chan struct{}              // nil until the first job, so that other groups need no goroutine
}

// set is called by the applier.
func (u *upkeeper) set(job upkeep.Job) {
	if u.job.Store(&job); u.wake == nil {
		u.wake = make(chan struct{}, 1)
		runner{u.g.node}.Go(u.run)
	}
	await.Offer(u.wake, struct{}{})
}

func (u *upkeeper) run() {
	for n := u.g.node; !n.down(); {
		l, changed := u.g.loop.Leadership()
		var retry time.Duration
		if job := *u.job.Load(); job != nil && (l.Leading || n.c.Mode != paxos.ModeMulti) {
			_ = job(u) // whatever the error, the job starts again if it is still needed
			retry = 50 * time.Millisecond
		}
		n.wait(retry, changed, u.wake, n.stopping)
	}
}

func (u *upkeeper) Propose(cmd []byte) ([]byte, error) { return u.g.Propose(context.Background(), cmd) }

// proposeAnywhere sends a command of the store from this replica, which need not lead. See upkeep.Growth.UseProposer.
func (u *upkeeper) proposeAnywhere(cmd []byte) {
	const limit = 10 * time.Second
	runner{u.g.node}.Go(func() {
		ctx, cancel := u.g.node.view.Within(limit)
		defer cancel()
		_, _ = u.g.Do(ctx, cmd)
	})
}

func (u *upkeeper) Now() time.Duration { return time.Duration(u.g.node.nanotime()) }

func (u *upkeeper) Sleep(d time.Duration) error {
	if n := u.g.node; n.wait(max(d, time.Millisecond), n.stopping, nil, nil) != nil || *u.job.Load() == nil {
		return context.Canceled
	}
	return nil
}
