package operate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/internal/admin"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// backupConn is the part of a *client.Node that a backup uses.
type backupConn interface {
	AdminOf(ctx context.Context, g wire.GroupID, op string) ([]byte, error)
	QueryOf(ctx context.Context, g wire.GroupID, req []byte, mode wire.QueryMode) ([]byte, wire.Slot, error)
	Close() error
}

// backupSource is a connection to a node that may supply a backup. All requests use this one connection, so they reach
// the process whose identity was checked.
type backupSource struct {
	conn    backupConn
	addr    string
	target  bool // the address is among --targets
	replica bool // the node is a read replica
	client.Welcome
}

func (s *backupSource) String() string { return fmt.Sprintf("node %d (%s)", s.Node, s.addr) }

// greetLimit is how long a node may take to accept a connection and identify itself.
const greetLimit = 5 * time.Second

// dialSources connects to the targets and to the nodes that they know, and returns those that answer. They may belong
// to several clusters.
func dialSources(ctx context.Context, nodes admin.Nodes) ([]*backupSource, error) {
	found, err := nodes.Find(ctx)
	if err != nil {
		return nil, err
	}
	addrs, known := slices.Clone(nodes.Addrs), map[string]admin.Replica{}
	for _, m := range found.All() {
		addrs, known[m.Addr] = append(addrs, m.Addr), m
	}
	slices.Sort(addrs)
	addrs = slices.DeleteFunc(slices.Compact(addrs), func(addr string) bool { return known[addr].Err != nil })
	ctx, cancel := context.WithTimeout(ctx, greetLimit)
	defer cancel()
	sources := make([]*backupSource, len(addrs))
	var wait sync.WaitGroup
	for i, addr := range addrs {
		wait.Go(func() {
			n, err := nodes.Dial(ctx, addr, 1)
			if err != nil {
				return
			}
			w, err := n.Welcome(ctx)
			if err != nil {
				n.Close()
				return
			}
			sources[i] = &backupSource{conn: n, addr: addr, target: slices.Contains(nodes.Addrs, addr),
				replica: known[addr].Status.ReadReplica, Welcome: w}
		})
	}
	wait.Wait()
	return slices.DeleteFunc(sources, func(s *backupSource) bool { return s == nil }), nil
}

// ask runs an administrative operation, and waits for the answer for at most limit.
func (s *backupSource) ask(ctx context.Context, limit time.Duration, g wire.GroupID, op string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	text, err := s.conn.AdminOf(ctx, g, op)
	if err != nil && ctx.Err() != nil {
		return nil, fmt.Errorf("%w within %v", errNoAnswer, limit)
	}
	return text, err
}

var errNoAnswer = errors.New("no answer")

func (s *backupSource) askJSON(ctx context.Context, limit time.Duration, g wire.GroupID, op string, into any) error {
	text, err := s.ask(ctx, limit, g, op)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}

// readPoint is a slot of a group's log. Every write that was acknowledged before the backup began is at or before that
// slot.
type readPoint struct {
	slot wire.Slot
	by   *backupSource // the node that confirmed the slot with a quorum
}

var errNoQuorum = errors.New("no node can confirm the latest acknowledged write with a quorum; " +
	"start a majority of the nodes, or use 'paxbench refound' on copies of the data directories")

// takeReadPoint sends a linearizable query to all sources, and returns the slot at which the first answer was read.
// Asking a node for its applied slot would not be safe, because even a leader may not yet have applied everything that
// the previous leader acknowledged.
func takeReadPoint(ctx context.Context, limit time.Duration, sources []*backupSource, g wire.GroupID) (readPoint, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	mode := wire.QueryLinearizable
	if plant.Is(plant.BackupUnconfirmed) {
		mode = wire.QueryStale
	}
	answers := make(chan readPoint, len(sources))
	for _, s := range sources {
		go func() {
			// Only the slot matters, so the query is empty and the state machine may reject it with ErrInvalid. A node
			// that lacks group g returns the same error without asking a quorum, so that answer does not count.
			_, slot, err := s.conn.QueryOf(ctx, g, nil, mode)
			if err == nil || errors.Is(err, client.ErrInvalid) && int(g) <= max(s.Groups, 1) {
				answers <- readPoint{slot, s}
			} else {
				answers <- readPoint{}
			}
		}()
	}
	for range sources {
		if p := <-answers; p.by != nil {
			return p, nil
		}
	}
	return readPoint{}, errNoQuorum
}

// sameLog reports whether node s is known to have the same log as p.by, the node that confirmed the read point. Only
// then are their slot numbers comparable. In a cluster without a UUID, it is true only for p.by itself.
func (p readPoint) sameLog(s *backupSource, status *engine.Status) bool {
	return s == p.by || s.Founding != "" && s.Founding == p.by.Founding && !status.Auxiliary && !status.Removed &&
		(status.Mode != "multi" || status.Leader == p.by.Node)
}

// rank orders the sources from the least to the most busy: read replicas, followers, and the leader.
func (p readPoint) rank(s *backupSource) int {
	switch {
	case s.replica:
		return 0
	case s != p.by:
		return 1
	}
	return 2
}

var errSeveralClusters = errors.New("the nodes belong to different clusters with the same ID")

// chooseCluster returns the UUID of the cluster to back up. If the sources belong to several clusters, it picks one
// only if all of these hold:
//
//   - It is the only cluster with a quorum.
//   - It has more nodes among the sources than any other cluster.
//   - One of its nodes is in --targets.
func chooseCluster(ctx context.Context, limit time.Duration, sources []*backupSource) (string, error) {
	clusters := map[string][]*backupSource{}
	for _, s := range sources {
		clusters[s.Founding] = append(clusters[s.Founding], s)
	}
	switch len(clusters) {
	case 0:
		return "", errNoQuorum
	case 1:
		return sources[0].Founding, nil
	}
	var working []string
	for uuid, nodes := range clusters {
		if _, err := takeReadPoint(ctx, limit, nodes, 1); err == nil {
			working = append(working, uuid)
		}
	}
	if len(working) == 0 {
		return "", errNoQuorum
	}
	chosen := clusters[working[0]]
	certain := len(working) == 1
	for uuid, nodes := range clusters {
		// A node without a UUID may be new, so it is no evidence of another cluster.
		if uuid != "" && uuid != working[0] {
			certain = certain && countNodes(chosen) > countNodes(nodes) &&
				slices.ContainsFunc(chosen, func(s *backupSource) bool { return s.target })
		}
	}
	if certain {
		return working[0], nil
	}
	list := ""
	for _, s := range sources {
		list += fmt.Sprintf("\n  %v has cluster UUID %s", s, cmp.Or(s.Founding, "none"))
	}
	return "", fmt.Errorf("%w:%s\n  stop the nodes that are left over from another cluster, or correct --targets",
		errSeveralClusters, list)
}

// countNodes returns the number of different nodes among sources. A node may answer at several addresses.
func countNodes(sources []*backupSource) int {
	ids := map[wire.NodeID]bool{}
	for _, s := range sources {
		ids[s.Node] = true
	}
	return len(ids)
}
