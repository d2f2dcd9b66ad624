package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/units"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// A groupsChange applies one membership change to one group or to all, because each group has its own membership. It is
// safe to interrupt: running the same command again skips the groups that already have the change.
type groupsChange struct {
	c       *Cluster
	ch      adminapi.ChangeMembers
	leaders leaderFinder
	report  func(format string, args ...any)
	groups  int // the number of groups to change; 0 until it is known
	begun   time.Time

	done     aligned.Int64 // the number of groups that have the change
	reported aligned.Int64 // the number of the last progress report
	changed  atomic.Bool   // the change was completed in at least one group while this command ran
	unsure   atomic.Bool   // the change failed in a group, but may happen there anyway
	earlier  atomic.Bool   // a group may have received the change from an earlier command
}

const (
	// groupsChangeWorkers is the number of groups that are changed concurrently. A joining node must receive the state
	// of each of them.
	groupsChangeWorkers = 16

	// Progress is reported after firstProgress, and then every nextProgress.
	firstProgress, nextProgress = 2 * time.Second, 5 * time.Second
)

// Change makes a change: "add N=HOST:PORT", which ReplicaSuffix may follow, "promote N", "remove N" or "move
// N=HOST:PORT". It reports progress and warnings. The answer is never nil.
func (c *Cluster) Change(ctx context.Context, change string, report func(string, ...any)) (*Answer, error) {
	c.change = change
	first, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	answer, err := c.apply(ctx, first, report)
	if err == nil && strings.HasPrefix(change, "add ") && answer.mayHaveBeenAlone() {
		for _, warning := range admin.AloneWarnings(c.replicas(first, nil)) {
			report("%s", warning)
		}
	}
	return answer, err
}

// mayHaveBeenAlone reports whether the cluster may have had a single node before this addition, which means that it now
// has at most two.
func (m *Answer) mayHaveBeenAlone() bool {
	return slices.ContainsFunc(m.Configurations, func(c engine.Membership) bool {
		return len(c.Members)+len(c.ReadReplicas) <= 2
	})
}

// apply makes the change. first limits the time for the first group, and each other group gets c.Timeout within ctx.
func (c *Cluster) apply(ctx, first context.Context, report func(string, ...any)) (*Answer, error) {
	s := &groupsChange{c: c, report: report, begun: time.Now()}
	defer func() { s.leaders.opened.Close() }()
	answer := &Answer{SchemaVersion: 1}
	var err error
	if s.ch, err = adminapi.ParseChange(c.change); err == nil {
		err = c.checkAddress(first, cmp.Or(s.ch.Add, s.ch.Move))
	}
	if err == nil {
		err = s.countGroups(first, answer)
	}
	if err == nil && s.groups > 1 {
		err = s.changeAll(ctx)
		ctx, cancel := context.WithTimeout(ctx, c.Timeout)
		defer cancel()
		answer, _ = s.leaders.c.list(ctx)
		answer.Groups = s.groups
	} else if err == nil {
		var l *adminapi.MemberList
		if l, err = s.change(first, c.group()); l != nil {
			answer.Node, answer.Leader = l.Node, l.Leader
			for _, m := range l.Configurations {
				answer.Configurations = append(answer.Configurations, engine.Membership(m))
			}
		}
	}
	switch {
	case err != nil || s.happened():
	case !c.Ensure:
		err = fmt.Errorf("%w; with --ensure, a repeated change counts as success", s.inEffect())
	case s.ch.Remove != 0: // a script may go on to delete the data of the node that it meant
		err = fmt.Errorf("node %d has never been a member: check the ID", s.ch.Remove)
	}
	answer.Change, answer.Outcome = c.change, outcomeNotDone
	done := int(s.done.Load())
	switch {
	case err == nil:
		answer.Outcome, answer.Unchanged, answer.GroupsDone = outcomeDone, !s.changed.Load(), answer.Groups
	case done > 0 && done < s.groups && (s.ch.Remove == 0 || s.happened()):
		answer.Outcome, answer.Error, answer.GroupsDone = outcomePartly, err.Error(), done
		return answer, fmt.Errorf("members %s: done in %d of %d groups: %w\n  run the same command again to continue",
			c.change, done, s.groups, err)
	case s.unsure.Load():
		answer.Outcome = outcomeUnknown
	}
	return answer, c.explain(answer, err)
}

