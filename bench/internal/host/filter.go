package host

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/internal/child"
)

// table is the run's own nftables table on one host. It exists only while packets are dropped.
type table struct {
	name  string // with its family
	guard *child.Guard
}

// newTable checks that the host can filter packets.
func newTable() (t *table, err error) {
	if _, err := findTool("nft"); err != nil {
		return nil, fmt.Errorf("network faults need nftables: %w", err)
	}
	t = &table{name: "inet paxbench_" + strings.ToLower(rand.Text()[:12])}
	// A transaction that ends by deleting the table changes nothing.
	if err := runTool(t.adding(rules{})+t.deleting(), "nft", "-f", "-"); err != nil {
		return nil, fmt.Errorf("network faults need nftables in the kernel, and CAP_NET_ADMIN: %w", err)
	}
	t.guard, err = child.StartGuard("nft delete table " + t.name)
	if err != nil {
		return nil, err
	}
	return t, nil
}

// rules lists the packets that a host drops, as nftables matches.
type rules struct{ In, Out []string }

func (t *table) adding(r rules) string {
	script := "add table " + t.name + "\n"
	for hook, matches := range map[string][]string{"input": r.In, "output": r.Out} {
		script += fmt.Sprintf("add chain %s %s { type filter hook %[2]s priority -10; }\n", t.name, hook)
		for _, match := range matches {
			script += fmt.Sprintf("add rule %s %s %s drop\n", t.name, hook, match)
		}
	}
	return script
}

func (t *table) deleting() string { return fmt.Sprintf("add table %s\ndelete table %[1]s\n", t.name) }

// opFilter adds rules, or removes all rules if its argument is nil.
var opFilter = define("filter", func(a *agent, r *rules, _ *stream) (none, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.finished:
		return none{}, errFinished
	case r == nil:
		return none{}, runTool(a.table.deleting(), "nft", "-f", "-")
	}
	return none{}, runTool(a.table.adding(*r), "nft", "-f", "-")
})

var errNoFilter = errors.New("host: the site was opened without Plan.Filter")

// Cut drops all packets between the given nodes, numbered from 1, and the other nodes (peers) or the load (clients).
// It affects only the run's own ports, and needs Plan.Filter. Cuts add up until Heal.
func (s *Site) Cut(ctx context.Context, nodes []int, peers, clients bool) error {
	if !s.plan.Filter {
		return errNoFilter
	}
	inside := func(r *remote) bool { return slices.Contains(nodes, r.nodes[0]) }
	return each(s.nodeHosts(), func(_ int, r *remote) error {
		var drop rules
		for _, other := range s.hosts {
			switch {
			case other.load && clients && inside(r):
				// Load hosts have no table, so this side drops both directions.
				drop.In = append(drop.In, match("saddr", r.seen[other], "dport", r)...)
				drop.Out = append(drop.Out, match("daddr", r.seen[other], "sport", r)...)
			case !other.load && peers && inside(r) != inside(other):
				// Each side drops what arrives. Unlike a drop on output, that looks like a lost packet to the sender.
				drop.In = append(drop.In, match("saddr", r.seen[other], "dport", r)...)
				drop.In = append(drop.In, match("saddr", other.ip, "sport", other)...)
			}
		}
		if drop.In == nil {
			return nil
		}
		return opFilter.do(ctx, r, &drop)
	})
}

// match matches the packets that have the given address and one of owner's ports. It is empty if owner has no ports.
func match(addrField string, addr netip.Addr, portField string, owner *remote) []string {
	owner.mu.Lock()
	defer owner.mu.Unlock()
	if len(owner.ports) == 0 {
		return nil
	}
	family := "ip"
	if addr.Is6() {
		family = "ip6"
	}
	var ports []string
	for _, port := range owner.ports {
		ports = append(ports, strconv.Itoa(int(port)))
	}
	return []string{fmt.Sprintf("%s %s %s tcp %s { %s }", family, addrField, addr, portField, strings.Join(ports, ", "))}
}

// Heal undoes Cut.
func (s *Site) Heal(ctx context.Context) error {
	if !s.plan.Filter {
		return errNoFilter
	}
	return each(s.nodeHosts(), func(_ int, r *remote) error { return opFilter.do(ctx, r, nil) })
}

// checkApart returns an error unless each node's packets can be told from all others by their address.
func (s *Site) checkApart() error {
	for _, to := range s.nodeHosts() {
		for _, a := range s.nodeHosts() {
			for _, b := range s.hosts {
				if a != b && to.seen[a] == to.seen[b] {
					return fmt.Errorf("network faults cannot separate %s from %s, because both connect from %s; give "+
						"each node a machine of its own, and generate the load on another", a.title(), b.title(), to.seen[a])
				}
			}
		}
	}
	return nil
}
