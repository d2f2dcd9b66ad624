package sim

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/wire"
)

// This file simulates nodes that run with Config.Unattended, and checks when they set a damaged log aside.

// unattendedStream selects the random stream that pickUnattended uses.
const unattendedStream = 0xa070

// pickUnattended sets Config.Unattended in two thirds of the schedules in which every node has the handshake. Some of
// those clusters first grow by two voters and then keep their members, as most real ones do.
func (k *Knobs) pickUnattended(seed uint64) {
	r := rand.New(rand.NewPCG(seed, unattendedStream))
	k.unattended = k.Standing && r.IntN(3) > 0
	mayGrow := k.Mode == paxos.ModeMulti && len(k.Auxiliary) == 0 && k.Nodes <= 3
	if !k.unattended || !mayGrow || k.Changes || r.IntN(2) == 0 {
		return
	}
	k.grows = true
	k.Changes = true
	k.Learn = paxos.LearnOne
	k.Quorums = paxos.Quorums{}
	k.Most = k.Nodes + 3
	for len(k.IDs) < k.Most {
		k.IDs = append(k.IDs, slices.Max(k.IDs)+1)
	}
}

// reachesBothWays reports whether q runs, and the links between the two nodes are up.
func (p *proc) reachesBothWays(q *proc) bool {
	cut := p.w.net.cut
	return q.d != nil && !cut[p.id-1][q.id-1] && !cut[q.id-1][p.id-1]
}

// Hello implements datadir.Greeter. It sends a client's first frame to the node at addr.
func (t *port) Hello(addr string) (welcome []byte, err error) {
	w := t.p.w
	i := slices.IndexFunc(w.procs, func(q *proc) bool { return q.addr == addr })
	if i < 0 || !t.p.reachesBothWays(w.procs[i]) || w.procs[i].pausedUntil > w.now {
		return nil, errors.New("no answer")
	}
	send := w.procs[i].d.Connect(func(f *wire.Buffer) bool {
		defer f.Release()
		var m wire.Control
		err = wire.DecodeControl(f.Bytes(), &m)
		welcome = bytes.Clone(m.Text)
		return true
	})
	f := wire.Get(64)
	wire.AppendControl(f, clusterID, 1, 0, &wire.Control{Kind: wire.KindHello})
	send(f)
	return welcome, err
}

// JoinVia implements datadir.Greeter. If the members can change, it lists all voters, as the manual advises.
func (t *port) JoinVia() (addrs []string) {
	if w := t.p.w; w.k.Changes {
		for _, m := range w.oracles[0].newest().Members {
			addrs = append(addrs, w.proc(m.Node).addr)
		}
	}
	return addrs
}

// reachablePeers returns the nodes that p can ask, by whether they are recovering.
func (p *proc) reachablePeers() (intact, recovering []wire.NodeID) {
	for _, q := range p.w.procs {
		switch {
		case q == p || !p.reachesBothWays(q):
		case q.lossState.recovering>>1&1 == 0:
			intact = append(intact, q.id)
		default:
			recovering = append(recovering, q.id)
		}
	}
	return intact, recovering
}

// reachesIntactQuorum reports whether enough intact peers could answer p for a recovery. Any configuration counts,
// because the nodes may not know the newest.
func (p *proc) reachesIntactQuorum() bool {
	var peers nodeSet
	intact, _ := p.reachablePeers()
	for _, id := range intact {
		peers = peers.with(id)
	}
	o := p.w.oracles[0]
	return slices.ContainsFunc(o.configs, func(m wire.Membership) bool { return o.isRecoveryQuorum(peers, &m) })
}