// countGroups waits for a node to answer, and sets s.groups. Only a leader's count is trusted, because a misconfigured
// node that the others reject may report a different one.
func (s *groupsChange) countGroups(ctx context.Context, answer *Answer) error {
	for why := error(nil); ; {
		node, err := s.c.FindLeader(ctx, s.c.group())
		if err == nil {
			groups := node.Groups
			if s.c.Group != 0 && groups > 1 {
				answer.Group, groups = s.c.Group, 1
			}
			if answer.Node = node.Node; groups <= 1 || node.Leader == node.Node {
				s.groups = groups
				s.leaders = leaderFinder{c: *s.c, nodes: map[wire.NodeID]*admin.Conn{node.Node: node}, last: node.Node,
					opened: admin.Conns{node}}
				if m := s.ch.Move; m.Node != 0 { // the node may already lead a group from its new address
					s.leaders.learn(map[wire.NodeID]string{m.Node: m.Addr})
				}
				s.leaders.learn(node.Members)
				return nil
			}
			node.Close()
			err = errors.New("group 1 has no leader")
		}
		if !retry(ctx, err, &why) {
			return fmt.Errorf("gave up: %w", why)
		}
	}
}

// changeAll applies the change to every group.
func (s *groupsChange) changeAll(ctx context.Context) error {
	all := admin.Nodes{Groups: s.groups}.AllGroups()
	// Change a single group first. If it rejects the change, all the others would too.
	stages := [][]wire.GroupID{all[:1], all[1:]}
	if s.ch.Remove != 0 { // change group 1 last, because status surveys its members, and would miss a node that still votes
		stages = [][]wire.GroupID{all[1:2], all[2:], all[:1]}
	}
	for _, groups := range stages {
		if err := s.changeTogether(ctx, groups); err != nil {
			return err
		}
	}
	return nil
}

func (s *groupsChange) changeTogether(ctx context.Context, groups []wire.GroupID) error {
	return admin.EachOf(ctx, len(groups), groupsChangeWorkers, func(ctx context.Context, at int) error {
		_, err := s.change(ctx, groups[at])
		if err != nil && len(groups) > 1 {
			return fmt.Errorf("group %d: %w", groups[at], err)
		}
		return err
	})
}

// change applies the change to group g, and returns the last listing that it saw.
func (s *groupsChange) change(ctx context.Context, g wire.GroupID) (*adminapi.MemberList, error) {
	ctx, cancel := context.WithTimeout(ctx, s.c.Timeout)
	defer cancel()
	r, err := adminapi.EnsureMembers(ctx, s.ch, func(ctx context.Context) (*adminapi.MemberList, error) {
		l, err := s.leaders.find(ctx, g)
		due := int64((time.Since(s.begun) - firstProgress + nextProgress) / nextProgress)
		if ctx.Err() == nil && s.reported.Swap(due) < due {
			if text := s.progress(ctx, g, l); ctx.Err() == nil {
				s.report("members %s: %s", s.c.change, text)
			}
		}
		return l, err
	})
	switch {
	case r.Unknown:
		s.unsure.Store(true)
	case err != nil:
	case !r.Unchanged:
		s.changed.Store(true)
	case (s.groups > 1 || s.c.Ensure) && s.couldBeEarlier(r.MemberList):
		s.earlier.Store(true)
	}
	if err == nil {
		s.done.Add(1)
	}
	return r.MemberList, err
}

