package own

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// verdict holds the results of the audit.
type verdict struct {
	findings []*load.Findings // each node's state, checked against the acknowledged writes
	diverged []string         // differences between replicas that applied the same slots
	log      logAudit         // result of comparing the logs on disk
	unread   []result.Unread  // members of a remote cluster that could not be read back

	states     [][]replicaState // of a workload, by group, before the restart
	uncompared string           // which comparison of a workload's states could not be made, and why

	read     bool // every replica was read back
	complete bool // the nodes were restarted from disk and read back again
	// apart is the reason why a local cluster could not be read back in full, in which case its logs were not compared.
	// It is empty if the replicas converged.
	apart string
}

// Audit verifies the history and reads back the acknowledged writes.
func (r *Subject) Audit(ctx context.Context, loaded *load.Result) error {
	r.loaded = loaded
	if len(r.config.Faults) > 0 && r.collector != nil {
		r.collector.installs(ctx, r.spent.nodes)
	}
	if err := r.endLoad(ctx); err != nil {
		return err
	}
	for _, rec := range r.recordings {
		rec.verify(ctx)
	}
	if r.cluster == nil {
		return r.readBack(ctx)
	}
	if err := r.site.Err(); err != nil {
		return r.readBackApart(ctx, err)
	}
	untilLost, release := runner.UntilStopped(ctx, r.site.Lost())
	defer release()
	r.duels.before = r.readDuels(untilLost)
	err := r.checkOwn(untilLost)
	if lost := r.site.Err(); err != nil && lost != nil && ctx.Err() == nil {
		if r.verdict.read { // the nodes may be stopped by now, and have nothing new to tell
			r.verdict.apart = lost.Error()
			return nil
		}
		return r.readBackApart(ctx, lost)
	}
	if (errors.Is(err, admin.ErrApart) || errors.Is(err, errNotRead)) && ctx.Err() == nil {
		r.duels.check(r.readDuels(ctx))
		return r.readBackApart(ctx, err)
	}
	return err
}

// checkOwn audits a cluster that this run started. It waits for the replicas to converge, reads back every acknowledged
// write from each of them, and then stops the nodes and compares their logs.
func (r *Subject) checkOwn(ctx context.Context) error {
	waiting, cancel := context.WithTimeout(ctx, cmp.Or(r.config.Hooks.Converge, runner.ConvergeLimit))
	defer cancel()
	r.config.Log("load over; waiting for all replicas to converge")
	var err error
	if r.final, err = r.nodes.ConvergedGroups(waiting); err != nil {
		return err
	}
	r.config.Log("audit: %d acknowledged writes, replicas: %d, at slot %s", r.loaded.Ledger.Acked, len(r.final[0]),
		slotWords(r.applied()))
	if r.verdict.findings, err = r.auditStates(ctx); err != nil {
		return err
	}
	r.verdict.diverged, r.verdict.read = divergedGroups(r.final), true
	r.compareStates(ctx)
	if err := r.stopNodes(); err != nil {
		return err
	}
	r.duels.restart(len(r.nodes.Addrs), uint64(r.final[0][0].Applied))
	if err := r.auditDisks(ctx); err != nil {
		return err
	}
	if r.verdict.complete = !r.logsAreHere(); r.verdict.complete {
		return nil
	}
	var dirs []string
	for _, m := range r.cluster.Members() {
		dir := filepath.Join(m.Dir(), "wal")
		if slices.Contains(r.config.Engine.AuxiliaryNodes(), m.Node()) {
			dir = "" // an auxiliary node may hold votes for values that were never chosen
		}
		dirs = append(dirs, dir)
	}
	r.verdict.log, err = within(ctx, func() (logAudit, error) { return auditLogs(dirs, r.applied(), r.acknowledged()) })
	r.verdict.complete = err == nil
	return err
}

// logsAreHere reports whether this process can read the nodes' files.
func (r *Subject) logsAreHere() bool {
	return len(r.config.Hosts) == 0 && r.site.Nodes[0].Volume == nil
}

// applied returns the last applied slot of each group.
func (r *Subject) applied() []wire.Slot {
	last := make([]wire.Slot, len(r.final))
	for g, all := range r.final {
		last[g] = all[0].Applied
	}
	return last
}

// slotWords formats the last applied slot, or the range of last slots if there are several groups.
func slotWords(last []wire.Slot) string {
	if len(last) == 1 {
		return fmt.Sprint(last[0])
	}
	return fmt.Sprintf("%d to %d of %d groups", slices.Min(last), slices.Max(last), len(last))
}

// auditDisks restarts all nodes and reads everything back again, to check the state that they recover from disk.
func (r *Subject) auditDisks(ctx context.Context) error {
	r.config.Log("audit of the disks: restarting all nodes from their logs and snapshots")
	waiting, cancel := context.WithTimeout(ctx, runner.ConvergeLimit)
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
		// Keep the findings of the first audit, and add only problems that appear after the restart.
		if !f.OK() && r.verdict.findings[i].OK() {
			for k := range f.Details {
				f.Details[k] = "after a restart from disk: " + f.Details[k]
			}
			r.verdict.findings[i] = f
		}
	}
	r.verdict.diverged = append(r.verdict.diverged, divergedGroups(all)...)
	unknown := r.loaded.Ledger.Unknown
	if r.unaudited() {
		unknown = math.MaxInt64 // the store adds commands of its own if the workload's keys expire
	}
	for g := range all {
		if why := restarted(r.final[g][0].Commands, all[g][0].Commands, unknown); why != "" {
			r.verdict.diverged = append(r.verdict.diverged, inGroup(g, len(all), why))
		}
	}
	r.compareStates(ctx)
	return r.stopNodes()
}

