package host

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"syscall"

	"github.com/paxbench/paxbench/internal/child"
)

// This file builds sites on this machine that need agents.

// openVolumes puts all nodes under one agent, whose mount namespace holds their volumes. They stay on loopback.
func (s *Site) openVolumes(ctx context.Context) error {
	r := s.add(s.local.Name())
	r.dir, r.ip = s.plan.Dir, loopback
	for i := range s.plan.Nodes {
		r.nodes = append(r.nodes, i+1)
	}
	r.parent = s.addSelf()
	return s.startAgent(ctx, r, nil, spaces{Mount: true})
}

// namespacesMax is the number of nodes that fit the private network.
const namespacesMax = 253

// openNamespaces gives each node a network namespace. A bridge in one more namespace, the hub, joins them, and the load
// runs there. Nothing connects them to this machine's network.
func (s *Site) openNamespaces(ctx context.Context) error {
	if s.plan.Nodes > namespacesMax {
		return fmt.Errorf("at most %d nodes can have network namespaces", namespacesMax)
	}
	for _, tool := range []string{"ip", "nft"} {
		if _, err := findTool(tool); err != nil {
			return fmt.Errorf("network faults need network namespaces and nftables: %w", err)
		}
	}
	address := func(n int) netip.Addr { return netip.AddrFrom4([4]byte{10, 199, 0, byte(n)}) }
	for i := range s.plan.Nodes {
		r := s.add(fmt.Sprintf("namespace %d", i+1))
		r.dir, r.ip, r.nodes = s.plan.Dir, address(i+1), []int{i + 1}
	}
	hub := s.add("load namespace")
	hub.dir, hub.ip, hub.load = s.plan.Dir, address(namespacesMax+1), true
	// The hub starts the other agents, so that they share its user namespace.
	if err := s.startAgent(ctx, hub, nil, spaces{User: os.Geteuid() != 0, Net: true}); err != nil {
		return err
	}
	const up = "link set lo up\naddress add %s/24 dev eth0\nlink set eth0 up\n"
	if err := opIP.do(ctx, hub, "link add eth0 type bridge\n"+fmt.Sprintf(up, hub.ip)); err != nil {
		return fmt.Errorf("%w; %s", err, namespaceRemedy)
	}
	return each(s.nodeHosts(), func(i int, r *remote) error {
		r.parent = hub
		if err := s.startAgent(ctx, r, hub, spaces{Net: true, Mount: s.plan.Volumes}); err != nil {
			return err
		}
		err := opIP.do(ctx, hub, fmt.Sprintf("link add node%d type veth peer name eth0 netns %d\n"+
			"link set node%[1]d master eth0 up\n", i+1, r.carrier.PID()))
		if err != nil {
			return err
		}
		return opIP.do(ctx, r, fmt.Sprintf(up, r.ip))
	})
}

var opIP = define("ip", func(_ *agent, commands string, _ *stream) (none, error) {
	return none{}, runTool(commands, "ip", "-batch", "-")
})

const namespaceRemedy = "run as root with CAP_SYS_ADMIN and CAP_NET_ADMIN, or for network faults alone allow " +
	"unprivileged user namespaces ('unshare -Urn ip link set lo up' must work)"

// startAgent starts r's agent on this machine, as a child of parent's agent, or of this process if parent is nil.
func (s *Site) startAgent(ctx context.Context, r, parent *remote, in spaces) (err error) {
	r.binary = s.plan.Binary
	c := Command{Path: r.binary, Args: []string{filepath.Base(identify(r.binary)), AgentCommand}, Spaces: in,
		Scope: child.Single} // its guards must outlive it
	if parent == nil {
		r.carrier, err = startLocal(c, nil, nil)
	} else {
		r.carrier, err = parent.Start(ctx, c)
	}
	if errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.ENOSPC) {
		return fmt.Errorf("cannot create namespaces (%w); %s", err, namespaceRemedy)
	} else if err != nil {
		return err
	}
	if err := r.connect(ctx, bufio.NewReader(r.carrier.Out()), s.lose); err != nil {
		return fmt.Errorf("start '%s agent': %w", identify(r.binary), err)
	}
	return nil
}
