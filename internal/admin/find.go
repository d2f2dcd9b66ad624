package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// Replica is a node of a running cluster, as discovered by Find.
type Replica struct {
	Node   wire.NodeID
	Addr   string        // the address that responded or, failing that, the one that was tried
	Status engine.Status // zero if the node did not respond
	Err    error         // why the node did not respond, or nil if it did

	Auxiliary bool // set for an auxiliary node, which has no state to read back

	// Groups is the status of the node's groups. It is nil if the node has only one group or is too old to report them.
	Groups *engine.GroupsStatus
}

// Name returns the node's ID and address for use in messages.
func (m *Replica) Name() string { return fmt.Sprintf("node %d (%s)", m.Node, m.Addr) }

// Why returns a short explanation of why the node did not respond.
func (m *Replica) Why() string { return Why(m.Err) }

// Why returns a short description of an error from contacting a node.
func Why(err error) string {
	var denied *transport.DeniedError
	var timeout net.Error
	var dial *net.OpError
	var lookup *net.DNSError
	var errno syscall.Errno
	switch {
	case errors.As(err, &denied) && denied.Reason == transport.RejectCluster:
		return "it belongs to another cluster"
	case errors.As(err, &denied) && denied.Reason == transport.RejectVersion:
		return "it uses a different protocol version"
	case errors.As(err, &denied):
		return strings.TrimPrefix(denied.Error(), "transport: ")
	case errors.Is(err, transport.ErrNoTLS):
		return transport.ErrNoTLS.Error()
	case errors.As(err, &dial) && dial.Op == "dial" && dial.Timeout():
		return "no connection in time"
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded), errors.As(err, &timeout) &&
		timeout.Timeout():
		return "connected, but no answer in time"
	case errors.As(err, &lookup):
		return lookup.Err
	case errors.As(err, &errno): // for example, connection refused
		return errno.Error()
	}
	return err.Error()
}

// Found is the result of Find: the membership of a running cluster.
type Found struct {
	Members []Replica // sorted by node ID
	// ReadReplicas are the non-voting nodes.
	ReadReplicas []Replica
	// Notes describes anything odd about the addresses given to Find: two addresses for the same node, a node that is
	// not a member, or an address that does not respond.
	Notes []string
	// Groups is the number of groups in the cluster.
	Groups int
}

// All returns the members followed by the read replicas.
func (f *Found) All() []Replica { return slices.Concat(f.Members, f.ReadReplicas) }

// UnreachableError reports that no address responded as a node of the cluster. Its message is written for commands that
// take --targets and --cluster-id.
type UnreachableError struct {
	Cluster wire.ClusterID
	Addrs   []string
	Errs    []error // one error for each address
}

func (e *UnreachableError) Error() string {
	if e.foreign() {
		return fmt.Sprintf("--cluster-id %d: the nodes at --targets belong to another cluster; give the id that they were started with", e.Cluster)
	}
	text := fmt.Sprintf("no node of cluster %d answers", e.Cluster)
	for i, addr := range e.Addrs {
		text += fmt.Sprintf("\n  %s: %s", addr, Why(e.Errs[i]))
	}
	return text + "\n  start the nodes, or check --targets and --cluster-id"
}

// foreign reports whether every address belongs to a node of a different cluster.
func (e *UnreachableError) foreign() bool {
	for _, err := range e.Errs {
		var denied *transport.DeniedError
		if !errors.As(err, &denied) || denied.Reason != transport.RejectCluster {
			return false
		}
	}
	return true
}

// Find calls Nodes.Find without TLS.
func Find(ctx context.Context, id wire.ClusterID, addrs []string) (*Found, error) {
	return Nodes{Cluster: id, Addrs: addrs}.Find(ctx)
}

