// Package members lists and changes the members of a running cluster, and transfers its leadership. Its errors say
// whether a change is certainly not done or may be done, in the terms of the command's flags.
package members

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// Cluster is the cluster that one command acts on.
type Cluster struct {
	admin.Surveyor
	Group   wire.GroupID  // 0 for all groups; a listing and a transfer then concern group 1
	Timeout time.Duration // the time limit for each group
	Ensure  bool          // a change that is already in effect succeeds

	change string // the argument of Change, or "" for a listing
}

func (c *Cluster) group() wire.GroupID { return max(c.Group, 1) }

// ReplicaSuffix follows "add N=HOST:PORT" to add the node as a read replica.
const ReplicaSuffix = " replica"

// Outcomes of a membership change. A rejected change is "not done".
const (
	outcomeNotDone = "not done"
	outcomeUnknown = "unknown"
	outcomeDone    = "done"
	outcomePartly  = "partly done" // done in only some groups
)

// Answer is the JSON output of the members command. Change and Outcome are empty for a listing.
type Answer struct {
	SchemaVersion int    `json:"schema_version"`
	Change        string `json:"change,omitempty"`
	Outcome       string `json:"outcome,omitempty"` // "done", "not done" or "unknown"
	// Unchanged is set if the change was already in effect, so that this command did nothing.
	Unchanged bool         `json:"unchanged,omitempty"`
	Error     string       `json:"error,omitempty"`
	Group     wire.GroupID `json:"group,omitempty"` // set if --group selected one of several groups
	Node      wire.NodeID  `json:"node"`            // the node that answered, or 0 if none did
	Leader    wire.NodeID  `json:"leader"`          // the leader according to Node, or 0 if it knows none
	// Configurations holds the configuration in effect for the next slot. If a change is chosen but not yet in effect,
	// the new configuration follows.
	Configurations []engine.Membership `json:"configurations"`
	Nodes          []NodeState         `json:"nodes,omitempty"` // which nodes are reachable; only set for a listing

	// The following fields are set if the cluster has several groups and --group was not given. The fields above then
	// describe group 1, and Outcome may be "partly done".
	Groups     int            `json:"groups,omitempty"`
	GroupsDone int            `json:"groups_done,omitempty"` // number of groups in which the change is done
	Unfinished []wire.GroupID `json:"unfinished,omitempty"`  // groups with a different membership than most groups
}

// retryInterval is the pause between attempts to reach a leader.
const retryInterval = 50 * time.Millisecond

// NodeState records whether a member is reachable from the machine that runs the command.
type NodeState struct {
	Node    wire.NodeID `json:"node"`
	Addr    string      `json:"addr"`
	Answers bool        `json:"answers"`
	Error   string      `json:"error,omitempty"` // why the node is unreachable
}

// retry pauses after a failed attempt and reports whether another may succeed. It stores err in *why, unless ctx
// cut the attempt short and *why already holds an earlier, more informative error.
func retry(ctx context.Context, err error, why *error) bool {
	if ctx.Err() == nil || *why == nil {
		*why = err
	}
	final := errors.Is(err, admin.ErrSeveralClusters) || errors.Is(err, admin.ErrOldRelease)
	return !final && await.Sleep(ctx, retryInterval) == nil
}

// List returns the members according to the leader, or to another node if none leads, and says which of them answer.
// With several groups and without c.Group, it lists group 1 and names the groups that differ. The answer is never nil.
func (c *Cluster) List(ctx context.Context) (*Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	answer, err := c.list(ctx)
	if err == nil {
		answer.Nodes = c.states(ctx, answer.Configurations)
	}
	return answer, c.explain(answer, err)
}

func (c *Cluster) list(ctx context.Context) (*Answer, error) {
	answer := &Answer{SchemaVersion: 1}
	node, err := c.FindLeader(ctx, c.group())
	if err != nil {
		return answer, err
	}
	defer node.Close()
	answer.Node = node.Node
	if node.Groups > 1 && c.Group == 0 {
		answer.Groups = node.Groups
		var s engine.GroupsStatus
		if node.Ask(ctx, 1, "groups", &s) == nil {
			answer.Unfinished = admin.Unfinished(s.Members)
		}
	} else if node.Groups > 1 {
		answer.Group = c.Group
	}
	body, err := node.AdminOf(ctx, c.group(), "members")
	if err != nil {
		return answer, adminapi.ChangeReason(body, err)
	}
	if err := json.Unmarshal(body, answer); err != nil {
		return answer, fmt.Errorf("node %d sent the invalid response %.100q: %w", node.Node, body, err)
	}
	return answer, nil
}

// replicas returns all members and read replicas, or nil if none answers. It also asks at the addresses in list.
func (c *Cluster) replicas(ctx context.Context, list []engine.Membership) []admin.Replica {
	v := c.Surveyor
	for _, m := range list {
		v.Addrs = slices.AppendSeq(slices.Clip(v.Addrs), maps.Values(m.Members))
		v.Addrs = slices.AppendSeq(v.Addrs, maps.Values(m.ReadReplicas))
	}
	s, err := v.Survey(ctx)
	if err != nil {
		return nil
	}
	s.Conns.Close()
	return s.All()
}

// states checks the reachability of every member and read replica in the given configurations.
func (c *Cluster) states(ctx context.Context, list []engine.Membership) (states []NodeState) {
	for _, m := range c.replicas(ctx, list) {
		s := NodeState{Node: m.Node, Addr: m.Addr, Answers: m.Err == nil}
		if m.Err != nil {
			s.Error = m.Why()
		}
		states = append(states, s)
	}
	return states
}

// explain adds to err whether the change certainly failed or may have taken effect. It also records the error in
// answer.
func (c *Cluster) explain(answer *Answer, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("no answer within --timeout %s", c.Timeout)
	}
	answer.Error = err.Error()
	switch answer.Outcome {
	case "":
		return fmt.Errorf("members: %w", err)
	case outcomeUnknown:
		return fmt.Errorf("members %s: the change MAY BE DONE, or may still happen: %w\n  run the same command "+
			"again to go on waiting, or check with 'paxbench members list'", c.change, err)
	}
	return fmt.Errorf("members %s: certainly not done: %w", c.change, err)
}
