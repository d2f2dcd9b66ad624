package own

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// Timeouts for reading back a replica after the load.
const (
	returnLimit  = 3 * time.Second  // for an unresponsive replica to answer
	advanceLimit = 10 * time.Second // for a lagging replica to make progress
	settleLimit  = time.Second      // for the replicas to reach the same slot after catching up
)

// readBack audits every replica that has all acknowledged writes, and records why the others could not be read. It
// fails only if ctx is done, because the measurements are worth reporting whatever happened to the cluster.
func (r *Subject) readBack(ctx context.Context) error {
	begun := time.Now()
	last, err := r.last(ctx)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err != nil {
		r.config.Log("%v", err)
	} else {
		r.config.Log("audit: %d acknowledged writes, nodes: %s, at slot %s", r.loaded.Ledger.Acked, r.upWords(), slotWords(last))
	}
	v, why := &r.verdict, make([]error, len(r.members))
	v.findings = make([]*load.Findings, len(r.members))
	tally, over := r.config.Counting(readingBack)
	var wait sync.WaitGroup
	for i, m := range r.members {
		switch {
		case m.Auxiliary: // an auxiliary node has no state
		case err == nil:
			wait.Go(func() { v.findings[i], why[i] = r.readReplica(ctx, i, last, begun, tally) })
		case m.Err != nil:
			why[i] = errors.New(m.Why())
		default:
			why[i] = errors.New("without a leader it is unknown whether it has every write")
		}
	}
	wait.Wait()
	over()
	statuses := r.settledStatuses(ctx, why)
	v.diverged = append(v.diverged, divergedGroups(statuses)...)
	if slices.Contains(why, client.ErrDiverged) {
		v.diverged = append(v.diverged, "the nodes refuse reads, because no majority has the same state: run 'paxbench status'")
	}
	v.uncompared = uncomparedHashes(statuses)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	for i, m := range r.members {
		if why[i] != nil {
			u := result.Unread{Node: int(m.Node), Addr: m.Addr, Reason: why[i].Error()}
			if r.cluster != nil {
				u.Addr = r.cluster.Addrs()[i] // m.Addr may be a forwarded port
			}
			v.unread = append(v.unread, u)
			r.config.Log("not read back: %s", u.String())
		}
	}
	return nil
}

// last returns, for each group, a slot at or above every acknowledged write. It rediscovers the members first, since
// they may have changed or come back.
func (r *Subject) last(ctx context.Context) ([]wire.Slot, error) {
	defer r.config.Waiting(func() string { return "the nodes to report their last applied slot" })()
	for begun := time.Now(); ; {
		r.refreshMembers(ctx)
		points, err := r.readPoints(ctx)
		if err == nil {
			err = r.allowForCompaction(ctx, points)
		} else {
			err = errors.New(r.leaderless())
		}
		if err == nil {
			last := make([]wire.Slot, len(points))
			for g, p := range points {
				last[g] = p.Slot
			}
			return last, nil
		}
		if time.Since(begun) > r.leaderTimeout() || await.Sleep(ctx, remotePause) != nil {
			return nil, err
		}
	}
}

// refreshMembers updates the members' statuses. For a remote cluster it also rediscovers the membership.
func (r *Subject) refreshMembers(ctx context.Context) {
	if r.cluster == nil {
		if found, err := r.find(ctx, slices.Concat(r.config.Targets, r.nodes.Addrs)); err == nil {
			r.setMembers(found.Members)
			return
		}
	}
	all, errs := r.nodes.Statuses(ctx)
	for i := range r.members {
		if !errors.Is(r.members[i].Err, admin.ErrForeign) { // a status does not show the cluster UUID
			r.members[i].Status, r.members[i].Err = all[i], errs[i]
		}
	}
}

