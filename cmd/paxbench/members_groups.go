package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/internal/admin"
	"github.com/paxbench/paxbench/wire"
)

// A groupsChange applies one membership change to every group of a cluster, because each group has its own membership.
// It is safe to interrupt: running the same command again skips the groups that already have the change.
type groupsChange struct {
	c    *membersConfig
	op   string      // "add", "promote", "remove" or "move"
	id   wire.NodeID // the node that the change is about
	addr string      // the node's new address; empty for promote and remove

	changed atomic.Bool // this command has changed at least one group
	unsure  atomic.Bool // a request failed, but its group may have applied the change anyway
	earlier atomic.Bool // a group may have received the change from an earlier command

	mu    sync.Mutex
	nodes map[string]*client.Node  // open connections, by address
	known map[wire.NodeID][]string // each member's addresses; the groups disagree about them during a move
	last  wire.NodeID              // the leader that was found most recently
}

// groupsChangeWorkers is the number of groups that are changed concurrently. A joining node must receive the state of
// each of them.
const groupsChangeWorkers = 16

// outcomePartly is the outcome of a change that succeeded in only some groups.
const outcomePartly = "partly done"

// newGroupsChange prepares the change that c asks for. leader is the Welcome from group 1's leader. The search for
// the groups' leaders starts at that node, which has just answered, so that a hung member does not delay the search.
func newGroupsChange(c *membersConfig, leader client.Welcome) *groupsChange {
	s := &groupsChange{c: c, nodes: map[string]*client.Node{}, known: map[wire.NodeID][]string{}, last: leader.Node}
	op, place, _ := strings.Cut(strings.TrimSuffix(c.change, replicaSuffix), " ")
	id, addr, _ := strings.Cut(place, "=")
	n, _ := strconv.ParseUint(id, 10, 32) // parseMembersArgs has checked it
	s.op, s.id, s.addr = op, wire.NodeID(n), addr
	if s.learn(leader.Members); op == "move" {
		s.learn(map[wire.NodeID]string{s.id: addr}) // the node may already lead a group from its new address
	}
	return s
}

// learn adds the members' addresses to the known ones.
func (s *groupsChange) learn(members map[wire.NodeID]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, addr := range members {
		if addr != "" && !slices.Contains(s.known[id], addr) {
			s.known[id] = append(s.known[id], addr)
		}
	}
}

// run applies the change to every group and returns the number of groups that now have it. It calls report periodically
// with the number done so far.
func (s *groupsChange) run(ctx context.Context, groups int, report func(done int)) (done int, err error) {
	defer func() {
		for _, n := range s.nodes {
			n.Close()
		}
	}()
	order := make([]wire.GroupID, groups)
	for i := range order {
		order[i] = wire.GroupID(i + 1)
	}
	if s.op == "remove" { // change group 1 last, because nodes use its members to decide who belongs to the cluster
		order = append(order[1:], 1)
	}
	// Change a single group first. If it rejects the change, all the others would too.
	if err := s.change(ctx, order[0]); err != nil {
		return 0, err
	}
	count := atomic.Int64{}
	count.Store(1)
	ended := make(chan struct{})
	go func() {
		progress := time.NewTicker(10 * time.Second)
		defer progress.Stop()
		for {
			select {
			case <-progress.C:
				report(int(count.Load()))
			case <-ended:
				return
			}
		}
	}()
	defer close(ended)
	middle := order[1 : groups-1]
	if len(middle) > 0 {
		err = admin.EachOf(ctx, len(middle), groupsChangeWorkers, func(ctx context.Context, at int) error {
			if err := s.change(ctx, middle[at]); err != nil {
				return fmt.Errorf("group %d: %w", middle[at], err)
			}
			count.Add(1)
			return nil
		})
	}
	if err == nil {
		err = s.change(ctx, order[groups-1])
	}
	if err != nil {
		return int(count.Load()), err
	}
	if err := s.checkHappened(); err != nil {
		return 0, err
	}
	return groups, nil
}

// checkHappened returns an error if this command changed no group and no earlier command can have made the change
// either. Without this check, a mistyped node ID would look like a change that was already done, and would be reported
// as success.
func (s *groupsChange) checkHappened() error {
	switch {
	case s.changed.Load() || s.earlier.Load() || s.op == "move":
		return nil
	case s.op == "remove":
		return fmt.Errorf("node %d is not a member", s.id)
	case s.op == "promote":
		return fmt.Errorf("node %d is not a read replica", s.id)
	}
	return fmt.Errorf("node %d is a member already", s.id)
}

