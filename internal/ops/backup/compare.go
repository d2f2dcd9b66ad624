package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/internal/units"
	"github.com/paxbench/paxbench/wire"
)

const (
	compareAttempts = 8                     // how often a backup tries to get the replicas' digests of one slot
	comparePause    = 50 * time.Millisecond // the time over which it measures how fast the log grows
	compareGrace    = time.Second           // how long it waits at least for the other replicas once a majority agrees
)

// errDiverged means that the replicas differ, and no majority shows which are right.
var errDiverged = errors.New("the replicas differ, and no majority of the members agrees")

// soundSources returns the sources that have the same state as a majority of the members. If the states cannot be
// compared, it says so, and returns all sources.
func (t *groupTransfer) soundSources(ctx context.Context, p readPoint) (admin.Conns, error) {
	var best adminapi.Agreement
	for attempt, more := 0, true; attempt < compareAttempts && more && !best.Content && ctx.Err() == nil; attempt++ {
		statuses, at := t.statuses(ctx, p)
		voters := votersOf(p, statuses)
		if len(voters) == 1 && statuses[p.By] != nil && len(statuses) == 1 {
			return t.sources, nil // there is nothing to compare with
		}
		if at != p.Slot || attempt > 0 { // the log may be growing, so aim at a slot that no replica has passed
			time.Sleep(comparePause << min(attempt, 4))
			before := at
			statuses, at = t.statuses(ctx, p)
			at += (at - min(at, before)) * wire.Slot(1+attempt)
		}
		var a adminapi.Agreement
		if a, more = t.compare(ctx, at, statuses, voters); a.Sound != nil && (best.Sides == nil || a.Content) ||
			a.Sides != nil {
			best = a
		}
	}
	switch {
	case best.Sides != nil:
		return nil, fmt.Errorf("%w: the state of %s\n  start the members that are down. If none is, 'paxbench status' "+
			"gives the steps of the repair", errDiverged,
			units.List(best.Sides, " differs from the state of ", admin.NodeList))
	case best.Sound == nil:
		t.warnf("group %d: the state could not be compared with that of a majority", t.group)
		return t.sources, nil
	case !best.Content:
		t.warnf("group %d: only the replicas' hashes could be compared, and not their content", t.group)
	}
	if best.Odd != nil {
		t.warnf("group %d: the state of %s differs from the majority's, and is not copied: stop such a node, move the "+
			"directory 'state' and the files snap/snap-* out of its --data-dir, and %s", t.group, admin.NodeList(best.Odd),
			remedy.Case{}.Text(remedy.RebuildStore))
	}
	return slices.DeleteFunc(slices.Clone(t.sources), func(s *admin.Conn) bool {
		return !slices.Contains(best.Sound, s.Node)
	}), nil
}

// statuses returns the status of each source that has the group's log, and the highest slot that one knows to be chosen. It
// drops the sources that do not answer.
func (t *groupTransfer) statuses(ctx context.Context, p readPoint) (map[*admin.Conn]*engine.Status, wire.Slot) {
	all := make([]engine.Status, len(t.sources))
	errs := await.Each(t.sources, func(i int, s *admin.Conn) error { return t.status(ctx, s, &all[i]) })
	statuses, at := map[*admin.Conn]*engine.Status{}, p.Slot
	for i, s := range slices.Clone(t.sources) {
		if errs[i] != nil && ctx.Err() == nil {
			t.warnf("group %d: no copy from %v: %v", t.group, s, errs[i])
			t.drop(func(o *admin.Conn) bool { return o == s })
		} else if errs[i] == nil && p.sameLog(s, &all[i]) {
			statuses[s], at = &all[i], max(at, all[i].Applied, all[i].Chosen)
		}
	}
	return statuses, at
}

// votersOf returns the members that have a state.
func votersOf(p readPoint, statuses map[*admin.Conn]*engine.Status) map[wire.NodeID]bool {
	voters := map[wire.NodeID]bool{}
	for id := range p.By.Members {
		voters[id] = true
	}
	for _, status := range statuses {
		for _, id := range (&nodeconfig.Settings{Auxiliary: status.AuxiliaryNodes}).AuxiliaryNodes() {
			delete(voters, id)
		}
	}
	return voters
}

// compare asks the sources for their digests of slot at. more reports whether another attempt may get more of them.
func (t *groupTransfer) compare(ctx context.Context, at wire.Slot, statuses map[*admin.Conn]*engine.Status,
	voters map[wire.NodeID]bool) (a adminapi.Agreement, more bool) {
	ctx, cancel := context.WithCancel(ctx)
	var wait sync.WaitGroup
	defer wait.Wait()
	defer cancel()
	type answer struct {
		adminapi.Digest
		node  wire.NodeID
		final bool
	}
	byResults := true // during an upgrade that adds a Hasher, the two kinds of hash must not be compared
	for _, status := range statuses {
		byResults = byResults && status.StateHash == ""
	}
	answers, begun := make(chan answer, len(statuses)), time.Now()
	for s, status := range statuses {
		wait.Go(func() {
			// The running hash counts if the node has no digest of that slot.
			x := answer{adminapi.Digest{Slot: status.Applied, Hash: status.StateHash}, s.Node, true}
			content := status.StateHash != "" || status.Busy != ""
			if content || byResults {
				var d adminapi.Digest
				err := t.await(ctx, s, fmt.Sprint(adminapi.DigestOp, at), status.SnapshotProgress, &d)
				x.final = d.Content != "" || !content && d.Slot == at || errors.Is(err, client.ErrInvalid)
				if err == nil {
					x.Digest = d
				}
			}
			answers <- x
		})
	}
	digests := map[wire.NodeID]adminapi.Digest{}
	var enough <-chan time.Time
	for range statuses {
		select {
		case x := <-answers:
			more = more || !x.final
			onlyResults := byResults && x.Results != ""
			if onlyResults {
				x.Hash = x.Results
			}
			if x.Slot == at {
				digests[x.node] = x.Digest
			}
			a = adminapi.Agree(digests, voters)
			if (a.Content || onlyResults && a.Sound != nil) && enough == nil {
				enough = time.After(max(compareGrace, time.Since(begun)))
			}
		case <-enough:
			return a, false
		}
	}
	return a, more
}
