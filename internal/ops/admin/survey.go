package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/netutil"
	"github.com/paxbench/paxbench/wire"
)

// Surveyor looks at a running cluster, starting from the addresses in Nodes. Those are called its targets.
type Surveyor struct {
	Nodes
	bound bool // set by Bind
	uuid  string
}

// Bind chooses a cluster by the rule of adminapi.Census, or returns an ErrSeveralClusters. From then on the surveyor stays
// with that cluster, however many of its nodes fail.
func (v *Surveyor) Bind(conns Conns) error {
	if all := conns.Census(); !v.bound && !all.Certain(all.Largest()) {
		return conns.SeveralClusters()
	}
	v.bound, v.uuid = true, v.clusterOf(conns)
	return nil
}

// expandTargets makes every node behind a name a target. A bound surveyor keeps its targets, because it may be in
// concurrent use.
func (v *Surveyor) expandTargets(ctx context.Context) {
	if !v.bound {
		v.Addrs = netutil.Expand(ctx, v.Addrs)
	}
}

// clusterOf returns the UUID of the cluster that v is bound to, or else the largest cluster's.
func (v *Surveyor) clusterOf(conns Conns) string { return cmp.Or(v.uuid, conns.Census().Largest()) }

// Survey is a picture of a running cluster.
type Survey struct {
	Found
	UUID  string // "" if no node has a cluster UUID
	Conns Conns  // every address that was asked, starting with the targets; the caller closes them
}

// ErrForeign is the Replica.Err of a member at whose address a node with its ID but another cluster UUID answers.
var ErrForeign = errors.New("it belongs to another cluster with the same ID")

// Survey asks the targets for their status and their members, and then the members that have not answered, at every
// address reported for them.
func (v *Surveyor) Survey(ctx context.Context) (*Survey, error) {
	v.expandTargets(ctx)
	var conns Conns
	for next := v.Addrs; len(next) > 0; next = conns.pendingAddrs(v.clusterOf(conns)) {
		conns = append(conns, v.connectAll(ctx, distinct(next), (*Conn).describe)...)
	}
	s := newSurvey(conns, v.clusterOf(conns))
	err := cmp.Or(conns.refuseOldCluster(), conns.checkDuplicateIDs(v.Cluster), context.Cause(ctx))
	if err == nil && len(s.Members) == 0 {
		err = v.unreachable(conns)
	}
	if err != nil {
		conns.Close()
		return nil, err
	}
	return s, nil
}

// distinct returns addrs in the same order, without repetitions and empty addresses.
func distinct(addrs []string) (all []string) {
	for _, addr := range addrs {
		if addr != "" && !slices.Contains(all, addr) {
			all = append(all, addr)
		}
	}
	return all
}

func (v *Surveyor) unreachable(conns Conns) error {
	e := &UnreachableError{Cluster: v.Cluster}
	for _, c := range conns.Where(func(c *Conn) bool { return c.Target }) {
		e.Addrs, e.Errs = append(e.Addrs, c.Addr), append(e.Errs, cmp.Or(c.Err, ErrForeign))
	}
	return e
}

// describe asks the node for its membership and its status.
func (c *Conn) describe(ctx context.Context) error {
	var members struct{ Configurations []engine.Membership }
	if err := c.Ask(ctx, 1, "members", &members); err != nil {
		return fmt.Errorf("cluster: members: %w", err)
	}
	c.configs = members.Configurations
	if err := c.Ask(ctx, 1, "status", &c.Status); err != nil {
		return fmt.Errorf("cluster: status: %w", err)
	}
	if err := checkRelease(&c.Status); err != nil {
		return err
	}
	if c.Groups > 1 {
		if err := c.Ask(ctx, 1, "groups", &c.Each); err != nil {
			return fmt.Errorf("cluster: groups: %w", err)
		}
	}
	return nil
}

// ids returns the IDs of the members and read replicas, according to the node with the most recent membership.
func (all Conns) ids() (members, replicas []wire.NodeID) {
	var best []engine.Membership
	for _, a := range all {
		if newer(a.configs, best) {
			best = a.configs
		}
	}
	ids, others := map[wire.NodeID]string{}, map[wire.NodeID]string{}
	for _, c := range best {
		maps.Copy(ids, c.Members) // while a change is pending, include both the old and the new members
		maps.Copy(others, c.ReadReplicas)
	}
	for id := range ids {
		delete(others, id) // this read replica is being promoted to a member
	}
	if len(ids) == 0 { // only newly joined nodes responded, and they don't know the membership yet
		for _, a := range all {
			maps.Copy(ids, a.Members)
		}
	}
	return slices.Sorted(maps.Keys(ids)), slices.Sorted(maps.Keys(others))
}

// newer reports whether membership a is more recent than b: either a contains a later change, or both end with the same
// change and only a knows that it has taken effect.
func newer(a, b []engine.Membership) bool {
	switch {
	case len(a) == 0 || len(a[len(a)-1].Members) == 0:
		return false
	case len(b) == 0:
		return true
	}
	last, other := a[len(a)-1].Slot, b[len(b)-1].Slot
	return last > other || last == other && len(a) < len(b)
}

