package own

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// This file compares the states of a workload, which the ledger knows nothing about.

const (
	// digestAttempts is how often the audit asks for digests that are missing or differ. A node has none while it writes
	// a snapshot.
	digestAttempts = 6
	digestPause    = 100 * time.Millisecond
)

const (
	equalStates   = "whether the replicas' states are equal, because "
	survivedState = "whether the state is the same after the restart, because "
)

// replicaState describes one replica of a group. The digest is empty if the replica gave none.
type replicaState struct {
	adminapi.Digest
	node     wire.NodeID
	commands uint64
}

// compare returns what differs between a and b, which should be equal. If it cannot tell, unknown says why.
func (a replicaState) compare(b replicaState) (differs, unknown string) {
	bothHashes := a.Hash != "" && b.Hash != ""
	bothContents := a.Content != "" && b.Content != ""
	switch {
	case a.Slot == 0 || b.Slot == 0:
		return "", "a replica gave no digest"
	case a.commands != b.commands:
		return "", "further commands were executed"
	case a.Results != b.Results:
		return "results", ""
	case bothHashes && a.Hash != b.Hash:
		return "state hashes", ""
	case bothContents && a.Content == b.Content:
		return "", ""
	case bothContents && a.Exact && b.Exact:
		return "states", ""
	case bothHashes:
		return "", ""
	case bothContents:
		return "", "the snapshots differ in their bytes, as equal states may too (implement engine.Hasher)"
	}
	return "", "the state machine gave no snapshot, and is no engine.Hasher"
}

// compareStates compares a workload's replicas with each other. The second call also compares each with its state at the
// first.
func (r *Subject) compareStates(ctx context.Context) {
	if r.program == nil {
		return
	}
	defer r.config.Waiting(func() string { return "the digests of the replicas' states" })()
	v := &r.verdict
	var states [][]replicaState
	var diverged []string
	var uncompared string
	for range digestAttempts {
		states = r.readStates(ctx, states)
		diverged, uncompared = judgeStates(v.states, states)
		if diverged == nil && uncompared == "" || await.Sleep(ctx, digestPause) != nil {
			break
		}
	}
	v.states = states
	v.diverged = append(v.diverged, diverged...)
	v.uncompared = cmp.Or(v.uncompared, uncompared)
}

// judgeStates compares the replicas in now. before holds their states before a restart, or is nil.
func judgeStates(before, now [][]replicaState) (diverged []string, uncompared string) {
	if now == nil {
		return nil, equalStates + "they did not reach the same slot"
	}
	for g, replicas := range now {
		check := func(a, b replicaState, question, between string) {
			differs, unknown := a.compare(b)
			if differs != "" {
				diverged = append(diverged, inGroup(g, len(now), fmt.Sprintf("at slot %d the %s of %s differ", b.Slot, differs, between)))
			}
			if unknown != "" {
				uncompared = cmp.Or(uncompared, question+unknown)
			}
		}
		for i, s := range replicas {
			if i > 0 {
				check(replicas[0], s, equalStates, fmt.Sprintf("nodes %d and %d", replicas[0].node, s.node))
			}
			if before != nil {
				check(before[g][i], s, survivedState, fmt.Sprintf("node %d before and after the restart", s.node))
			}
		}
	}
	return diverged, uncompared
}

// readStates returns the states of each group's replicas at one slot. previous is the result of the previous attempt, or
// nil. It is returned if the replicas do not converge.
func (r *Subject) readStates(ctx context.Context, previous [][]replicaState) [][]replicaState {
	ctx, cancel := context.WithTimeout(ctx, runner.ConvergeLimit)
	defer cancel()
	groups, err := r.nodes.ConvergedGroups(ctx)
	if err != nil {
		return previous
	}
	states := make([][]replicaState, len(groups))
	for g, all := range groups {
		states[g] = make([]replicaState, len(all))
		await.Each(all, func(i int, s engine.Status) error {
			states[g][i] = replicaState{r.digest(ctx, &s), s.Node, s.Commands}
			return nil
		})
	}
	return states
}

// digest returns the digest of the replica and the slot that s describes, or the zero value.
func (r *Subject) digest(ctx context.Context, s *engine.Status) (d adminapi.Digest) {
	for i, m := range r.cluster.Members() {
		if m.Node() != s.Node {
			continue
		}
		n, err := r.nodes.Dial(ctx, r.nodes.Addrs[i], 0)
		if err != nil {
			break
		}
		err = (&admin.Conn{Session: n}).Ask(ctx, s.Group, fmt.Sprint(adminapi.DigestOp, s.Applied), &d)
		n.Close()
		if err == nil && d.Slot == s.Applied {
			return d
		}
	}
	return adminapi.Digest{}
}

// uncomparedHashes returns why the statuses of each group's replicas cannot show that their states are equal, or "".
func uncomparedHashes(groups [][]engine.Status) string {
	for _, all := range groups {
		if slices.ContainsFunc(all, func(s engine.Status) bool { return s.StateHash == "" }) {
			return equalStates + "the state machine is no engine.Hasher"
		}
		if slices.ContainsFunc(all, func(s engine.Status) bool { return s.Applied != all[0].Applied }) {
			return equalStates + "they did not reach the same slot"
		}
	}
	return ""
}
