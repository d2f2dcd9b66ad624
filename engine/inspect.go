package engine

import "github.com/paxbench/paxbench/engine/internal/inspect"

func init() {
	inspect.OfNode = func(node any) inspect.Node {
		n := node.(*Node)
		return inspect.Node{
			Config: &n.c, LogBytesMax: n.c.logBytesMax(&n.limits), Receive: n.receive,
			Net: n.net, TCP: n.tcp, Links: n.links, Admission: n.admission, Server: n.server, WAL: n.wal, Gate: &n.gate,
			Addrs: n.addrs, Checkup: &n.checkup, Sponsor: n.sponsor, Waiting: &n.waiting,
		}
	}
	inspect.OfGroup = func(group any) inspect.Group {
		g := group.(*Group)
		return inspect.Group{Group: &g.view, Node: g.node, Requests: g.requests, Addr: g.addr, ChangeMembers: g.changeMembers}
	}
	inspect.OfConfig = func(config any) inspect.Config {
		c := config.(*Config)
		return inspect.Config{
			Limits: &c.limits, StallTicks: &c.stallTicks, Directory: c.settings, WAL: c.wal, SnapDir: c.snapDir,
			Auxiliary: c.auxiliary, HoldMax: c.holdMax, SnapshotBytesMax: c.snapshotBytesMax,
		}
	}
}
