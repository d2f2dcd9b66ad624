package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/internal/adminapi"
)

// lookTimeout is how long Look may delay the start of a node.
const lookTimeout = 3 * helloTimeout

// OwnAddrs implements adminapi.OwnAddrs.
func OwnAddrs(ctx context.Context, q adminapi.SeedQuery) ([]string, error) {
	f := newFinder(Config{Cluster: q.Cluster, Self: q.Self, Via: q.Via, PeerAddrs: q.PeerAddrs, TLS: q.TLS})
	defer f.disconnect()
	f.resolve(ctx)
	if len(f.via) < 2 {
		return nil, nil
	}
	if err := f.chooseCluster(ctx, true); err != nil {
		return nil, err
	}
	foreign := func(addr string) bool { return f.seeds.Foreign(addr, f.uuid) }
	if !slices.ContainsFunc(f.via, foreign) {
		return nil, nil
	}
	return slices.DeleteFunc(f.via, foreign), nil
}

// View is what the cluster at Config.Via says about itself. It is zero if no member answers.
type View struct {
	adminapi.Configuration        // the newest one of group 1
	UUID                   string // "" unless a leader has answered
}

// Look asks the other nodes at c.Via once, for a node that is not running yet. It fails only if they belong to
// several clusters, and the node cannot tell which is its own.
func Look(c Config) (v View, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), lookTimeout)
	defer cancel()
	f := newFinder(c)
	defer f.disconnect()
	f.skip = c.Self.Addr
	err = f.chooseCluster(ctx, true)
	unsure := errors.As(err, new(*adminapi.SilentError)) // the open node keeps asking
	if err != nil && !unsure {
		return v, fmt.Errorf("engine: %w", err)
	}
	l, err := f.find(ctx, 1)
	if err != nil {
		return v, nil
	}
	if !unsure {
		v.Configuration = l.Newest()
	}
	for addr, conn := range f.conns {
		if w := conn.welcome; w.Node == l.Node && l.Leader == l.Node && f.checkCluster(addr, w.UUID) == nil {
			v.UUID = w.UUID
		}
	}
	return v, nil
}
