package own

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/ops/admin"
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
		if points, err := r.readPoints(ctx); err == nil {
			leaders := make([]wire.NodeID, len(points))
			for g, p := range points {
				leaders[g] = r.leads(p.By.Addr)
			}
			r.config.Log("nodes up: %s; %s", r.upWords(), leadWords(leaders))
			r.locate(ctx)
			return r.checkCompatible(ctx, points[0].By.Addr)
		}
		if time.Since(begun) > r.leaderTimeout() {
			return fmt.Errorf("bench: %s", r.leaderless())
		}
		say(fmt.Sprintf("no leader answers yet: waiting up to %s for one", r.leaderTimeout()))
		if err := await.Sleep(ctx, remotePause); err != nil {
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

// member returns the member that answers at addr. A dead member may have the same address.
func (r *Subject) member(addr string) *admin.Replica {
	return &r.members[slices.IndexFunc(r.members, func(m admin.Replica) bool { return m.Addr == addr && m.Err == nil })]
}

// upWords formats the number of members that answer, such as "2 of 3".
func (r *Subject) upWords() string {
	if up := len(r.answering()); up < len(r.members) {
		return fmt.Sprintf("%d of %d", up, len(r.members))
	}
	return fmt.Sprint(len(r.members))
}

// leads returns the leader's ID, given the address of the member that answered a linearizable read. In mode multi only
// the leader answers such reads; in other modes any node may.
func (r *Subject) leads(addr string) wire.NodeID {
	m := r.member(addr)
	if m.Status.Leader == 0 || m.Status.Mode == paxos.ModeMulti.String() || r.nodes.Groups > 1 {
		return m.Node
	}
	return m.Status.Leader
}

// readPoints asks the members that answer for a slot of each group that covers every acknowledged write.
func (r *Subject) readPoints(ctx context.Context) ([]admin.ReadPoint, error) {
	r.surveyor.Nodes = r.nodes
	return r.surveyor.ReadPoints(ctx, r.answering(), kv.AppendQueryDigest(nil))
}

// find discovers the cluster's members by asking the nodes at addrs. It stays with the cluster that it found first.
func (r *Subject) find(ctx context.Context, addrs []string) (*admin.Found, error) {
	r.surveyor.Nodes = r.nodes
	r.surveyor.Addrs = addrs
	s, err := r.surveyor.Survey(ctx)
	if err != nil {
		return nil, err
	}
	s.Conns.Close()
	return &s.Found, r.surveyor.Bind(s.Conns)
}

// leaderless explains why the cluster has no reachable leader, based on the nodes' statuses.
func (r *Subject) leaderless() string {
	up := len(r.answering())
	var b strings.Builder
	leader, answers := (&admin.Found{Members: r.members}).Leader()
	if i := slices.IndexFunc(r.members, func(m admin.Replica) bool { return m.Node == leader }); i >= 0 && !answers {
		fmt.Fprintf(&b, "the leader is %s, which cannot be reached from here; add a reachable address of that node to --targets",
			r.members[i].Name())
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

// checkCompatible returns an error if the cluster's state machine or lease settings do not match the load.
func (r *Subject) checkCompatible(ctx context.Context, leader string) error {
	l := &r.config.Load
	r.config.Engine.Mode = r.member(leader).Status.Mode
	n, err := r.nodes.Dial(ctx, leader, 0)
	if err != nil {
		return err
	}
	defer n.Close()
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	if r.machine, err = identify(ctx, n); err != nil {
		return fmt.Errorf("bench: %w", err)
	}
	switch {
	case r.program != nil && l.ReadMode == load.ReadLease:
		return r.checkLease(ctx, n)
	case r.program != nil:
	case r.machine == usersMachine:
		return errors.New("bench: the nodes of this cluster run a state machine of your own, and no command was sent to " +
			"it; give --workload with a program that makes its commands (see docs/benchmark/workloads.md)")
	case string(r.machine) != l.SM.String():
		return fmt.Errorf("bench: --sm %s: the nodes of this cluster run the %s state machine; use --sm %[2]s", l.SM, r.machine)
	case ByLease(l):
		return r.checkLease(ctx, n)
	}
	return nil
}

// machineKind is a kind of state machine. The built-in ones have the names of --sm.
type machineKind string

const (
	kvMachine    machineKind = "kv"
	nullMachine  machineKind = "null"
	usersMachine machineKind = "other"
)

// identify finds out by queries which state machine a node runs. A user's may answer or reject any query, so only
// well-formed answers, together with the rejection of a malformed query, show a built-in one.
func identify(ctx context.Context, n *client.Node) (_ machineKind, failed error) {
	ask := func(req []byte) (answer []byte, rejected bool) {
		answer, _, err := n.Query(ctx, req, wire.QueryStale)
		if err == nil {
			return answer, false
		}
		if !errors.Is(err, client.ErrInvalid) {
			failed = err
		}
		return nil, true
	}
	answer, _ := ask(kv.AppendQueryDigest(nil))
	if _, err := kv.DecodeDigest(answer); err != nil {
		return usersMachine, failed
	}
	if _, rejected := ask(append(kv.AppendQueryDigest(nil), 0)); !rejected {
		return usersMachine, failed
	}
	answer, _ = ask(kv.AppendQueryScan(nil, 0, 1, false))
	if _, err := kv.DecodeScanPage(answer); err != nil {
		return usersMachine, failed
	}
	if _, rejected := ask(kv.AppendQueryGet(nil, nil)); rejected {
		return nullMachine, failed
	}
	return kvMachine, failed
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
		err := (&admin.Conn{Session: n}).Ask(ctx, 1, "metrics", &m)
		return m.LeaseReads + m.LeaseLapses, err
	}
	for before, err := count(); err == nil; err = await.Sleep(ctx, remotePause) {
		if _, _, err := n.Query(ctx, kv.AppendQueryDigest(nil), wire.QueryLease); err != nil &&
			!errors.Is(err, client.ErrInvalid) { // a user's state machine does not know the query
			break
		}
		if now, err := count(); err == nil && now > before {
			return nil
		}
	}
	return errors.New("bench: --read-mode lease: the leader holds no lease; start the nodes with --lease, or use quorum, log or stale")
}

// answering returns the addresses of the members that answered.
func (r *Subject) answering() (addrs []string) {
	for _, m := range r.members {
		if m.Err == nil {
			addrs = append(addrs, m.Addr)
		}
	}
	return addrs
}