// reachesLedQuorum reports whether the manual promises that p sets a damaged log aside by itself: a recovery quorum of the
// present members is intact in every group, and has a leader.
func (p *proc) reachesLedQuorum() bool {
	c := paxos.Config{Quorums: p.w.k.Quorums}
	led := 0
	for _, m := range p.w.oracles[0].newest().Members {
		c.Nodes = append(c.Nodes, m.Node)
		q := p.w.proc(m.Node)
		if !p.reachesBothWays(q) || q.lossState.recovering != 0 {
			continue
		}
		if leader := q.reps[0].d.Status().Leader; leader != 0 && leader != p.id {
			led++
		}
	}
	return led >= c.HealQuorum()
}

// noteLogSetAside is called when a starting node gives up its log. Without an operator's word, it may do so only if it
// has lost data and can recover. Otherwise the log may be needed for a repair (docs/reference/faults.md F24).
func (p *proc) noteLogSetAside() {
	if p.rejoin {
		return
	}
	if !p.lossState.lostData && !p.lossState.repairable && !p.disk.mem.Bad() {
		p.w.fail("S15", p.id, 0, "sets its intact log aside")
	}
	if !p.reachesIntactQuorum() {
		intact, recovering := p.reachablePeers()
		p.w.fail("S15", p.id, 0, "sets its log aside without a recovery quorum: it reaches the intact nodes %v and "+
			"the recovering nodes %v", intact, recovering)
	}
	p.w.counts["logs set aside unattended"]++
	p.markDataLoss()
}

// restartOnFlippedBit restarts a node with a flipped bit in the middle of its log, whether or not other nodes are damaged
// too (docs/reference/faults.md F24). If the node keeps the log, the operator repairs it from a copy.
func (n *nemesis) restartOnFlippedBit(p *proc) {
	w := n.w
	p.crash(false)
	p.after(w.between(0, 600*time.Millisecond), func() {
		// Peers whose damage has not shown yet would rightly be taken for intact.
		misled := p.reachesIntactQuorum() && n.cannotLoseData(p)
		places := p.provenRecords()
		if n.over || w.relaxed() || p.hasDamage() || misled || len(places) == 0 {
			p.restartWithin(0)
			return
		}
		at := pick(w.rng, places...)
		name, offset := filepath.Join(p.disk.wal, filepath.Base(at.file)), at.from+w.rng.Int64N(at.to-at.from)
		flip := func(b []byte) []byte { b[offset] ^= 1; return b }
		w.note(p.id, 0, "bit flipped", uint64(offset), 0, 0)
		p.disk.clearFaults()
		p.disk.mem.Corrupt(name, flip)
		p.lossState.repairable = true
		p.start(false)
		p.lossState.repairable = false
		if !p.lossState.lostData {
			p.disk.mem.Corrupt(name, flip)
			w.counts["logs kept for a repair"]++
			return
		}
		w.after(w.between(0, 4*(w.k.Tick+w.k.Delay)), func() { // a rolling restart goes on to the next node
			if q := w.anyProc(); !n.over && q != p && q.d != nil {
				n.restartOnFlippedBit(q)
			}
		})
	})
}

// restartWithoutAccess restarts a node whose snapshots or log segments have the wrong owner, which the operator then
// corrects. Nothing is damaged, so the node must keep its log.
func (n *nemesis) restartWithoutAccess(p *proc) {
	if p.hasDamage() {
		return
	}
	p.crash(false)
	d := p.disk
	d.denied = pick(n.w.rng, d.snap+"/snap-", d.snap+"/snap-", d.wal+"/seg-")
	p.start(false)
	d.denied = ""
}

// place is a range of bytes in a log segment.
type place struct {
	file     string
	from, to int64
}

// provenRecords returns the records that another write follows in the same file, which proves that they were durable.
// It returns none if the log is damaged already.
func (p *proc) provenRecords() (places []place) {
	var last place
	_, err := wal.InspectFS(p.disk.mem, p.disk.wal, func(e *wal.Entry) error {
		if last.file == e.File && e.Offset > last.to {
			places = append(places, last)
		}
		last = place{e.File, e.Offset, e.Offset + int64(e.Record.Frame.Len())}
		return nil
	})
	if err != nil {
		return nil
	}
	return places
}
