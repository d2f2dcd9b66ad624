package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
)

// verdict is what the audit found.
type verdict struct {
	findings []*load.Findings // of each node's state, against what was acknowledged
	diverged []string         // why replicas that applied the same slots are not equal
	log      logAudit         // of the logs on disk
	unread   []result.Unread  // members of a running cluster that were not read back

	unfinished string // why not all of this was done; "": it was
	apart      string // why not all replicas of our own cluster were read back, and their logs not compared; "": they were
}

// check reads back what was acknowledged.
func (r *run) check(ctx context.Context) error {
	r.recording.verify(ctx)
	if r.cluster == nil {
		return r.readBack(ctx)
	}
	err := r.checkOwn(ctx)
	if (errors.Is(err, cluster.ErrApart) || errors.Is(err, errNotRead)) && ctx.Err() == nil {
		return r.readBackApart(ctx, err)
	}
	return err
}

// checkOwn waits until all replicas have applied the same, reads back every acknowledged write from every replica, and then,
// with the nodes stopped, compares their logs.
func (r *run) checkOwn(ctx context.Context) error {
	waiting, cancel := context.WithTimeout(ctx, cmp.Or(r.config.hooks.converge, convergeLimit))
	defer cancel()
	r.config.log("load over; waiting for all replicas to converge")
	var err error
	if r.final, err = r.nodes.ConvergedGroups(waiting); err != nil {
		return err
	}
	r.config.log("audit: %d acknowledged writes, replicas: %d, at slot %s", r.loaded.Ledger.Acked, len(r.final[0]), slotWords(r.applied()))
	if r.verdict.findings, err = r.auditStates(ctx); err != nil {
		return err
	}
	r.verdict.diverged = divergedGroups(r.final)
	if err := r.stopNodes(); err != nil {
		return err
	}
	if err := r.auditDisks(ctx); err != nil {
		return err
	}
	var dirs []string
	for _, m := range r.cluster.Members() {
		dir := filepath.Join(m.Dir(), "wal")
		if slices.Contains(r.config.Engine.AuxiliaryNodes(), m.Node()) {
			dir = "" // it may hold votes for what was not chosen
		}
		dirs = append(dirs, dir)
	}
	r.verdict.log, err = within(ctx, func() (logAudit, error) { return auditLogs(dirs, r.applied(), r.promised()) })
	return err
}

// applied is the last slot of each group.
func (r *run) applied() []wire.Slot {
	last := make([]wire.Slot, len(r.final))
	for g, all := range r.final {
		last[g] = all[0].Applied
	}
	return last
}

// slotWords says how far the log goes, or the logs.
func slotWords(last []wire.Slot) string {
	if len(last) == 1 {
		return fmt.Sprint(last[0])
	}
	return fmt.Sprintf("%d to %d of %d groups", slices.Min(last), slices.Max(last), len(last))
}

// auditDisks starts all nodes again and reads everything back once more: what they hold now comes from their disks.
func (r *run) auditDisks(ctx context.Context) error {
	r.config.log("audit of the disks: restarting all nodes from their logs and snapshots")
	waiting, cancel := context.WithTimeout(ctx, convergeLimit)
	defer cancel()
	if err := r.cluster.StartAll(waiting); err != nil {
		return err
	}
	all, err := r.nodes.ConvergedGroups(waiting)
	if err != nil {
		return fmt.Errorf("bench: after the restart: %w", err)
	}
	again, err := r.auditStates(ctx)
	if err != nil {
		return err
	}
	for i, f := range again {
		// What the first look found stands; the second adds what only shows on disk.
		if !f.OK() && r.verdict.findings[i].OK() {
			for k := range f.Details {
				f.Details[k] = "after a restart from disk: " + f.Details[k]
			}
			r.verdict.findings[i] = f
		}
	}
	r.verdict.diverged = append(r.verdict.diverged, divergedGroups(all)...)
	for g := range all {
		if why := restarted(r.final[g][0].Commands, all[g][0].Commands, r.loaded.Ledger.Unknown); why != "" {
			r.verdict.diverged = append(r.verdict.diverged, inGroup(g, len(all), why))
		}
	}
	return r.stopNodes()
}