// progress says what the change of group g is waiting for. l is nil if no node answers.
func (s *groupsChange) progress(ctx context.Context, g wire.GroupID, l *adminapi.MemberList) (text string) {
	if s.groups > 1 {
		text = fmt.Sprintf("done in %d of %d groups; group %d: ", s.done.Load(), s.groups, g)
	}
	id := max(s.ch.Add.Node, s.ch.Promote)
	switch {
	case l == nil || l.Leader != l.Node:
		return text + "waiting for a leader"
	case l.Changing != "" && l.Changing != s.c.change:
		return text + "waiting for an earlier change: " + l.Changing
	case id == 0:
		return text + fmt.Sprintf("waiting for node %d, the leader", l.Node)
	}
	ctx, cancel := context.WithTimeout(ctx, s.c.Timeout/4) // the change waits for this report
	defer cancel()
	nodes := s.c.Nodes
	nodes.Addrs = []string{cmp.Or(s.ch.Add.Addr, l.Newest().ReadReplicas[id], l.Newest().Members[id])}
	all, errs := nodes.StatusesOf(ctx, 0, []wire.GroupID{g})
	if errs[0] != nil {
		return text + fmt.Sprintf("the progress of node %d is unknown: %s", id, admin.Why(errs[0]))
	}
	st := all[0]
	text += fmt.Sprintf("node %d has applied %d of %d slots", id, st.Applied, max(st.Heard, st.Applied))
	if st.SnapshotExpected > 0 {
		text += fmt.Sprintf(", and received %d%% of a snapshot of %s", 100*st.SnapshotReceived/st.SnapshotExpected,
			units.Bytes(float64(st.SnapshotExpected)))
	}
	if st.Busy != "" {
		text += "; its state machine is busy in " + st.Busy
	}
	return text
}

// happened reports whether this command or an earlier one may have made the change. Without this check, a mistyped node
// ID would look like a change that was already done, and would be reported as success.
func (s *groupsChange) happened() bool {
	return s.changed.Load() || s.earlier.Load() || s.ch.Move.Node != 0
}

// inEffect returns the error for a change that had nothing to do.
func (s *groupsChange) inEffect() error {
	switch ch := s.ch; {
	case ch.Remove != 0:
		return fmt.Errorf("node %d is not a member, so there is nothing to change", ch.Remove)
	case ch.Promote != 0:
		return fmt.Errorf("node %d is not a read replica: it votes already", ch.Promote)
	case ch.ReadReplica:
		return fmt.Errorf("node %d is a read replica already, so there is nothing to change", ch.Add.Node)
	}
	return fmt.Errorf("node %d is a member already, so there is nothing to change", s.ch.Add.Node)
}

// couldBeEarlier is called for a group that is already in the requested state. It reports whether an earlier command
// may have put it there, as opposed to the group having always been that way.
func (s *groupsChange) couldBeEarlier(l *adminapi.MemberList) bool {
	id := max(s.ch.Add.Node, s.ch.Promote, s.ch.Remove)
	initial := slices.Contains(l.Initial, id)
	if s.ch.Remove == 0 {
		return !initial && l.Configurations[0].Slot != 0
	}
	if l.Unused != nil {
		m := wire.Membership{Last: l.Highest, Unused: l.Unused}
		return m.Used(id)
	}
	// The node may once have been a member if it is an initial member, or if its ID is in the range of added nodes.
	// Below level 3, every added node has a higher ID than all nodes before it.
	return initial || id <= l.Highest && (len(l.Initial) == 0 || id > slices.Max(l.Initial))
}

// checkAddress rejects an add or move if a different node answers at the new address, a mistake that the members might
// never notice. It accepts an address where no node answers, because the members may be able to reach a host that this
// machine cannot.
func (c *Cluster) checkAddress(ctx context.Context, m wire.Member) error {
	if m.Node == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout/4) // the check is optional, and the change needs the rest
	defer cancel()
	n := c.Identify(ctx, m.Addr, c.group())
	if n.Err != nil {
		return nil
	}
	if n.Close(); n.Node != m.Node {
		return fmt.Errorf("node %d answers at %s, not node %d: check the address", n.Node, m.Addr, m.Node)
	}
	return nil
}
