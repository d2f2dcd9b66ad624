package own

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/admin"
	"github.com/paxbench/paxbench/wire"
)

// A remote cluster may be degraded: nodes may be down, hang, or restart during the measurement. The benchmark measures
// and audits the nodes that are available (see readback.go), and the result lists the others.

// Timeouts for a remote cluster.
const (
	quorumLimit = 5 * time.Second  // for a leader, if too few nodes can vote to elect one
	electLimit  = 15 * time.Second // for a leader, if a majority can vote
	leaseLimit  = 2 * time.Second  // for the leader's lease
	askLimit    = 2 * time.Second  // for one node's answer
	remotePause = 20 * time.Millisecond
)

// reach finds the cluster's members and waits until a quorum follows a leader.
func (r *Subject) reach(ctx context.Context) error {
	begun, said := time.Now(), map[string]bool{}
	say := func(text string) {
		if !said[text] {
			said[text] = true
			r.config.Log("%s", text)
		}
	}
	for {
		found, err := r.find(ctx, r.config.Targets)
		if err != nil {
			return err
		}
		r.setMembers(found.Members)
		if err := r.useGroups(found.Groups); err != nil {
			return err
		}
		for _, note := range found.Notes {
			say(note)
		}
		for _, m := range r.members {
			if m.Err != nil {
				say(fmt.Sprintf("%s does not answer: %s", m.Name(), m.Why()))
			}
		}
		if front, err := r.front(ctx); err == nil {
			leaders := make([]wire.NodeID, len(front))
			for g, f := range front {
				leaders[g] = r.leads(f.at)
			}
			r.config.Log("nodes up: %s; %s", r.upWords(), leadWords(leaders))
			return r.checkCompatible(ctx, r.members[front[0].at].Addr)
		}
		if time.Since(begun) > r.leaderTimeout() {
			return fmt.Errorf("bench: %s", r.leaderless())
		}
		say(fmt.Sprintf("no leader answers yet: waiting up to %s for one", r.leaderTimeout()))
		if err := runner.Pause(ctx, remotePause); err != nil {
			return err
		}
	}
}

// setMembers records the cluster's members and their addresses.
func (r *Subject) setMembers(members []admin.Replica) {
	r.members, r.nodes.Addrs = members, nil
	for _, m := range members {
		r.nodes.Addrs = append(r.nodes.Addrs, m.Addr)
	}
	r.config.Nodes = len(members)
}

// useGroups spreads the load over all of the cluster's groups. It fails if the user asked for a different number.
func (r *Subject) useGroups(groups int) error {
	l := &r.config.Load
	if l.Groups != 0 && l.Groups != groups {
		return fmt.Errorf("bench: --groups %d: the cluster has %d; omit the flag to load all groups", l.Groups, groups)
	}
	l.Groups, r.nodes.Groups = groups, groups
	return l.Validate()
}

// leaderTimeout returns how long to wait for a leader.
func (r *Subject) leaderTimeout() time.Duration {
	voters := 0
	for _, m := range r.members {
		if m.Err == nil && m.Status.Waiting == "" && m.Status.Suspect == "" {
			voters++
		}
	}
	if 2*voters <= len(r.members) {
		return quorumLimit
	}
	return electLimit
}

// up counts the members that answer.
func (r *Subject) up() (n int) {
	for _, m := range r.members {
		if m.Err == nil {
			n++
		}
	}
	return n
}

// upWords formats the number of members that answer, such as "2 of 3".
func (r *Subject) upWords() string {
	if up := r.up(); up < len(r.members) {
		return fmt.Sprintf("%d of %d", up, len(r.members))
	}
	return fmt.Sprint(len(r.members))
}

// leads returns the leader's ID, given the index of the member that answered a linearizable read. In mode multi only
// the leader answers such reads; in other modes any node may.
func (r *Subject) leads(at int) wire.NodeID {
	m := &r.members[at]
	if m.Status.Leader == 0 || m.Status.Mode == paxos.ModeMulti.String() || r.nodes.Groups > 1 {
		return m.Node
	}
	return m.Status.Leader
}

// front identifies a member that answered a linearizable read for a group, and the slot that it had applied. A quorum
// confirmed the read, so every earlier acknowledged write is at or below that slot.
type front struct {
	at   int
	slot wire.Slot
}

