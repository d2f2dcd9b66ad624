package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// dial returns connections to the nodes that answer, ordered by address. They may belong to several clusters.
func dial(ctx context.Context, nodes admin.Nodes) (admin.Conns, error) {
	s, err := (&admin.Surveyor{Nodes: nodes}).Survey(ctx)
	if err != nil {
		return nil, err
	}
	if s.Conns.AwaitInit() {
		s.Conns.Close()
		return nil, fmt.Errorf("there is nothing to back up: on every node that answers, %s", adminapi.NoCluster)
	}
	slices.SortFunc(s.Conns, func(a, b *admin.Conn) int { return cmp.Compare(a.Addr, b.Addr) })
	return s.Conns.Where(func(c *admin.Conn) bool { return c.Err == nil }), nil
}

// ask runs an administrative operation, and fails if the node is silent for limit.
func ask(ctx context.Context, s *admin.Conn, limit time.Duration, g wire.GroupID, op string) ([]byte, error) {
	ctx, cancel := await.WithIdleTimeout(ctx, limit)
	defer cancel()
	text, err := s.AdminOf(ctx, g, op)
	if err != nil && ctx.Err() != nil {
		return nil, fmt.Errorf("%w within %v", errNoAnswer, limit)
	}
	return text, err
}

var errNoAnswer = errors.New("no answer")

func (t *groupTransfer) status(ctx context.Context, s *admin.Conn, into *engine.Status) error {
	text, err := ask(ctx, s, t.stall, t.group, "status")
	if err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}

// readPoint covers every write that was acknowledged before the backup began.
type readPoint admin.ReadPoint

var errNoQuorum = fmt.Errorf("%w; start a majority of the nodes, or use 'paxbench refound' on copies of the data "+
	"directories", admin.ErrNoQuorum)

func takeReadPoint(ctx context.Context, limit time.Duration, sources admin.Conns, g wire.GroupID) (readPoint, error) {
	ctx, cancel := await.WithIdleTimeout(ctx, limit)
	defer cancel()
	p, err := sources.ReadPoint(ctx, g, nil)
	if err != nil {
		err = errNoQuorum
	}
	return readPoint(p), err
}

// sameLog reports whether node s is known to have the same log as p.By, the node that confirmed the read point. Only
// then are their slot numbers comparable. In a cluster without a UUID, it is true only for p.By itself.
func (p readPoint) sameLog(s *admin.Conn, status *engine.Status) bool {
	return s == p.By || s.Founding != "" && s.Founding == p.By.Founding && !status.Auxiliary && !status.Removed &&
		(status.Mode != "multi" || status.Leader == p.By.Node)
}

// rank orders the sources from the least to the most busy: read replicas, followers, and the leader.
func (p readPoint) rank(s *admin.Conn) int {
	switch {
	case s.Status.ReadReplica:
		return 0
	case s != p.By:
		return 1
	}
	return 2
}

// chooseCluster returns the UUID of the cluster to back up. If the sources belong to several clusters, it must be certain
// as for any command that acts, and it must also be the only one with a quorum.
func chooseCluster(ctx context.Context, limit time.Duration, sources admin.Conns) (string, error) {
	clusters := map[string]admin.Conns{}
	for _, s := range sources {
		clusters[s.Founding] = append(clusters[s.Founding], s)
	}
	if len(clusters) == 1 {
		return sources[0].Founding, nil
	}
	var working []string
	for uuid, nodes := range clusters {
		if _, err := takeReadPoint(ctx, limit, nodes, 1); err == nil {
			working = append(working, uuid)
		}
	}
	switch {
	case len(working) == 0:
		return "", errNoQuorum
	case len(working) > 1 || !sources.Census().Certain(working[0]):
		return "", sources.SeveralClusters()
	}
	return working[0], nil
}