// restarted compares the commands that were executed before the restart with those that were executed anew after it. A
// write of unknown outcome may have been in a log, not chosen, when the nodes were stopped: a new leader must propose what
// it finds, so there may be as many more. There cannot be fewer, nor still more.
func restarted(before, after, unknown uint64) string {
	if after >= before && after <= before+unknown {
		return ""
	}
	return fmt.Sprintf("%d commands were executed before the restart from disk and %d after it; %d had an unknown outcome", before, after, unknown)
}

// inGroup names the group, from 0, that a finding is about, if there are several.
func inGroup(g, groups int, why string) string {
	if groups == 1 {
		return why
	}
	return fmt.Sprintf("group %d: %s", g+1, why)
}

// divergedGroups is diverged of each group.
func divergedGroups(groups [][]engine.Status) (why []string) {
	for g, all := range groups {
		for _, w := range diverged(all) {
			why = append(why, inGroup(g, len(groups), w))
		}
	}
	return why
}

// diverged compares the replicas that have applied the same slots.
func diverged(all []engine.Status) (why []string) {
	for i, s := range all {
		at := slices.IndexFunc(all, func(o engine.Status) bool { return o.Applied == s.Applied })
		if at == i {
			continue
		}
		first := all[at]
		if s.StateHash != first.StateHash {
			why = append(why, fmt.Sprintf("at slot %d node %d has state hash %s, but node %d has %s", s.Applied, first.Node, first.StateHash, s.Node, s.StateHash))
		}
		if s.Commands != first.Commands {
			why = append(why, fmt.Sprintf("at slot %d node %d has executed %d commands, but node %d has executed %d", s.Applied, first.Node, first.Commands, s.Node, s.Commands))
		}
	}
	return why
}

// auditStates holds every replica's state against the ledger, all at once.
func (r *run) auditStates(ctx context.Context) ([]*load.Findings, error) {
	ctx, cancel := context.WithTimeout(ctx, auditLimit)
	defer cancel()
	findings := make([]*load.Findings, len(r.nodes.Addrs))
	errs := make([]error, len(r.nodes.Addrs))
	var wait sync.WaitGroup
	for i := range r.nodes.Addrs {
		wait.Go(func() {
			var s engine.Status
			if s, errs[i] = r.nodes.Status(ctx, i); errs[i] != nil || s.Auxiliary { // which has no state
				return
			}
			if findings[i], errs[i] = r.auditState(ctx, i); findings[i] != nil {
				findings[i].Node = int(s.Node)
			}
		})
	}
	wait.Wait()
	findings = slices.DeleteFunc(findings, func(f *load.Findings) bool { return f == nil })
	if err := errors.Join(errs...); err != nil {
		return findings, fmt.Errorf("%w: %w", errNotRead, err)
	}
	return findings, nil
}

// errNotRead: a replica that had been there did not answer the audit.
var errNotRead = errors.New("bench: not all replicas could be read back")

// auditState holds the state of replica number i against the ledger.
func (r *run) auditState(ctx context.Context, i int) (f *load.Findings, err error) {
	return f, r.scan(ctx, r.nodes.Addrs[i], func(query func(wire.GroupID, []byte) ([]byte, error)) error {
		if hook := r.config.hooks.query; hook != nil {
			plain := query
			query = func(g wire.GroupID, req []byte) ([]byte, error) {
				a, err := plain(g, req)
				return hook(i, a), err
			}
		}
		var err error
		f, err = r.loaded.Ledger.AuditGroups(max(r.nodes.Groups, 1), query)
		return err
	})
}

// pageLimit bounds the answer to one query of an audit.
const pageLimit = 15 * time.Second

// scan gives fn a way to ask one replica for what it holds, as it is.
func (r *run) scan(ctx context.Context, addr string, fn func(query func(wire.GroupID, []byte) ([]byte, error)) error) error {
	n, err := r.nodes.Dial(ctx, addr, 0)
	if err != nil {
		return fmt.Errorf("bench: audit of %s: %w", addr, err)
	}
	defer n.Close()
	err = fn(func(group wire.GroupID, req []byte) ([]byte, error) {
		ctx, cancel := context.WithTimeout(ctx, pageLimit)
		defer cancel()
		answer, _, err := n.QueryOf(ctx, group, req, wire.QueryStale)
		return answer, err
	})
	if err != nil {
		return fmt.Errorf("bench: audit of %s: %w", addr, err)
	}
	return nil
}
