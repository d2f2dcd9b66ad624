package membership

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/duty"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
)

// This file adds a new node to a running cluster, given the address of any member. It makes the same requests as
// 'paxbench members add', so the leader decides.

// Config describes the new node and its cluster.
type Config struct {
	Cluster     wire.ClusterID
	Self        wire.Member
	Listen      string // where this node reaches itself
	ReadReplica bool
	Via         []string               // addresses of members
	PeerAddrs   map[wire.NodeID]string // overrides the addresses that the members report
	TLS         *tls.Config            // has the node's certificate; it is nil without TLS

	Deferred func() error // why the node has not asked yet, if its command decides that; it may be nil
}

const (
	groupsAtOnce = 16

	// The pause between attempts doubles from pauseMin to pauseMax. After a refusal it grows further, because an attempt
	// to add an unreachable node blocks all other changes for seconds.
	pauseMin        = 50 * time.Millisecond
	pauseMax        = 2 * time.Second
	pauseRefusedMax = time.Minute
)

// Joiner is a node's own request to be added.
type Joiner struct {
	Config
	n        *duty.Node
	finder   *finder
	obstacle atomic.Error // why the request has not made the node a member yet, or nil
}

// NewJoiner returns the request of a node. If c.Via is empty, the node asks for nothing, and Run must not be called.
func NewJoiner(n *duty.Node, c Config) *Joiner {
	j := &Joiner{Config: c, n: n}
	if len(c.Via) > 0 {
		j.obstacle.Store(errors.New("it has asked to be added, and must catch up first"))
	}
	return j
}

// Err returns why the node is not a member of every group yet, or nil.
func (j *Joiner) Err() error {
	err := j.obstacle.Load()
	if j.Deferred != nil {
		err = j.Deferred()
	}
	if err == nil || !slices.ContainsFunc(j.n.Groups, j.isPending) {
		return nil
	}
	return fmt.Errorf("this node has not joined yet: %w", err)
}

// isPending reports whether the node has yet to learn that the group has added or removed it.
func (j *Joiner) isPending(g *duty.Group) bool {
	return !g.Loop.Members().Newest().Used(j.n.ID) && !g.Loop.Status().Removed
}

// introduce tells the node who the group's voters are. Only they can tell it that it was a member before. It leaves
// out an address that another cluster has taken over, because the node adopts the UUID of the first voter that it meets.
func (j *Joiner) introduce(g wire.GroupID, voters []wire.Member) {
	voters = slices.DeleteFunc(voters, func(m wire.Member) bool {
		return j.finder.seeds.Foreign(cmp.Or(j.PeerAddrs[m.Node], m.Addr), j.finder.uuid)
	})
	j.n.Groups[g-1].Loop.Introduce(voters)
}

func (j *Joiner) failed(err error) {
	if was := j.obstacle.Swap(err); was.Error() != err.Error() {
		j.n.Log.Warn("cannot join the cluster; will retry", "err", err)
	}
}

// Run returns when no group is pending, or when the node stops.
func (j *Joiner) Run() {
	defer j.obstacle.Store(nil)
	j.finder = newFinder(j.Config)
	var helpers sync.WaitGroup
	defer helpers.Wait()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	helpers.Go(func() {
		select {
		case <-j.n.Stopping:
			cancel()
		case <-ctx.Done():
		}
	})
	helpers.Go(func() { j.announce(ctx) })
	for pause := pauseMin; len(j.pending()) > 0; pause *= 2 {
		err := j.attempt(ctx)
		if err != nil && ctx.Err() == nil {
			j.failed(err)
		}
		if errors.Is(err, api.ErrMembers) {
			pause = min(max(pause, pauseMax), pauseRefusedMax)
		} else {
			pause = min(pause, pauseMax)
		}
		if await.Sleep(ctx, pause) != nil {
			return
		}
	}
}

