package adminapi

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/paxbench/paxbench/wire"
)

// Seeds holds the latest answer at each address through which a node joins. An answer stays when its address falls silent,
// so that an outage of the node's own cluster does not leave another one as the only choice.
type Seeds map[string]CensusAnswer

// Ask calls ask for all addresses at once, and records the answers that have a UUID. If quick is set, it does not wait for an
// address that an answer lists as a member's.
func (s Seeds) Ask(ctx context.Context, addrs []string, quick bool, ask func(context.Context, string) CensusAnswer) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	awaited := slices.Clone(addrs)
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, addr := range addrs {
		asking.Go(func() {
			a := ask(ctx, addr)
			mu.Lock()
			defer mu.Unlock()
			settled := []string{addr}
			if a.UUID != "" {
				s[addr] = a
				settled = slices.AppendSeq(settled, maps.Values(a.Members))
			}
			awaited = slices.DeleteFunc(awaited, func(other string) bool { return slices.Contains(settled, other) })
			if quick && len(awaited) == 0 {
				cancel()
			}
		})
	}
	asking.Wait()
}

// Choose returns the UUID of the cluster that self may join, or "" if there is no answer. Of several clusters, that is the
// only one which has self as a voter. Size is no evidence, because either cluster may be partly down.
func (s Seeds) Choose(self wire.Member) (string, error) {
	var all, own, found []string
	for _, addr := range slices.Sorted(maps.Keys(s)) {
		a := s[addr]
		found = append(found, addr+" has UUID "+a.UUID)
		if !slices.Contains(all, a.UUID) {
			all = append(all, a.UUID)
		}
		if at, voter := a.Members[self.Node]; voter && at == self.Addr && !slices.Contains(own, a.UUID) {
			own = append(own, a.UUID)
		}
	}
	switch {
	case len(all) == 0:
		return "", nil
	case len(all) == 1:
		return all[0], nil
	case len(own) == 1:
		return own[0], nil
	}
	return "", fmt.Errorf("JoinVia (--join-via) leads to different clusters (%s): remove the wrong addresses, and start "+
		"this node again", strings.Join(found, ", "))
}

// Foreign reports whether a cluster other than the one with the given UUID has answered at addr.
func (s Seeds) Foreign(addr, uuid string) bool {
	a, answered := s[addr]
	return answered && a.UUID != uuid
}