// addrsOf returns every address that the nodes report for node id.
func (all Conns) addrsOf(id wire.NodeID) (addrs []string) {
	for _, a := range all {
		addrs = append(addrs, a.Members[id])
		for _, c := range a.configs {
			addrs = append(addrs, c.Members[id], c.ReadReplicas[id])
		}
	}
	slices.Sort(addrs)
	return distinct(addrs)
}

// answered returns the answer of node id, or nil if there is none. It prefers a complete answer, and then a target's.
func (all Conns) answered(id wire.NodeID) *Conn {
	return cmp.Or(all.First(func(c *Conn) bool { return c.Node == id && c.Err == nil }),
		all.First(func(c *Conn) bool { return c.Node == id }))
}

// pendingAddrs returns the addresses still to be tried for the nodes that have not answered, in the cluster with the
// given UUID and in the targets' clusters.
func (all Conns) pendingAddrs(uuid string) (next []string) {
	uuids := map[string]bool{uuid: true}
	for _, c := range all {
		if c.Founding != "" && all.targeted(c) {
			uuids[c.Founding] = true
		}
	}
	for uuid := range uuids {
		own := all.of(uuid)
		for _, id := range slices.Concat(own.ids()) {
			if own.answered(id) == nil {
				next = append(next, own.addrsOf(id)...)
			}
		}
	}
	slices.Sort(next)
	return slices.DeleteFunc(next, func(addr string) bool { return all.At(addr) != nil })
}

// newSurvey describes the cluster with the given UUID. conns must include every address that it reports for a node that
// has not answered.
func newSurvey(conns Conns, uuid string) *Survey {
	s, own := &Survey{Found: Found{Groups: 1}, UUID: uuid, Conns: conns}, conns.of(uuid)
	var auxiliary []wire.NodeID
	for _, c := range own {
		s.Groups = max(s.Groups, c.Groups)
		if listed, err := paxos.ParseAuxiliary(c.Status.AuxiliaryNodes); err == nil && len(listed) > 0 {
			auxiliary = listed
		}
	}
	explained := map[string]bool{}
	members, replicas := own.ids()
	for i, id := range slices.Concat(members, replicas) {
		m := Replica{Node: id, Err: errors.New("no responding node knows its address")}
		if c := own.answered(id); c != nil {
			m.Addr, m.Status, m.Groups, m.Err = c.Addr, c.Status, c.Each, c.Err
		} else if addrs := own.addrsOf(id); len(addrs) > 0 {
			there := conns.Where(func(c *Conn) bool { return slices.Contains(addrs, c.Addr) })
			c := cmp.Or(there.answered(id), conns.At(addrs[0]))
			if m.Addr, m.Err = c.Addr, cmp.Or(c.Err, ErrForeign); c.Err == nil && c.Node != id {
				m.Err = fmt.Errorf("node %d answers at its address", c.Node)
			}
			for _, addr := range addrs {
				explained[addr] = true
			}
		}
		explained[m.Addr] = true
		m.Auxiliary = m.Status.Auxiliary || slices.Contains(auxiliary, id)
		if i < len(members) {
			s.Members = append(s.Members, m)
		} else {
			s.ReadReplicas = append(s.ReadReplicas, m)
		}
	}
	for _, c := range conns {
		if c.Target && !explained[c.Addr] {
			s.Notes = append(s.Notes, s.note(c))
		}
	}
	return s
}

// note explains a target that is not the address of a member or a read replica.
func (s *Survey) note(c *Conn) string {
	all := s.All()
	i := slices.IndexFunc(all, func(m Replica) bool { return m.Node == c.Node })
	switch {
	case c.Node == 0:
		return fmt.Sprintf("%s does not answer: %s", c.Addr, Why(c.Err))
	case i < 0 && !c.Foreign(s.UUID) && VotesOutsideGroup1(s.Members, c.Node):
		return fmt.Sprintf("%s is node %d, which votes in some groups but not in group 1; keep it running", c.Addr, c.Node)
	case i < 0 || c.Foreign(s.UUID):
		return fmt.Sprintf("%s is node %d, which is not a member of the cluster", c.Addr, c.Node)
	}
	return fmt.Sprintf("%s is node %d, the same node as %s; it is counted once", c.Addr, c.Node, all[i].Addr)
}

// KnowsMembers reports whether the node has listed its members in a survey. A node that has yet to join cannot.
func (c *Conn) KnowsMembers() bool { return newer(c.configs, nil) }

// VotesOutsideGroup1 reports whether node id votes in some group but not in group 1, which only a change of a single
// group can cause. A survey asks group 1's members, so it misses such a node. All members that answer must list the
// node, because one may lag behind a removal.
func VotesOutsideGroup1(members []Replica, id wire.NodeID) bool {
	hasVoter := func(c engine.GroupsMembers) bool {
		_, ok := c.Members[id]
		return ok
	}
	listed := false
	for _, m := range members {
		if m.Node == id {
			return false
		}
		if m.Err != nil || m.Groups == nil {
			continue
		}
		if !slices.ContainsFunc(m.Groups.Members, hasVoter) {
			return false
		}
		listed = true
	}
	return listed
}