// Find discovers the cluster's membership. It queries n.Addrs for the member list, then queries the remaining members
// at every address reported for them. One responding node is enough. Unresponsive nodes add at most 3 seconds, however
// many there are, unless DNS is slow.
func (n Nodes) Find(ctx context.Context) (*Found, error) {
	id, addrs := n.Cluster, n.Addrs
	s := search{nodes: n, addrs: addrs, answers: map[string]*answer{}}
	for next := slices.Clone(addrs); len(next) > 0; next = s.pendingAddrs() {
		s.ask(ctx, next)
		if err := s.checkDuplicateIDs(); err != nil {
			return nil, err
		}
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if members, _ := s.ids(); len(members) == 0 {
		e := &UnreachableError{Cluster: id, Addrs: addrs}
		for _, a := range addrs {
			e.Errs = append(e.Errs, s.answers[a].err)
		}
		return nil, e
	}
	return s.found(), nil
}

// answer is a node's response to the queries about itself and its cluster.
type answer struct {
	addr   string
	node   wire.NodeID // 0 if the node did not respond
	groups int
	named  map[wire.NodeID]string // the members' addresses, according to this node
	// configs is the membership according to this node. It lists no members if the node has just joined and has not
	// learned them yet.
	configs []engine.Membership
	status  engine.Status
	each    *engine.GroupsStatus
	err     error
}

// search holds the state of one call to Find.
type search struct {
	nodes   Nodes
	addrs   []string
	answers map[string]*answer // keyed by the address that was queried
}

// ask concurrently queries those addresses that have not been queried yet.
func (s *search) ask(ctx context.Context, addrs []string) {
	var wait sync.WaitGroup
	for _, addr := range addrs {
		if s.answers[addr] != nil {
			continue
		}
		a := &answer{addr: addr}
		s.answers[addr] = a
		wait.Go(func() { a.err = a.ask(ctx, s.nodes) })
	}
	wait.Wait()
}

func (a *answer) ask(ctx context.Context, nodes Nodes) error {
	n, err := nodes.Dial(ctx, a.addr, 0) // Dial has its own DNS and connect timeouts
	if err != nil {
		return err
	}
	defer n.Close()
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	w, err := n.Welcome(ctx)
	if err != nil {
		return err
	}
	a.node, a.groups, a.named = w.Node, w.Groups, w.Members
	var members struct{ Configurations []engine.Membership }
	if err := adminJSON(ctx, n, "members", &members); err != nil {
		return err
	}
	a.configs = members.Configurations
	if err := adminJSON(ctx, n, "status", &a.status); err != nil {
		return err
	}
	if w.Groups > 1 {
		var g engine.GroupsStatus
		if err := adminJSON(ctx, n, "groups", &g); err == nil {
			a.each = &g
		} else if !errors.Is(err, client.ErrInvalid) { // older builds reject this operation as invalid
			return err
		}
	}
	return nil
}

// adminJSON runs an admin operation on a node and decodes the JSON response.
func adminJSON(ctx context.Context, n *client.Node, op string, into any) error {
	text, err := n.Admin(ctx, op)
	if err == nil {
		err = json.Unmarshal(text, into)
	}
	if err != nil {
		return fmt.Errorf("cluster: %s: %w", op, err)
	}
	return nil
}

// checkDuplicateIDs returns an error if two different nodes have the same ID. One node that is reachable at two
// addresses is not an error; it can be recognized because both responses report the same address for the node itself.
func (s *search) checkDuplicateIDs() error {
	seen := map[wire.NodeID]*answer{}
	for _, addr := range slices.Sorted(maps.Keys(s.answers)) {
		a := s.answers[addr]
		if a.node == 0 {
			continue
		}
		if b := seen[a.node]; b != nil && a.named[a.node] != b.named[a.node] {
			return fmt.Errorf("cluster: %s and %s both answer as node %d of cluster %d, "+
				"but are different nodes: two clusters have this id; list the nodes of only one of them",
				b.addr, a.addr, a.node, s.nodes.Cluster)
		}
		seen[a.node] = a
	}
	return nil
}

// ids returns the IDs of the members and read replicas, according to the node with the most recent membership.
func (s *search) ids() (members, replicas []wire.NodeID) {
	var best []engine.Membership
	for _, a := range s.answers {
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
		for _, a := range s.answers {
			maps.Copy(ids, a.named)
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

// addrsOf returns every address that the responding nodes reported for node id.
func (s *search) addrsOf(id wire.NodeID) (all []string) {
	for _, a := range s.answers {
		all = append(all, a.named[id])
		for _, c := range a.configs {
			all = append(all, c.Members[id], c.ReadReplicas[id])
		}
	}
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(a string) bool { return a == "" })
}

// answered returns the response from node id, or nil if there is none. It prefers the addresses given to Find.
func (s *search) answered(id wire.NodeID) (best *answer) {
	for i, addr := range slices.Concat(s.addrs, slices.Sorted(maps.Keys(s.answers))) {
		a := s.answers[addr]
		if a.node == id && (best == nil || best.err != nil && a.err == nil) {
			best = a
		}
		if i >= len(s.addrs) && best != nil {
			break
		}
	}
	return best
}

// pendingAddrs returns the addresses still to be tried for the nodes that have not responded.
func (s *search) pendingAddrs() (next []string) {
	for _, id := range slices.Concat(s.ids()) {
		if s.answered(id) != nil {
			continue
		}
		for _, addr := range s.addrsOf(id) {
			if s.answers[addr] == nil {
				next = append(next, addr)
			}
		}
	}
	return next
}

func (s *search) found() *Found {
	f := &Found{Groups: 1}
	var auxiliary []wire.NodeID
	for _, a := range s.answers {
		f.Groups = max(f.Groups, a.groups)
		if listed, err := paxos.ParseAuxiliary(a.status.AuxiliaryNodes); err == nil && len(listed) > 0 {
			auxiliary = listed
		}
	}
	explained := map[string]bool{}
	members, replicas := s.ids()
	for i, id := range slices.Concat(members, replicas) {
		m := Replica{Node: id, Err: errors.New("no responding node knows its address")}
		if a := s.answered(id); a != nil {
			m.Addr, m.Status, m.Groups, m.Err = a.addr, a.status, a.each, a.err
		} else if places := s.addrsOf(id); len(places) > 0 {
			a := s.answers[places[0]]
			if m.Addr, m.Err = places[0], a.err; a.err == nil {
				m.Err = fmt.Errorf("node %d answers at its address", a.node)
			}
			for _, p := range places {
				explained[p] = true
			}
		}
		explained[m.Addr] = true
		m.Auxiliary = m.Status.Auxiliary || slices.Contains(auxiliary, id)
		if i < len(members) {
			f.Members = append(f.Members, m)
		} else {
			f.ReadReplicas = append(f.ReadReplicas, m)
		}
	}
	all := f.All()
	for _, addr := range s.addrs {
		if explained[addr] {
			continue
		}
		explained[addr] = true
		a := s.answers[addr]
		i := slices.IndexFunc(all, func(m Replica) bool { return m.Node == a.node })
		switch {
		case a.node == 0:
			f.Notes = append(f.Notes, fmt.Sprintf("%s does not answer: %s", addr, Why(a.err)))
		case i < 0:
			f.Notes = append(f.Notes, fmt.Sprintf("%s is node %d, which is not a member of the cluster", addr, a.node))
		default:
			f.Notes = append(f.Notes, fmt.Sprintf("%s is node %d, the same node as %s; it is counted once", addr,
				a.node, all[i].Addr))
		}
	}
	return f
}
