package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/wire"
)

// UncheckedError means that CheckMajorityLost lacks the addresses to ask.
type UncheckedError struct{ error }

// CheckMajorityLost returns an error if a majority of the old cluster's members may still be alive. peers holds addresses
// that replace the ones in the directories.
func CheckMajorityLost(ctx context.Context, p *engine.Refounding, peers map[wire.NodeID]string) error {
	addrs := map[wire.NodeID]string{} // the members whose directories were not given
	for _, in := range p.MayBeInForce() {
		if len(in.Members) == 0 {
			return UncheckedError{errors.New("nothing was written: the directories do not list the members, so a " +
				"majority may still be alive; to create a separate cluster from a copy, add --copy --cluster-id NEW")}
		}
		for _, m := range in.Members {
			if !slices.Contains(p.From, m.Node) {
				addrs[m.Node] = cmp.Or(peers[m.Node], m.Addr, addrs[m.Node])
			}
		}
	}
	alive := slices.Collect(maps.Keys(addrs))
	await.Each(alive, func(i int, id wire.NodeID) error {
		if addrs[id] == "" || !answers(ctx, addrs[id], p, id) {
			alive[i] = 0
		}
		return nil
	})
	for _, in := range p.MayBeInForce() {
		var answer, unknown []wire.NodeID
		for _, m := range in.Members {
			if slices.Contains(alive, m.Node) {
				answer = append(answer, m.Node)
			} else if addr, other := addrs[m.Node]; other && addr == "" {
				unknown = append(unknown, m.Node)
			}
		}
		majority := len(in.Members)/2 + 1
		switch {
		case len(answer) >= majority:
			return fmt.Errorf("nothing was written: nodes %v answer; they are a majority of the %d members and have "+
				"every acknowledged write. Bring the others back with 'serve --rejoin', or replace them ('members "+
				"add')."+
				" To create a separate cluster from a copy, add --copy --cluster-id NEW", answer, len(in.Members))
		case len(answer)+len(unknown) >= majority:
			return UncheckedError{fmt.Errorf("nothing was written: the directories have no addresses for nodes %v, so a majority may "+
				"still be alive: give the addresses with --peers, or add --copy --cluster-id NEW to create a separate "+
				"cluster from a copy", unknown)}
		}
	}
	return nil
}

// answers reports whether node id of the old cluster answers at addr.
func answers(ctx context.Context, addr string, p *engine.Refounding, id wire.NodeID) bool {
	c := (&admin.Surveyor{Nodes: admin.Nodes{Cluster: p.OldCluster()}}).Identify(ctx, addr, 1)
	admin.Conns{c}.Close()
	var denied *transport.DeniedError
	if errors.As(c.Err, &denied) && denied.Reason == transport.RejectPlain {
		return true // a node is running there, but it does not identify itself without TLS
	}
	return c.Err == nil && c.Node == id
}