// announce keeps telling the cluster why this node has not joined, so that an operator can see it and cancel it. It has its
// own connections, because an attempt may take an hour.
func (j *Joiner) announce(ctx context.Context) {
	f := newFinder(j.Config)
	defer f.disconnect()
	for await.Sleep(ctx, announceEvery) == nil {
		self := adminapi.Joiner{Node: j.Self.Node, Addr: j.Self.Addr, Reason: j.obstacle.Load().Error()}
		if f.chooseCluster(ctx, true) == nil {
			f.tell(ctx, self.Op(adminapi.JoiningOp))
		}
	}
}

// checkLinks makes the leader's check in advance. That spares the cluster a change that is bound to fail.
func (j *Joiner) checkLinks(ctx context.Context, leader *adminapi.MemberList) error {
	links := reportedLinks(ctx, leader.Ask)
	checker := Checker{
		Cluster: j.Cluster, TLS: j.TLS,
		Running: func(id wire.NodeID) bool { return links[id].Error == "" },
		Addr: func(m wire.Member) string {
			if m == j.Self {
				return j.Listen
			}
			return cmp.Or(j.PeerAddrs[m.Node], m.Addr)
		},
	}
	others := slices.DeleteFunc(votersOf(leader.Newest()), func(m wire.Member) bool { return m.Node == leader.Node })
	return checker.Check(ctx, j.Self, others)
}

func (j *Joiner) pending() (groups []wire.GroupID) {
	for _, g := range j.n.Groups {
		if j.isPending(g) {
			groups = append(groups, g.ID)
		}
	}
	return groups
}

// attempt joins group 1 first, because the other groups refuse a node until then. It asks group 1
// even if that is not pending, so that a node that was removed halfway does not go on to join the other groups.
func (j *Joiner) attempt(ctx context.Context) error {
	defer j.finder.disconnect()
	if err := j.finder.chooseCluster(ctx, false); err != nil {
		return err
	}
	if err := j.joinGroup(ctx, 1); err != nil {
		return err
	}
	for groups := range slices.Chunk(j.pending(), groupsAtOnce) {
		errs := await.Each(groups, func(_ int, g wire.GroupID) error { return j.joinGroup(ctx, g) })
		if err := cmp.Or(errs...); err != nil {
			return err
		}
	}
	return nil
}

func (j *Joiner) joinGroup(ctx context.Context, g wire.GroupID) error {
	l, err := j.finder.find(ctx, g)
	if err != nil {
		return err
	}
	now := l.Newest()
	switch addr := cmp.Or(now.Members[j.Self.Node], now.ReadReplicas[j.Self.Node]); {
	case addr == j.Self.Addr && now.Slot == 0: // no log entry could tell a joining node the members
		return fmt.Errorf("node %d is an initial member, but no member answered when it started: start it again, on an "+
			"empty directory", j.Self.Node)
	case addr == j.Self.Addr: // the node is still catching up, or has lost its data
		j.introduce(g, votersOf(now))
		return nil
	case addr != "": // it must not contact the voters, which would take it for that member without its data
		return fmt.Errorf("node %d is a member already, at %s: give this node an unused ID and an empty directory, or "+
			"run 'paxbench members move' if it is that member", j.Self.Node, addr)
	case l.Leader != l.Node:
		return errors.New("the cluster has no leader that this node can reach")
	}
	j.introduce(g, votersOf(now))
	if used := (wire.Membership{Last: l.Highest, Unused: l.Unused}); l.Unused != nil && used.Used(j.Self.Node) {
		return &api.MembersError{Reason: fmt.Sprintf("node %d was removed, or its id may have been used before, and ids are "+
			"never used again; the next free id is %d", j.Self.Node, l.Highest+1)}
	}
	if g == 1 && !j.ReadReplica {
		if err := j.checkLinks(ctx, l); err != nil {
			return err
		}
	}
	_, err = adminapi.EnsureMembers(ctx, adminapi.ChangeMembers{Add: j.Self, ReadReplica: j.ReadReplica},
		func(ctx context.Context) (*adminapi.MemberList, error) { return j.finder.find(ctx, g) })
	return err
}
