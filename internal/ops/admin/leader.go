package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
)

// Values of engine.Status.Role. roleLeader is a node that believes it is the leader. roleProposer is a node that
// accepts proposals in a leaderless mode.
const (
	roleLeader   = "leader"
	roleProposer = "proposer"
)

// A view is what one node says about a group's leadership. It is zero if the node has not answered.
type view struct {
	node, leader wire.NodeID
	role         string
	ballot       wire.Ballot
}

func viewOf(s *engine.Status) view { return view{s.Node, s.Leader, s.Role, s.Ballot} }

// agreedLeader returns the node with the highest ballot that claims to be the leader and that at least quorum nodes
// follow, or 0 if there is none. A majority excludes a deposed leader that still claims the role.
//
// In a leaderless mode, it returns the first proposer if quorum nodes are proposers, and otherwise the distinguished
// proposer that they follow.
func agreedLeader(views []view, quorum int) wire.NodeID {
	var best view
	for _, v := range views {
		followers, proposers := 0, 0
		for _, other := range views {
			if other.leader == v.node {
				followers++
			}
			if other.role == roleProposer {
				proposers++
			}
		}
		if v.role == roleProposer && max(proposers, followers) >= quorum {
			return v.node
		}
		if v.role == roleLeader && followers >= quorum && v.ballot >= best.ballot {
			best = v
		}
	}
	return best.node
}

// leaderOf returns the leader that a majority of all nodes follows, or 0 if there is none.
func leaderOf(all []engine.Status, errs []error) wire.NodeID {
	views := make([]view, len(all))
	for i := range all {
		if errs[i] == nil {
			views[i] = viewOf(&all[i])
		}
	}
	return agreedLeader(views, len(all)/2+1)
}

// Leader waits until there is a leader that a majority follows, and returns it.
func (n Nodes) Leader(ctx context.Context) (wire.NodeID, error) {
	n.Groups = 1
	leaders, err := n.Leaders(ctx)
	return leaders[0], err
}

// Leaders waits until every group has a leader that a majority follows, and returns the leaders in group order.
func (n Nodes) Leaders(ctx context.Context) ([]wire.NodeID, error) {
	if n.Groups <= 1 {
		return n.awaitLeaders(ctx, len(n.Addrs)/2+1, n.readStatus)
	}
	return n.awaitLeaders(ctx, len(n.Addrs)/2+1, n.readGroups)
}

// LedWithout calls remove, which must take down node gone, and waits until the remaining nodes lead all groups. Addrs
// must be ordered by node ID, as in a cluster created by Start.
func (n Nodes) LedWithout(ctx context.Context, gone wire.NodeID, remove func() error) error {
	if err := remove(); err != nil {
		return err
	}
	if i := int(gone) - 1; i >= 0 && i < len(n.Addrs) {
		n.Addrs = slices.Concat(n.Addrs[:i], n.Addrs[i+1:])
	}
	_, err := n.awaitLeaders(ctx, 1, n.readGroups)
	return err
}

// awaitLeaders waits until agreedLeader finds a leader for every group. read asks the node at Addrs[i] about each
// group g, and sets views[g-1][i].
func (n Nodes) awaitLeaders(ctx context.Context, quorum int,
	read func(ctx context.Context, i int, views [][]view) error) ([]wire.NodeID, error) {
	leaders := make([]wire.NodeID, max(n.Groups, 1))
	views := make([][]view, len(leaders))
	for g := range views {
		views[g] = make([]view, len(n.Addrs))
	}
	for why := error(nil); ; {
		errs := await.Each(n.Addrs, func(i int, _ string) error { return read(ctx, i, views) })
		missing := 0
		for g := range leaders {
			if leaders[g] = agreedLeader(views[g], quorum); leaders[g] == 0 {
				missing++
			}
		}
		if missing == 0 {
			return leaders, nil
		}
		if ctx.Err() == nil {
			why = errors.Join(errs...) // after ctx has ended, the errors would only report the cancellation
		}
		if err := await.Sleep(ctx, pollEvery); err != nil && len(leaders) == 1 {
			return leaders, fmt.Errorf("cluster: no leader: %w", errors.Join(why, err))
		} else if err != nil {
			return leaders, fmt.Errorf("cluster: %d of %d groups have no leader: %w", missing, len(leaders),
				errors.Join(why, err))
		}
	}
}

// readStatus reads group 1 only, but also describes the modes without a leader.
func (n Nodes) readStatus(ctx context.Context, i int, views [][]view) error {
	s, err := n.Status(ctx, i)
	views[0][i] = viewOf(&s)
	return err
}

