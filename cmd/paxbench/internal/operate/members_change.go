package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/internal/admin"
	"github.com/paxbench/paxbench/internal/reconfig"
	"github.com/paxbench/paxbench/internal/units"
	"github.com/paxbench/paxbench/wire"
)

// A groupsChange applies one membership change to one group or to all, because each group has its own membership. It is
// safe to interrupt: running the same command again skips the groups that already have the change.
type groupsChange struct {
	c       *membersConfig
	ch      reconfig.Change
	leaders leaderFinder
	report  func(format string, args ...any)
	groups  int // the number of groups to change; 0 until it is known
	begun   time.Time

	done     atomic.Int64 // the number of groups that have the change
	reported atomic.Int64 // the number of the last progress report
	changed  atomic.Bool  // the change was completed in at least one group while this command ran
	unsure   atomic.Bool  // the change failed in a group, but may happen there anyway
	earlier  atomic.Bool  // a group may have received the change from an earlier command
}

const (
	// groupsChangeWorkers is the number of groups that are changed concurrently. A joining node must receive the state
	// of each of them.
	groupsChangeWorkers = 16

	// Progress is reported after firstProgress, and then every nextProgress.
	firstProgress, nextProgress = 2 * time.Second, 5 * time.Second

	// outcomePartly is the outcome of a change that succeeded in only some groups.
	outcomePartly = "partly done"
)

// apply makes the change. first limits the time for the first group, and each other group gets --timeout within ctx.
func (c *membersConfig) apply(ctx, first context.Context, report func(string, ...any)) (*MembersAnswer, error) {
	s := &groupsChange{c: c, report: report, begun: time.Now()}
	s.ch, _ = reconfig.Parse(c.change) // parseMembersArgs has checked it
	s.leaders.c, s.leaders.nodes = *c, map[wire.NodeID]*client.Node{}
	defer s.leaders.close()
	answer := &MembersAnswer{SchemaVersion: 1}
	err := c.checkAddress(first, cmp.Or(s.ch.Add, s.ch.Move))
	if err == nil {
		err = s.countGroups(first, answer)
	}
	if err == nil && s.groups > 1 {
		err = s.changeAll(ctx)
		ctx, cancel := context.WithTimeout(ctx, c.timeout)
		defer cancel()
		answer, _ = s.leaders.c.list(ctx)
		answer.Groups = s.groups
	} else if err == nil {
		var l *reconfig.Listing
		if l, err = s.change(first, wire.GroupID(c.group)); l != nil {
			answer.Node, answer.Leader = l.Node, l.Leader
			for _, m := range l.Configurations {
				answer.Configurations = append(answer.Configurations, engine.Membership(m))
			}
		}
	}
	if err == nil && !s.happened() {
		err = s.inEffect()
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
func (s *groupsChange) countGroups(ctx context.Context, answer *MembersAnswer) error {
	for why := error(nil); ; {
		node, w, err := s.c.leader(ctx)
		if err == nil {
			if !s.c.allGroups && w.Groups > 1 {
				answer.Group, w.Groups = wire.GroupID(s.c.group), 1
			}
			if answer.Node = w.Node; w.Groups <= 1 || w.Leader == w.Node {
				s.groups, s.leaders.last, s.leaders.nodes[w.Node] = w.Groups, w.Node, node
				s.leaders.opened = append(s.leaders.opened, node)
				if m := s.ch.Move; m.Node != 0 { // the node may already lead a group from its new address
					s.leaders.learn(map[wire.NodeID]string{m.Node: m.Addr})
				}
				s.leaders.learn(w.Members)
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
	order := make([]wire.GroupID, s.groups)
	for i := range order {
		order[i] = wire.GroupID(i + 1)
	}
	if s.ch.Remove != 0 { // change group 1 last, because nodes use its members to decide who belongs to the cluster
		order = append(order[1:], 1)
	}
	// Change a single group first. If it rejects the change, all the others would too.
	if _, err := s.change(ctx, order[0]); err != nil {
		return err
	}
	if middle := order[1 : s.groups-1]; len(middle) > 0 {
		err := admin.EachOf(ctx, len(middle), groupsChangeWorkers, func(ctx context.Context, at int) error {
			if _, err := s.change(ctx, middle[at]); err != nil {
				return fmt.Errorf("group %d: %w", middle[at], err)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	_, err := s.change(ctx, order[s.groups-1])
	return err
}

// change applies the change to group g, and returns the last listing that it saw.
func (s *groupsChange) change(ctx context.Context, g wire.GroupID) (*reconfig.Listing, error) {
	ctx, cancel := context.WithTimeout(ctx, s.c.timeout)
	defer cancel()
	r, err := reconfig.Ensure(ctx, s.ch, func(ctx context.Context) (*reconfig.Listing, error) {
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
	case s.groups > 1 && s.couldBeEarlier(r.Listing):
		s.earlier.Store(true)
	}
	if err == nil {
		s.done.Add(1)
	}
	return r.Listing, s.c.explainOlderLeader(err)
}

// progress says what the change of group g is waiting for. l is nil if no node answers.
func (s *groupsChange) progress(ctx context.Context, g wire.GroupID, l *reconfig.Listing) (text string) {
	if s.groups > 1 {
		text = fmt.Sprintf("done in %d of %d groups; group %d: ", s.done.Load(), s.groups, g)
	}
	id := max(s.ch.Add.Node, s.ch.Promote)
	switch {
	case l == nil || l.Leader != l.Node:
		return text + "waiting for a leader"
	case l.Changing != nil && *l.Changing != "" && *l.Changing != s.c.change:
		return text + "waiting for an earlier change: " + *l.Changing
	case id == 0:
		return text + fmt.Sprintf("waiting for node %d, the leader", l.Node)
	}
	nodes := s.c.nodes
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
func (s *groupsChange) couldBeEarlier(l *reconfig.Listing) bool {
	id := max(s.ch.Add.Node, s.ch.Promote, s.ch.Remove)
	initial := slices.Contains(l.Initial, id)
	if s.ch.Remove == 0 {
		return !initial && l.Configurations[0].Slot != 0
	}
	// The node may once have been a member if it is an initial member, or if its ID is in the range of added nodes.
	// Every added node has a higher ID than all nodes before it.
	return initial || id <= l.Highest && (len(l.Initial) == 0 || id > slices.Max(l.Initial))
}
