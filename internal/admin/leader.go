package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
)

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
	wait := askLimit
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/4)
	}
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
	if !v.bound {
		if err := v.Bind(conns); err != nil {
			return nil, err
		}
	}
	return cmp.Or(leader, own[0]), nil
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