// readGroups reads all groups, without waiting for their state machines.
func (n Nodes) readGroups(ctx context.Context, i int, views [][]view) error {
	var s engine.GroupsStatus
	err := n.ask(ctx, i, "groups", &s)
	for g := range views {
		v := view{node: s.Node}
		if g < len(s.Leaders) {
			if v.leader = s.Leaders[g]; v.leader == v.node {
				v.role = roleLeader
			}
		}
		views[g][i] = v
	}
	return err
}

// Leader returns the leader according to the members that responded, or 0 if there is none. answers reports whether the
// leader itself responded.
//
// If no majority agrees on a leader, Leader trusts the member with the highest ballot. That view cannot be stale for
// long: within an election timeout, a leader without a majority steps down and a follower forgets a leader that has
// gone silent.
func (f *Found) Leader() (leader wire.NodeID, answers bool) {
	all, errs := make([]engine.Status, len(f.Members)), make([]error, len(f.Members))
	var latest wire.Ballot
	for i, m := range f.Members {
		all[i], errs[i] = m.Status, m.Err
		// A recovering node has no election timeout, so it may still name a leader that stepped down long ago. If the
		// node that it names has answered, trust that node's own status instead.
		outdated := m.Status.Suspect != "" && f.answers(m.Status.Leader)
		if m.Err == nil && !outdated && m.Status.Leader != 0 && m.Status.Ballot > latest {
			leader, latest = m.Status.Leader, m.Status.Ballot
		}
	}
	if sure := leaderOf(all, errs); sure != 0 {
		leader = sure
	}
	return leader, f.answers(leader)
}

// answers reports whether the node is a member that has responded.
func (f *Found) answers(id wire.NodeID) bool {
	return slices.ContainsFunc(f.Members, func(m Replica) bool { return m.Node == id && m.Err == nil })
}

// FindLeader connects to the node that claims to lead group g. If none does, it returns another node of the cluster,
// which can still list the members and explains why it rejects a request. It also asks the members that the targets
// report, because the targets themselves may have been removed.
//
// The first successful call binds v, so it must not run concurrently with others. It waits a moment for the other nodes
// too, because they may show that the leader is in another cluster. Later calls return as soon as the leader answers, so
// that a hung member does not delay them.
func (v *Surveyor) FindLeader(ctx context.Context, g wire.GroupID) (found *Conn, err error) {
	v.expandTargets(ctx)
	wait := askLimit
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/4)
	}
	parent := ctx
	ctx, cancel := context.WithCancel(ctx)
	var conns Conns
	asked, replies := map[string]bool{}, make(chan *Conn)
	ask := func(addr string) {
		if !asked[addr] {
			asked[addr] = true
			go func() { replies <- v.Identify(ctx, addr, g) }()
		}
	}
	defer func() {
		for cancel(); len(conns) < len(asked); {
			conns = append(conns, <-replies)
		}
		conns.Where(func(c *Conn) bool { return c != found }).Close()
	}()
	for _, addr := range v.Addrs {
		ask(addr)
	}
	var own Conns
	var leader *Conn
	var late *time.Timer
	for len(conns) < len(asked) && (leader == nil || !v.bound) {
		conns = append(conns, <-replies)
		for _, c := range conns.Where(conns.targeted) {
			for _, addr := range c.Members {
				ask(addr)
			}
		}
		own = conns.of(v.clusterOf(conns)).Where(func(c *Conn) bool { return c.Err == nil })
		if leader = own.First(func(c *Conn) bool { return c.Leader == c.Node }); leader != nil && late == nil {
			late = time.AfterFunc(wait, cancel)
			defer late.Stop()
		}
		if leader != nil && conns.settled(leader, v.Addrs) {
			break
		}
	}
	if len(own) == 0 {
		return nil, v.unreachable(conns)
	}
	best := cmp.Or(leader, own[0])
	if !v.bound {
		checking, stop := context.WithTimeout(parent, wait)
		defer stop()
		if err := best.refuseOldRelease(checking); err != nil {
			return nil, err
		}
		if err := v.Bind(conns); err != nil {
			return nil, err
		}
	}
	return best, nil
}

// settled reports whether the answers so far show that leader is in the real cluster: a majority of its members has
// answered, no other cluster has, and every target that has not is a member's address.
func (all Conns) settled(leader *Conn, targets []string) bool {
	members := slices.Collect(maps.Values(leader.Members))
	return all.Census().HasMajority(leader.Founding, leader.Members) &&
		len(all.of("")) == len(all.of(leader.Founding)) &&
		!slices.ContainsFunc(targets, func(addr string) bool {
			return !slices.Contains(members, addr) && all.At(addr) == nil
		})
}
