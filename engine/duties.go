package engine

import (
	"cmp"

	"github.com/paxbench/paxbench/engine/internal/duty"
	"github.com/paxbench/paxbench/engine/internal/handover"
	"github.com/paxbench/paxbench/engine/internal/headroom"
	"github.com/paxbench/paxbench/engine/internal/measure"
	"github.com/paxbench/paxbench/engine/internal/membership"
	"github.com/paxbench/paxbench/engine/internal/monitor"
	"github.com/paxbench/paxbench/internal/clock"
	"github.com/paxbench/paxbench/wire"
)

// duties is a node's work beside the path of a command. Each duty has a package with its state and its timer, and sees the
// node as a duty.Node. A periodic duty that no other part asks needs only a line in startDuties.
type duties struct {
	view duty.Node

	addrs       *membership.AddressBook
	certificate *duty.CertWatch
	checkup     duty.Checkup
	cpu         duty.CPUWatch
	headroom    *headroom.Watch
	waiting     headroom.LogWait
	joiner      *membership.Joiner
	sponsor     *membership.Sponsor
	monitor     *monitor.Monitor
	scrubber    *duty.Scrubber
	speed       *handover.Watch
	time        *duty.QuorumClock
}

// startDuties starts a goroutine for each periodic duty. They end when the node stops, or if they have nothing to do.
func (n *Node) startDuties() {
	run := n.background.Go
	run(n.runAdmission)
	run(n.speed.Run)
	run(n.scrubber.Run)
	run(n.time.Run)
	run(func() { duty.Presort(&n.view, n.cpu.Cores) })
	if n.watchesHeadroom() {
		n.headroom.Step()
		run(n.headroom.Run)
	}
	if !clock.Virtual() {
		run(func() { n.cpu.Run(&n.gate, duty.CPUWorkOf(&n.view, &n.disk), n.stopping) })
	}
	if n.c.Groups > 1 {
		run(n.monitor.Run)
	}
	if n.c.TLS != nil {
		run(n.certificate.Run)
	}
	if n.c.goesFirst {
		run(n.createFirst)
	}
	if len(n.joiner.Via) > 0 {
		run(n.joiner.Run)
	}
}

// watchesHeadroom reports whether the node measures the machine. A test in virtual time must not depend on that.
func (n *Node) watchesHeadroom() bool {
	return n.driver == nil && !clock.Virtual() && !n.c.fromCommand().Benchmark
}

// createDuties creates the duties that need only the configuration.
func (n *Node) createDuties() {
	c := &n.c
	n.view = duty.Node{
		Host: dutyHost{n}, ID: c.Node, Auxiliary: c.Auxiliary, Mode: c.Mode, Tick: c.Tick, Log: n.log, Stopping: n.stopping,
	}
	n.time = duty.NewQuorumClock(&n.view, dutyHost{n})
	n.certificate = duty.NewCertWatch(&n.view, c.TLS)
	n.monitor = monitor.New(&n.view, monitor.Config{
		Groups: c.Groups, Leases: c.Lease != 0, MinElectionTicks: c.minElectionTicks, ElectionTicks: c.ElectionTicks,
		Versioned: c.StateMachineVersion != 0, SegmentBytes: c.SegmentBytes, HoldMax: c.holdMax(),
		Load: &n.busy, RoundTrip: n.roundTrip, UUID: func() (uint64, bool) { return n.admission.UUID() },
	})
	n.headroom = headroom.NewWatch(&n.view, headroom.Config{
		WarnOnly: c.ShortageWarnOnly, VirtualDisk: c.FS != nil, Snapshotting: n.snapshotting.Load,
		Dir: c.Dir, LogDir: c.walDir(), SnapshotDir: c.snapDir(), StoreDir: c.settings().StoreDir(1),
		Time: n.time.Of(1),
	})
	n.waiting = headroom.LogWait{Log: n.log, Dir: c.walDir(), Now: n.nanotime, Simulated: n.driver != nil}
	speed := handover.Config{
		KeepSlowLeader: c.KeepSlowLeader, Prefer: c.Prefer, Seed: c.Seed, Interval: handover.Interval,
		Disk: &n.disk, CPUNanos: measure.CPUNanos, CPULimit: n.cpu.Cores,
	}
	if n.driver != nil {
		speed.Interval = cmp.Or(n.driver.speedInterval, speed.Interval)
		speed.CPUNanos = nil
	}
	n.speed = handover.NewWatch(&n.view, speed, dutyHost{n})
}

// connectDuties creates the duties that need the transport.
func (n *Node) connectDuties() {
	c := &n.c
	n.addrs = membership.NewAddressBook(&n.view, membership.AddressBookConfig{Members: c.Members, PeerAddrs: c.PeerAddrs, Join: c.Join}, n.net, n.tcp)
	request := c.joinConfig()
	request.Deferred = c.fromCommand().Waiting
	if c.Join && n.tcp != nil {
		request.Listen = n.Addr().String()
	} else {
		request.Via = nil
	}
	n.joiner = membership.NewJoiner(&n.view, request)
	n.sponsor = membership.NewSponsor(n.joiner, n.addrs)
}

// loadDuties creates the duties that need the data directory. A simulation has none of them.
func (n *Node) loadDuties() {
	n.scrubber = duty.NewScrubber(&n.view, n.c.settings())
	n.checkup = duty.Checkup{
		Node: &n.view, TCP: n.tcp, Admission: n.admission, Repairs: n.repairs, Budget: n.budget(),
		StoreMemory: &n.storeMemory, Command: n.c.fromCommand(),
	}
}

// dutyHost implements duty.Host, handover.Links and duty.ClockCluster for a node.
type dutyHost struct{ n *Node }

func (h dutyHost) Now() int64                       { return h.n.leaseTime() }
func (h dutyHost) WallTime() int64                  { return h.n.wallTime() }
func (h dutyHost) Fail(err error)                   { h.n.fail(err) }
func (h dutyHost) Delivered(peer wire.NodeID) int64 { return h.n.links.Delivered(peer) }
func (h dutyHost) ClientBytes() uint64              { return h.n.net.Stats().ClientBytesSent }

func (h dutyHost) Send(to wire.NodeID, kind wire.Kind, report []byte) {
	m := wire.Message{Kind: kind, Group: 1, From: h.n.c.Node, Data: report}
	h.n.net.Send(to, m.Encode(h.n.c.Cluster))
}

func (h dutyHost) SharesClocks() bool { return h.n.admission.SharesClocks() }

func (h dutyHost) ReadsClock(peer wire.NodeID) bool {
	return h.connected(peer) && h.n.admission.ReadsClock(peer)
}

// connected reports whether a peer has a connection. One that has none may return with v0.9.0, which reads no Clock frames.
func (h dutyHost) connected(peer wire.NodeID) bool {
	return h.n.tcp == nil || h.n.tcp.PeerAddr(peer) != ""
}

func (h dutyHost) Reconnect(peer wire.NodeID) bool {
	if h.n.tcp == nil {
		return false
	}
	h.n.links.Restart(peer)
	h.n.tcp.Part(peer)
	return true
}
