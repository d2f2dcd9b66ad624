package admin

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// Replica is a node of a running cluster, as a survey has found it.
type Replica struct {
	Node   wire.NodeID
	Addr   string        // the address that responded or, failing that, the one that was tried
	Status engine.Status // zero if the node did not respond
	Err    error         // why the node did not respond, or nil if it did

	Auxiliary bool // set for an auxiliary node, which has no state to read back

	// Groups is the status of the node's groups. It is nil if the node has only one group.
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

// Found is the membership of a running cluster.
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
	return !slices.ContainsFunc(e.Errs, func(err error) bool {
		denied, ok := errors.AsType[*transport.DeniedError](err)
		return !ok || denied.Reason != transport.RejectCluster
	})
}

// Find discovers the cluster's membership. It queries n.Addrs for the member list, then queries the remaining members
// at every address reported for them. One responding node is enough. Unresponsive nodes add at most 4 seconds, however
// many there are, unless DNS is slow. A node of another cluster with the same ID counts as not responding.
func (n Nodes) Find(ctx context.Context) (*Found, error) {
	s, err := (&Surveyor{Nodes: n}).Survey(ctx)
	if err != nil {
		return nil, err
	}
	s.Conns.Close()
	return &s.Found, nil
}
