package engine

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/paxbench/paxbench/engine/internal/job"
	"github.com/paxbench/paxbench/engine/internal/membership"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// Leadership is a node's view of who leads a group. Another node may have been elected without this node's knowledge.
type Leadership struct {
	Leader  wire.NodeID // 0 if no leader is known
	Epoch   wire.Ballot // the highest ballot known to have won an election; it rises with every new leader
	Leading bool        // this node is the leader
}

// Leadership yields the current leadership, and then each change, until ctx ends or the node stops. A slow loop body
// does not delay the group, but misses intermediate changes. Only paxos.ModeMulti, the default, has a stable leader.
func (g *Group) Leadership(ctx context.Context) iter.Seq[Leadership] {
	return func(yield func(Leadership) bool) {
		for ctx.Err() == nil && !g.node.down() {
			l, changed := g.loop.Leadership()
			if !yield(Leadership(l)) {
				return
			}
			g.node.wait(0, changed, ctx.Done(), g.node.stopping)
		}
	}
}

// WhileLeading calls run, the job, each time this node becomes the leader, once it has applied all earlier commands. The
// job's context is cancelled when the leadership ends. Two calls of run never overlap on one node.
//
// A node that is paused or cut off learns late that it has been replaced, so for a moment the job can run on two nodes.
// The group's own log is protected: a command that is sent to it with the job's context, or one derived from it, takes
// its place before all commands of later leaders, or is never executed. That holds for Do, Propose and the clients of
// this module. Go and ProposeBlock take no context, and are not covered. Once the leadership has ended, the call fails
// with an error that matches context.Canceled. The context of a nested job is protected in the groups of the enclosing
// jobs too. A context that context.WithoutCancel has detached from the job is an ordinary one, and is not protected.
//
// For any other system or group, epoch is a fencing token: it is higher for each new leader. Pass it along with the
// job's actions, and have their receiver refuse an epoch lower than one that it has seen.
//
// WhileLeading blocks until ctx ends, the node stops, or the job fails while its context is live. It then returns
// ctx.Err(), ErrClosed or the job's error. A job that returns nil runs again when this node is next elected.
func (g *Group) WhileLeading(ctx context.Context, run func(ctx context.Context, epoch wire.Ballot) error) error {
	if mode := g.node.c.Mode; mode != paxos.ModeMulti {
		return fmt.Errorf("engine: mode %v has no stable leader: WhileLeading needs Config.Mode multi", mode)
	}
	for ctx.Err() == nil && !g.node.down() {
		l, changed := g.loop.Leadership()
		term, end := context.WithCancel(ctx)
		if !(runner{g.node}).Go(func() { g.node.wait(0, changed, g.node.stopping, term.Done()); end() }) {
			end()
		}
		if l.Leading && g.catchUp(term) {
			err := run(job.With(term, &tenure{g, l.Epoch, term.Done()}), l.Epoch)
			if err != nil && term.Err() == nil && !g.node.down() {
				end()
				return err
			}
		}
		g.node.wait(0, term.Done(), nil, nil)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return ErrClosed
}

// catchUp waits until this leader has applied every chosen command. It returns false if ctx ends first.
func (g *Group) catchUp(ctx context.Context) bool {
	for g.Barrier(ctx) != nil {
		if g.pause(ctx) != nil {
			return false
		}
	}
	return ctx.Err() == nil
}

// tenureOf returns the leadership of g whose end cancels ctx, or nil if there is none.
func (g *Group) tenureOf(ctx context.Context) *tenure {
	t, _ := job.Find(ctx, func(j job.Job) bool { return j.(*tenure).g == g }).(*tenure)
	return t
}

// tenure is one leadership of this node.
type tenure struct {
	g     *Group
	epoch wire.Ballot
	ended <-chan struct{} // the job's context is done
}

// Leads implements job.Job. The first job of a new cluster starts before the UUID is chosen, and clients learn the UUID
// later still. Until both sides know it, the cluster ID and a common member identify the cluster.
func (t *tenure) Leads(cluster wire.ClusterID, uuid string, members map[wire.NodeID]string, g wire.GroupID) bool {
	if g != t.g.id || cluster != t.g.node.c.Cluster {
		return false
	}
	if own := t.g.node.ClusterUUID(); own != "" && uuid != "" {
		return own == uuid
	}
	for id, addr := range t.g.node.addrs.Members(&t.g.view) {
		if membership.SameAddress(addr, members[id]) {
			return true
		}
	}
	return false
}

// Do implements job.Job. It needs no session, because a leader answers every command until its leadership ends.
func (t *tenure) Do(ctx context.Context, cmd []byte) ([]byte, error) {
	for {
		result, err := t.propose(ctx, cmd)
		if !errors.Is(err, ErrBusy) && !errors.Is(err, ErrDiskFull) && !errors.Is(err, ErrTooManyFiles) {
			return result, err
		}
		if stop := t.g.pause(ctx); stop != nil {
			return nil, fmt.Errorf("%w: %v", stop, err)
		}
	}
}

// propose is Group.Propose for this leadership.
func (t *tenure) propose(ctx context.Context, cmd []byte) ([]byte, error) {
	result, err := t.g.proposeIn(ctx, cmd, t.epoch)
	// The loop answers before the job's context is cancelled. Wait for that, or a job that returns this error would seem
	// to have failed, which ends WhileLeading.
	if (err == ErrUnknown || errors.Is(err, ErrNotLeader)) && t.g.node.wait(time.Second, t.ended, nil, nil) != nil {
		err = fmt.Errorf("%w: the job of epoch %v has ended: %w", context.Canceled, t.epoch, err)
	}
	return result, err
}