// couldBeEarlier is called for a group that is already in the requested state. It reports whether an earlier command
// may have put it there, as opposed to the group having always been that way.
func (s *groupsChange) couldBeEarlier(m groupMembers) bool {
	initial := slices.Contains(m.Initial, s.id)
	if s.op != "remove" {
		return !initial && m.Configurations[0].Slot != 0
	}
	// The node may once have been a member if it is an initial member, or if its ID is in the range of added nodes.
	// Every added node has a higher ID than all nodes before it.
	return initial || s.id <= m.Highest && (len(m.Initial) == 0 || s.id > slices.Max(m.Initial))
}

// groupMembers is a node's response to the "members" admin request.
type groupMembers struct {
	Leader         wire.NodeID
	Configurations []engine.Membership
	Initial        []wire.NodeID // the initial members; empty if the node does not know them
	Highest        wire.NodeID   // the highest ID that the group has ever had; 0 if the node runs an older build
}

// listMembers asks a node for the members of group g.
func listMembers(ctx context.Context, n *client.Node, g wire.GroupID) (m groupMembers, err error) {
	ctx, cancel := context.WithTimeout(ctx, nodeReplyTimeout)
	defer cancel()
	body, err := n.AdminOf(ctx, g, "members")
	if errors.Is(err, client.ErrInvalid) {
		return m, fmt.Errorf("%w: %w", err, refusal(body, err))
	}
	if err == nil {
		err = json.Unmarshal(body, &m)
	}
	return m, err
}

// sameConfiguration reports whether two listings of a group end with the same configuration.
func sameConfiguration(a, b []engine.Membership) bool {
	return len(a) > 0 && len(b) > 0 && a[len(a)-1].Slot == b[len(b)-1].Slot
}

// change applies the change to group g and returns once it is in effect. It also retries when the outcome of an attempt
// is unknown. That is safe because each attempt first checks whether the group already has the change.
func (s *groupsChange) change(ctx context.Context, g wire.GroupID) (err error) {
	ctx, cancel := context.WithTimeout(ctx, s.c.timeout)
	defer cancel()
	var why, refused error
	begun := false // the change may be in progress in this group
	defer func() {
		if begun && err == nil {
			s.changed.Store(true)
		} else if begun {
			s.unsure.Store(true)
		}
	}()
	for {
		node, m, err := s.leader(ctx, g)
		if err == nil {
			switch now := m.Configurations; {
			case s.has(now[len(now)-1]):
				if s.couldBeEarlier(m) {
					s.earlier.Store(true)
				}
				if len(now) == 1 {
					return nil
				}
				begun = begun || !s.has(now[0])
				err = errors.New("a change is chosen but not in effect yet")
			case refused != nil: // the leader rejected the change, and no earlier request had made it
				begun = false
				return refused
			default:
				var body []byte
				body, err = node.AdminOf(ctx, g, "members "+s.c.change)
				switch {
				case err == nil:
					var after groupMembers
					begun = begun || json.Unmarshal(body, &after) != nil || !sameConfiguration(now, after.Configurations)
					return nil
				case errors.Is(err, client.ErrInvalid), errors.Is(err, client.ErrTooLarge),
					errors.Is(err, client.ErrForbidden):
					refused = s.c.explainOlderLeader(refusal(body, err))
					continue
				case !errors.Is(err, client.ErrNotLeader) && !errors.Is(err, client.ErrBusy):
					begun = true
				}
				err = refusal(body, err)
			}
		}
		if !retry(ctx, err, &why) {
			return fmt.Errorf("gave up: %w", why)
		}
	}
}

// has reports whether configuration m already contains the change. It is false for a move, because the address in a
// listing may come from the node's --peers instead of the log. Repeating a move is harmless.
func (s *groupsChange) has(m engine.Membership) bool {
	at, votes := m.Members[s.id]
	readsAt, reads := m.ReadReplicas[s.id]
	switch {
	case s.op == "remove":
		return !votes && !reads
	case s.op == "promote":
		return votes
	case s.op == "add" && s.c.replica:
		return reads && readsAt == s.addr
	}
	return s.op == "add" && votes && at == s.addr
}