// restarted compares the number of executed commands before and after a restart. It returns "" if the counts are
// consistent. The count may grow by up to the number of writes with an unknown outcome, because such a write may have
// been logged but not yet chosen, and a new leader must re-propose it. Any other change is a violation.
func restarted(before, after, unknown uint64) string {
	if after >= before && after <= before+unknown {
		return ""
	}
	return fmt.Sprintf("%d commands were executed before the restart from disk and %d after it; %d had an unknown outcome", before, after, unknown)
}

// inGroup prefixes a finding with its group if there are several groups. g is zero-based.
func inGroup(g, groups int, why string) string {
	if groups == 1 {
		return why
	}
	return fmt.Sprintf("group %d: %s", g+1, why)
}

// divergedGroups calls diverged for each group.
func divergedGroups(groups [][]engine.Status) (why []string) {
	for g, all := range groups {
		for _, w := range diverged(all) {
			why = append(why, inGroup(g, len(groups), w))
		}
	}
	return why
}

// diverged describes the differences between replicas that have applied the same slots.
func diverged(all []engine.Status) (why []string) {
	for i, s := range all {
		at := slices.IndexFunc(all, func(o engine.Status) bool { return o.Applied == s.Applied })
		if at == i {
			continue
		}
		first := all[at]
		if s.StateHash != first.StateHash {
			why = append(why, fmt.Sprintf("at slot %d node %d has state hash %s, but node %d has %s", s.Applied,
				first.Node, first.StateHash, s.Node, s.StateHash))
		}
		if s.Commands != first.Commands {
			why = append(why, fmt.Sprintf("at slot %d node %d has executed %d commands, but node %d has executed %d",
				s.Applied, first.Node, first.Commands, s.Node, s.Commands))
		}
	}
	return why
}

// auditStates checks the state of all replicas against the ledger, concurrently.
func (r *Subject) auditStates(ctx context.Context) ([]*load.Findings, error) {
	ctx, cancel := context.WithTimeout(ctx, auditLimit+time.Duration(r.config.storeBytes()/auditRateMin)*time.Second)
	defer cancel()
	tally, over := r.config.Counting(readingBack)
	defer over()
	findings := make([]*load.Findings, len(r.nodes.Addrs))
	errs := await.Each(r.nodes.Addrs, func(i int, _ string) error {
		s, err := r.nodes.Status(ctx, i)
		if err != nil || s.Auxiliary { // an auxiliary node has no state
			return err
		}
		if findings[i], err = r.auditState(ctx, i, tally); findings[i] != nil {
			findings[i].Node = int(s.Node)
		}
		return err
	})
	findings = slices.DeleteFunc(findings, func(f *load.Findings) bool { return f == nil })
	if err := errors.Join(errs...); err != nil {
		return findings, fmt.Errorf("%w: %w", errNotRead, err)
	}
	return findings, nil
}

// errNotRead means that a replica stopped answering during the audit.
var errNotRead = errors.New("bench: not all replicas could be read back")

// readingBack names the step in which auditState runs.
const readingBack = "the audit to read back all replicas"

// auditState checks the state of replica i against the ledger. It adds the replica's keys to tally.
func (r *Subject) auditState(ctx context.Context, i int, tally *runner.Tally) (f *load.Findings, err error) {
	if r.unaudited() {
		return nil, nil
	}
	if r.filled.full && r.cluster != nil && !r.config.Load.Inserts() { // otherwise the number of keys is unknown
		tally.Total.Add(int64(r.config.Load.Keys))
	}
	err = r.scan(ctx, r.nodes.Addrs[i], func(query func(wire.GroupID, []byte) ([]byte, error)) (err error) {
		f, err = r.loaded.Ledger.AuditGroups(max(r.nodes.Groups, 1), func(g wire.GroupID, req []byte) ([]byte, error) {
			if r.program != nil {
				req = append([]byte(adminapi.ObserverPrefix), req...)
			}
			answer, err := query(g, req)
			if hook := r.config.Hooks.Query; hook != nil {
				answer = hook(i, answer)
			}
			if r.config.Load.SM == load.KV {
				tally.Done.Add(keysIn(answer))
			}
			return answer, err
		})
		return err
	})
	return f, err
}

// keysIn counts the keys in a page of a scan.
func keysIn(answer []byte) (n int64) {
	page, _ := kv.DecodeScanPage(answer) // the audit reports a malformed page
	for _, ok := page.Next(); ok; _, ok = page.Next() {
		n++
	}
	return n
}

// pageLimit is the timeout for one audit query.
const pageLimit = 15 * time.Second

// scan connects to the replica at addr and calls fn with a function that performs stale reads on that replica.
func (r *Subject) scan(ctx context.Context, addr string, fn func(query func(wire.GroupID, []byte) ([]byte, error)) error) error {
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

// stopNodes shuts down all nodes gracefully, with a short timeout if the user stopped the run.
func (r *Subject) stopNodes() error {
	if r.config.Stopped() {
		return r.cluster.StopWithin(runner.StoppedNode)
	}
	return r.cluster.Stop()
}

// within returns the result of fn, or the cause of ctx if ctx is done first. In that case fn keeps running in the
// background, so it must not touch shared state.
func within[T any](ctx context.Context, fn func() (T, error)) (T, error) {
	type outcome struct {
		value T
		err   error
	}
	done := make(chan outcome, 1)
	go func() {
		value, err := fn()
		done <- outcome{value, err}
	}()
	select {
	case o := <-done:
		return o.value, o.err
	case <-ctx.Done():
		var none T
		return none, context.Cause(ctx)
	}
}