// readBackApart is the fallback audit for a local cluster whose replicas did not converge or could not all be read. It
// keeps any violations that were already found.
func (r *Subject) readBackApart(ctx context.Context, why error) error {
	r.verdict.apart, _, _ = strings.Cut(why.Error(), "\n")
	wrong := slices.DeleteFunc(r.verdict.findings, func(f *load.Findings) bool { return f == nil || f.OK() })
	defer func() {
		for _, old := range wrong {
			if !slices.ContainsFunc(r.verdict.findings, func(f *load.Findings) bool { return f != nil && f.Node == old.Node && !f.OK() }) {
				r.verdict.findings = append(r.verdict.findings, old)
			}
		}
	}()
	r.config.Log("%s; reading back the available replicas", r.verdict.apart)
	for i, m := range r.cluster.Members() {
		r.members = append(r.members, admin.Replica{Node: m.Node(), Addr: r.nodes.Addrs[i], Auxiliary: slices.Contains(r.config.Engine.AuxiliaryNodes(), m.Node())})
	}
	return r.readBack(ctx)
}

// readReplica waits until replica i has applied the given slots, then checks its state against the acknowledged writes.
// The error explains why the replica could not be read. since is the time at which the read-back began.
func (r *Subject) readReplica(ctx context.Context, i int, slots []wire.Slot, since time.Time,
	tally *runner.Tally) (*load.Findings, error) {
	if err := r.caughtUp(ctx, i, slots, since); err != nil {
		return nil, err
	}
	f, err := r.auditState(ctx, i, tally)
	if errors.Is(err, client.ErrDiverged) {
		return nil, client.ErrDiverged
	}
	if err != nil {
		return nil, fmt.Errorf("connection lost during the read-back: %s", admin.Why(err))
	}
	if f != nil {
		f.Node = int(r.members[i].Node)
	}
	return f, nil
}

// caughtUp waits until replica i has applied the given slot in each group. If it gives up, the error explains why.
func (r *Subject) caughtUp(ctx context.Context, i int, slots []wire.Slot, since time.Time) error {
	m := &r.members[i]
	if m.Addr == "" || m.Err == admin.ErrForeign {
		return m.Err
	}
	ctx, cancel := context.WithTimeout(ctx, runner.ConvergeLimit)
	defer cancel()
	var why atomic.Pointer[string]
	state := func(format string, args ...any) error {
		text := fmt.Sprintf(format, args...)
		why.Store(&text)
		return errors.New(text)
	}
	_ = state("no answer yet")
	defer r.config.Waiting(func() string { return m.Name() + ": " + *why.Load() })()
	heard, moved, applied := since, time.Now(), wire.Slot(0)
	for {
		all, errs := r.nodes.StatusesOf(ctx, i, r.nodes.AllGroups())
		err, now := cmp.Or(errs...), time.Now()
		sum, late := wire.Slot(0), -1
		for g, s := range all {
			if sum += s.Applied; s.Applied < slots[g] {
				late = g
			}
		}
		switch {
		case err == nil && late < 0:
			return nil
		case err == nil:
			if sum > applied {
				moved, applied = now, sum
			}
			heard, err = now, state("%s", inGroup(late, len(all), fmt.Sprintf("it lags: it has applied slot %d of %d", all[late].Applied, slots[late])))
		default:
			err = state("%s", admin.Why(err))
		}
		if now.Sub(heard) > returnLimit || now.Sub(moved) > advanceLimit && now == heard ||
			await.Sleep(ctx, remotePause) != nil {
			return err
		}
	}
}

// settledStatuses returns, for each group, the statuses of the replicas that were read back. It waits only briefly for
// them to reach the same slot, because other clients may still be writing.
func (r *Subject) settledStatuses(ctx context.Context, why []error) [][]engine.Status {
	for begun := time.Now(); ; {
		read := make([][]engine.Status, max(r.nodes.Groups, 1))
		for i := range r.members {
			if why[i] != nil || r.members[i].Auxiliary {
				continue
			}
			all, errs := r.nodes.StatusesOf(ctx, i, r.nodes.AllGroups())
			for g, s := range all {
				if errs[g] == nil && s.Busy == "" { // a busy replica reports no state hash
					read[g] = append(read[g], s)
				}
			}
		}
		moving := slices.ContainsFunc(read, func(all []engine.Status) bool {
			return slices.ContainsFunc(all, func(s engine.Status) bool { return s.Applied != all[0].Applied })
		})
		if !moving || time.Since(begun) > settleLimit || await.Sleep(ctx, remotePause) != nil {
			return read
		}
	}
}