// front sends a linearizable read for each group to all reachable members, and returns the first successful answer per
// group.
func (r *Subject) front(ctx context.Context) ([]front, error) {
	dialing, cancel := context.WithTimeout(ctx, askLimit)
	nodes := make([]dialed, len(r.members)) // nil for members that are unreachable
	for i, m := range r.members {
		if m.Err == nil {
			nodes[i] = sync.OnceValues(func() (*client.Node, error) { return r.nodes.Dial(dialing, m.Addr, 0) })
		}
	}
	defer func() {
		cancel()
		go func() { // close in the background, because a dial may hang
			for _, dial := range nodes {
				if dial != nil {
					if n, err := dial(); err == nil {
						n.Close()
					}
				}
			}
		}()
	}()
	all := make([]front, max(r.nodes.Groups, 1))
	return all, admin.EachOf(ctx, len(all), frontsAtOnce, func(ctx context.Context, g int) (err error) {
		all[g], err = frontOf(ctx, nodes, wire.GroupID(g+1))
		return err
	})
}

// frontsAtOnce is the maximum number of groups that front queries concurrently.
const frontsAtOnce = 32

// dialed returns the connection to a node, dialing it on the first call.
type dialed func() (*client.Node, error)

func frontOf(ctx context.Context, nodes []dialed, group wire.GroupID) (front, error) {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	type answer struct {
		front
		err error
	}
	answers := make(chan answer, len(nodes))
	asked := 0
	for i, dial := range nodes {
		if dial == nil {
			continue
		}
		asked++
		go func() {
			a := answer{front: front{at: i}}
			n, err := dial()
			if a.err = err; err == nil {
				_, a.slot, a.err = n.QueryOf(ctx, group, kv.AppendQueryDigest(nil), wire.QueryLinearizable)
			}
			answers <- a
		}()
	}
	err := errors.New("no node answers")
	for range asked {
		a := <-answers
		if a.err == nil || errors.Is(a.err, client.ErrInvalid) && a.slot > 0 {
			// a custom state machine rejects the query but still reports its slot
			return a.front, nil
		}
		err = a.err
	}
	return front{}, err
}

// find discovers the cluster's members by asking the nodes at addrs.
func (r *Subject) find(ctx context.Context, addrs []string) (*admin.Found, error) {
	nodes := r.nodes
	nodes.Addrs = addrs
	return nodes.Find(ctx)
}

// leaderless explains why the cluster has no reachable leader, based on the nodes' statuses.
func (r *Subject) leaderless() string {
	up := r.up()
	var b strings.Builder
	if l := r.unreachableLeader(); l != nil {
		fmt.Fprintf(&b, "the leader is %s, which cannot be reached from here; add a reachable address of that node to --targets", l.Name())
	} else if 2*up <= len(r.members) {
		fmt.Fprintf(&b, "the cluster has no leader: a majority of its %d nodes must answer, and only %d can be reached; start the others", len(r.members), up)
	} else {
		fmt.Fprintf(&b, "the cluster has no leader, although %d of its %d nodes can be reached; see their logs", up, len(r.members))
	}
	return b.String() + r.states()
}

// states describes the state of each member, one per line.
func (r *Subject) states() string {
	var b strings.Builder
	for _, m := range r.members {
		why := "it answers"
		switch s := &m.Status; {
		case m.Err != nil:
			why = m.Why()
		case s.Waiting != "":
			why = "it does not vote now: " + s.Waiting
		case s.Suspect != "":
			why = "it does not vote: " + s.Suspect
		}
		fmt.Fprintf(&b, "\n  %s: %s", m.Name(), why)
	}
	return b.String()
}

// refused adds the members' states to err, an error from opening the load's sessions.
func (r *Subject) refused(ctx context.Context, err error) error {
	if r.members == nil || ctx.Err() != nil {
		return err
	}
	if found, err := r.find(ctx, r.nodes.Addrs); err == nil {
		r.setMembers(found.Members)
	}
	return fmt.Errorf("%w%s", err, r.states())
}

// unreachableLeader returns a member that another member reports as leader but that this process cannot reach. It
// returns nil if there is none.
func (r *Subject) unreachableLeader() *admin.Replica {
	for _, m := range r.members {
		if m.Err != nil || m.Status.Leader == 0 {
			continue
		}
		if i := slices.IndexFunc(r.members, func(l admin.Replica) bool { return l.Node == m.Status.Leader }); i >= 0 && r.members[i].Err != nil {
			return &r.members[i]
		}
	}
	return nil
}

