package adminapi

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/netutil"
	"github.com/paxbench/paxbench/wire"
)

// Seeds holds the latest answer at each address through which a node joins. An answer stays when its address falls silent,
// so that an outage of the node's own cluster does not leave another one as the only choice.
type Seeds map[string]CensusAnswer

// SeedQuery describes a node that looks for its cluster. engine.Config documents the fields.
type SeedQuery struct {
	Cluster   wire.ClusterID
	Self      wire.Member
	Via       []string
	PeerAddrs map[wire.NodeID]string
	TLS       *tls.Config
}

// OwnAddrs asks at q.Via, as a joining node does. If some addresses lead to another cluster than the one that the node may
// join, it returns the others, and otherwise nil. It fails if the node may join none yet. Package engine sets it.
var OwnAddrs func(ctx context.Context, q SeedQuery) ([]string, error)

// Ask calls ask for all addresses at once, and records the answers. An address that has shown a UUID keeps that answer until
// it shows one again. If quick is set, Ask does not wait for an address that an answer lists as a member's.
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
			if a.UUID != "" || a.answered() && s[addr].UUID == "" {
				s[addr] = a
			}
			if a.UUID != "" {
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

// SilentError names an address that does not answer, and at which the node's own cluster may be.
type SilentError struct{ Addr string }

func (e *SilentError) Error() string {
	return e.Addr + " in JoinVia (--join-via) does not answer. The cluster that answers knows neither that address nor " +
		"this node, so this node's own cluster may be there: start the node at that address, or remove it from the list"
}

// Choose returns the UUID of the cluster that self may join, or "" if there is no answer. Of several clusters, that is the
// only one which has self as a voter. Size is no evidence, because either cluster may be partly down. A cluster that does
// not know self is chosen only if each of addrs has answered, or belongs to it.
func (s Seeds) Choose(ctx context.Context, self wire.Member, addrs []string, peerAddrs map[wire.NodeID]string) (string, error) {
	var all, own, found []string
	for _, addr := range slices.Sorted(maps.Keys(s)) {
		a := s[addr]
		if a.UUID == "" {
			continue
		}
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
	case len(own) == 1:
		return own[0], nil
	case len(all) == 1:
		return all[0], s.checkSilent(ctx, self, addrs, peerAddrs)
	}
	return "", fmt.Errorf("JoinVia (--join-via) leads to different clusters (%s): remove the wrong addresses, and start "+
		"this node again", strings.Join(found, ", "))
}

// checkSilent is called if one cluster has answered. It returns a *SilentError unless that cluster knows self, or every
// silent address.
func (s Seeds) checkSilent(ctx context.Context, self wire.Member, addrs []string, peerAddrs map[wire.NodeID]string) error {
	known := map[string]bool{self.Addr: true}
	for _, a := range s {
		if a.UUID == "" {
			continue
		}
		if a.ReadReplicas[self.Node] == self.Addr {
			return nil
		}
		for _, nodes := range []map[wire.NodeID]string{a.Members, a.ReadReplicas} {
			for id, addr := range nodes {
				known[addr] = true
				known[cmp.Or(peerAddrs[id], addr)] = true
			}
		}
	}
	silent := slices.DeleteFunc(slices.Clone(addrs), func(addr string) bool { return s[addr].answered() || known[addr] })
	if len(silent) == 0 {
		return nil
	}
	// A name for several nodes yields IP addresses, while the members are known by their own names.
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	ends := slices.Concat(resolveEach(ctx, slices.Collect(maps.Keys(known)))...)
	for i, own := range resolveEach(ctx, silent) {
		if !slices.ContainsFunc(own, func(end string) bool { return slices.Contains(ends, end) }) {
			return &SilentError{silent[i]}
		}
	}
	return nil
}

// resolveTimeout limits the lookups of one choice.
const resolveTimeout = 2 * time.Second

// resolveEach returns the IP addresses and ports of each address, and none for a name that does not resolve.
func resolveEach(ctx context.Context, addrs []string) [][]string {
	ends := make([][]string, len(addrs))
	await.Each(addrs, func(i int, addr string) (err error) {
		ends[i], err = netutil.Resolve(ctx, netutil.System, addr)
		return err
	})
	return ends
}

// Foreign reports whether a cluster other than the one with the given UUID has answered at addr.
func (s Seeds) Foreign(addr, uuid string) bool {
	theirs := s[addr].UUID
	return theirs != "" && theirs != uuid
}