// leader finds the leader of group g. It starts with the leader that it found last, because that node probably leads
// other groups too.
func (s *groupsChange) leader(ctx context.Context, g wire.GroupID) (*client.Node, groupMembers, error) {
	s.mu.Lock()
	last, ids := s.last, slices.Sorted(maps.Keys(s.known))
	s.mu.Unlock()
	var errs []error
	asked := map[wire.NodeID]bool{}
	try := func(id wire.NodeID, addr string) (*client.Node, groupMembers, bool) {
		var m groupMembers
		n, err := s.node(ctx, addr)
		if err == nil {
			if m, err = listMembers(ctx, n, g); err != nil {
				s.drop(addr, n)
			}
		}
		if err != nil {
			errs = append(errs, err)
			return nil, m, false
		}
		for _, c := range m.Configurations {
			s.learn(c.Members)
		}
		return n, m, m.Leader != 0 && m.Leader == id && len(m.Configurations) > 0
	}
	queue := append([]wire.NodeID{last}, ids...)
	for len(queue) > 0 {
		id := queue[0]
		queue = queue[1:]
		s.mu.Lock()
		addrs := s.known[id]
		s.mu.Unlock()
		if asked[id] || len(addrs) == 0 {
			continue
		}
		asked[id] = true
		for _, addr := range addrs {
			n, m, leads := try(id, addr)
			if leads {
				s.mu.Lock()
				s.last = id
				s.mu.Unlock()
				return n, m, nil
			}
			if m.Leader != 0 { // ask the reported leader next
				queue = append([]wire.NodeID{m.Leader}, queue...)
			}
			if n != nil {
				break
			}
		}
	}
	return nil, groupMembers{}, cmp.Or(errors.Join(errs...), errors.New("the group has no leader"))
}

// node returns a connection to the node at addr. All groups share the connection.
func (s *groupsChange) node(ctx context.Context, addr string) (*client.Node, error) {
	s.mu.Lock()
	n := s.nodes[addr]
	s.mu.Unlock()
	if n != nil {
		return n, nil
	}
	ctx, cancel := context.WithTimeout(ctx, nodeReplyTimeout)
	defer cancel()
	n, err := s.c.nodes.Dial(ctx, addr, 1)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if other := s.nodes[addr]; other != nil {
		n.Close()
		return other, nil
	}
	s.nodes[addr] = n
	return n, nil
}

// drop forgets the connection n, so that the next call of node dials addr again.
func (s *groupsChange) drop(addr string, n *client.Node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.nodes[addr] == n {
		delete(s.nodes, addr)
	}
}

// askAllGroups is like ask for a cluster with several groups. It changes all groups, and lists the members of group 1.
func (c *membersConfig) askAllGroups(ctx context.Context, leader client.Welcome,
	report func(string, ...any)) (*membersAnswer, error) {
	list, groups := *c, leader.Groups
	list.change, list.allGroups, list.noStates = "", false, c.change != ""
	var done int
	var err error
	change := newGroupsChange(c, leader)
	if c.change != "" {
		done, err = change.run(ctx, groups,
			func(done int) { report("members %s: done in %d of %d groups", c.change, done, groups) })
	}
	answer, _, listErr := list.attempt(ctx)
	answer.Group, answer.Groups = 0, groups
	if node, _, e := list.leader(ctx); e == nil {
		var s engine.GroupsStatus
		if body, e := node.Admin(ctx, "groups"); e == nil && json.Unmarshal(body, &s) == nil {
			answer.Unfinished = unfinished(s.Members)
		}
		node.Close()
	}
	if c.change == "" {
		return answer, c.explain(answer, listErr)
	}
	answer.Change, answer.GroupsDone = c.change, done
	switch {
	case err == nil:
		answer.Outcome, answer.Unchanged, answer.Error = outcomeDone, !change.changed.Load(), ""
		return answer, nil
	case done == 0 || change.op == "remove" && change.checkHappened() != nil:
		// The node's absence from a group is not a successful removal, because the node may never have been a member.
		answer.Outcome, answer.GroupsDone = outcomeNotDone, 0
		if change.unsure.Load() {
			answer.Outcome = outcomeUnknown
		}
		return answer, c.explain(answer, err)
	}
	answer.Outcome, answer.Error = outcomePartly, err.Error()
	return answer, fmt.Errorf("members %s: done in %d of %d groups: %w\n  run the same command again to continue",
		c.change, done, groups, err)
}