// checkCompatible returns an error if the cluster's state machine or lease settings do not match the load.
func (r *Subject) checkCompatible(ctx context.Context, leader string) error {
	l := &r.config.Load
	i := slices.Index(r.nodes.Addrs, leader)
	r.config.Engine.Mode = r.members[i].Status.Mode
	n, err := r.nodes.Dial(ctx, leader, 0)
	if err != nil {
		return err
	}
	defer n.Close()
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	_, _, err = n.Query(ctx, kv.AppendQueryGet(nil, nil), wire.QueryStale)
	switch machine := map[bool]load.SM{true: load.KV, false: load.Null}[err == nil]; {
	case err != nil && !errors.Is(err, client.ErrInvalid):
		return fmt.Errorf("bench: %w", err)
	case machine != l.SM:
		return fmt.Errorf("bench: --sm %s: the nodes of this cluster run the %s state machine; use --sm %s", l.SM, machine, machine)
	case ByLease(&r.config.Load):
		return r.checkLease(ctx, n)
	}
	return nil
}

// checkLease returns an error unless the leader holds a lease. Without one, every lease read would fall back to a
// quorum, and the run would report quorum reads as lease reads.
func (r *Subject) checkLease(ctx context.Context, n *client.Node) error {
	if mode := r.config.Engine.Mode; mode != paxos.ModeMulti.String() {
		return fmt.Errorf("bench: --read-mode lease: this cluster runs in mode %s, which has no leader lease; use quorum, log or stale", mode)
	}
	ctx, cancel := context.WithTimeout(ctx, leaseLimit)
	defer cancel()
	count := func() (uint64, error) {
		var m engine.Metrics
		text, err := n.Admin(ctx, "metrics")
		if err == nil {
			err = json.Unmarshal(text, &m)
		}
		return m.LeaseReads + m.LeaseLapses, err
	}
	for before, err := count(); err == nil; err = runner.Pause(ctx, remotePause) {
		if _, _, err := n.Query(ctx, kv.AppendQueryDigest(nil), wire.QueryLease); err != nil {
			break
		}
		if now, err := count(); err == nil && now > before {
			return nil
		}
	}
	return errors.New("bench: --read-mode lease: the leader holds no lease; start the nodes with --lease, or use quorum, log or stale")
}

// baseline returns the versions that the load's keys have before the load starts. It reads them from a node that has
// every acknowledged write.
func (r *Subject) baseline(ctx context.Context) (base map[uint32]uint64, err error) {
	if r.cluster != nil || r.config.Load.SM != load.KV {
		return nil, nil
	}
	over := r.config.Waiting(func() string { return "the current versions of the load's keys" })
	defer over()
	for begun := time.Now(); ; {
		front, err := r.front(ctx)
		if err == nil {
			if base, err = r.versions(ctx, front); err == nil {
				return base, nil
			}
		}
		if time.Since(begun) > electLimit {
			return nil, fmt.Errorf("bench: before the load: %w", err)
		}
		if err := runner.Pause(ctx, remotePause); err != nil {
			return nil, err
		}
	}
}

// versions reads the versions of the load's keys. It reads group g from the member in from[g].
func (r *Subject) versions(ctx context.Context, from []front) (map[uint32]uint64, error) {
	base := map[uint32]uint64{}
	for i := range r.members {
		if !slices.ContainsFunc(from, func(f front) bool { return f.at == i }) {
			continue
		}
		err := r.scan(ctx, r.members[i].Addr, func(query func(wire.GroupID, []byte) ([]byte, error)) error {
			for g, f := range from {
				if f.at != i {
					continue
				}
				if err := addVersions(base, func(req []byte) ([]byte, error) { return query(wire.GroupID(g+1), req) }); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return base, nil
}

// addVersions adds the key versions of one group to base.
func addVersions(base map[uint32]uint64, query func([]byte) ([]byte, error)) error {
	for from := uint64(0); ; {
		answer, err := query(kv.AppendQueryScan(nil, from, kv.ScanRowsMax, false))
		if err != nil {
			return err
		}
		page, err := kv.DecodeScanPage(answer)
		if err != nil {
			return err
		}
		for row, ok := page.Next(); ok; row, ok = page.Next() {
			if key, ours := load.ParseKey(row.Key); ours {
				base[key] = row.Version
			}
		}
		if page.Err() != nil || page.NextRow == 0 {
			return page.Err()
		}
		from = page.NextRow
	}
}
