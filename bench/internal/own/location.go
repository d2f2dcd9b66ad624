package own

import (
	"context"
	"net"
	"os"
	"slices"
	"time"
)

// RemoteCPU implements runner.Located.
func (r *Subject) RemoteCPU() (sum time.Duration) {
	for _, n := range r.spent.nodes {
		if r.elsewhere[n.Node] {
			sum += time.Duration(n.CPU)
		}
	}
	return sum
}

// locate finds the members that run on other machines. A member whose address does not resolve may run on this one.
func (r *Subject) locate(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	local := localNetworks()
	r.elsewhere = map[int]bool{}
	for _, m := range r.members {
		name, _, _ := net.SplitHostPort(m.Addr)
		ips, err := net.DefaultResolver.LookupIP(ctx, "ip", name)
		r.elsewhere[int(m.Node)] = err == nil && !slices.ContainsFunc(ips, local.contain)
	}
}

type networks []net.IPNet

func (all networks) contain(ip net.IP) bool {
	return ip.IsLoopback() || ip.IsUnspecified() || slices.ContainsFunc(all, func(n net.IPNet) bool { return n.Contains(ip) })
}

// localNetworks returns this machine's addresses, and the subnets of its virtual interfaces, which hold its containers.
func localNetworks() (all networks) {
	interfaces, _ := net.Interfaces() // without them, only loopback is local
	for _, i := range interfaces {
		_, err := os.Stat("/sys/devices/virtual/net/" + i.Name)
		virtual := err == nil
		addrs, _ := i.Addrs()
		for _, a := range addrs {
			n, ok := a.(*net.IPNet)
			if !ok {
				continue
			}
			if !virtual {
				n.Mask = net.CIDRMask(8*len(n.Mask), 8*len(n.Mask))
			}
			all = append(all, *n)
		}
	}
	return all
}
