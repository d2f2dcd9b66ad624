package paxos

import (
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// This file tracks the replica's disk, and tells a disk that hangs from one that is as slow as the others. A node whose
// disk hangs must not lead (docs/reference/faults.md F22). If all disks are slow, no successor would do better, so the
// timeouts follow the measured time of a write. Safety does not depend on this file.

// disk tracks which of our records are durable.
//
// Invariant: durable <= lsn.
type disk struct {
	lsn     wire.LSN // LSN of the latest record
	durable wire.LSN
	moved   uint64 // tick of the last completed write, or of the first write issued after an idle period
	took    uint64 // duration of the last completed write, in ticks
	stalled bool   // durable has not advanced for StallTicks and slowTicks

	probe wire.LSN // LSN of the last record that was written only to measure the disk

	hadPromise bool // the log held a promise at the start
}

// mayBeEmpty reports whether a crash could leave the log without any record.
func (d *disk) mayBeEmpty() bool { return !d.hadPromise && d.durable == 0 }

// busy reports whether a record is waiting to become durable.
func (d *disk) busy() bool { return d.lsn != d.durable }

// waited returns the duration of the current write in ticks, or 0 if there is none.
func (d *disk) waited(now uint64) uint64 {
	if !d.busy() {
		return 0
	}
	return now - d.moved
}

// advance notes that the records up to lsn are durable, and reports whether the durable LSN increased.
func (d *disk) advance(lsn wire.LSN, now uint64) bool {
	if lsn > d.lsn {
		panic(fmt.Sprintf("BUG: paxos: record %d is reported durable, but only %d records were produced", lsn, d.lsn))
	}
	if lsn <= d.durable {
		return false
	}
	d.durable, d.took, d.moved, d.stalled = lsn, now-d.moved, now, false
	return true
}

// The Chain field of a HeartbeatAck, and the Stamp field of a Heartbeat in ModeBasic, hold these flags and, in its upper bits, the duration of a slow write in ticks.
const (
	behindBit    = 1 // see learner.behindFlag
	diskHungFlag = 2 // the disk has completed no write for diskHung election timeouts
	writeShift   = 8
)

// diskHung is generous, because writing a large snapshot can delay the log's writes. A leader that is adding a node with
// a hung disk aborts the change.
const diskHung = 100

// slowFactor is how many times longer than a quorum needs for a write a disk may take before it counts as stalled.
const slowFactor = 4

// diskReport returns the bits that describe our disk. They are 0 for a healthy disk.
func (x *env) diskReport() (bits uint32) {
	waited := x.disk.waited(x.now)
	if waited >= diskHung*uint64(x.c.ElectionTicks) {
		bits = diskHungFlag
	}
	return bits | uint32(min(x.slowWrite(max(waited, x.disk.took)), 1<<(32-writeShift)-1))<<writeShift
}

// slowWrite returns the duration of a write up to a limit, or 0 if the write was fast enough for the default timeouts.
func (x *env) slowWrite(ticks uint64) uint64 {
	if slowFactor*ticks <= uint64(x.c.StallTicks) {
		return 0
	}
	return min(ticks, diskHung*uint64(x.c.ElectionTicks))
}

// slowTicks returns slowFactor times the ticks in which the fastest phase 2 quorum completes a write, or 0 if that is less
// than StallTicks. A follower does not hear from the other followers, and assumes that their disks are like its own.
func (p *proposer) slowTicks() uint64 {
	var buffer [wire.NodesMax]uint64
	ticks, c, took := buffer[:0], p.members.current(), p.disk.took
	for i, peer := range p.peers {
		switch {
		case !c.nodes.has(i):
		case i == p.self || p.election.role != Leader && p.c.Mode != ModeBasic:
			ticks = append(ticks, took)
		case p.now-peer.heard < uint64(p.c.ElectionTicks):
			ticks = append(ticks, peer.writeTicks)
		}
	}
	if slices.Sort(ticks); len(ticks) < c.accept {
		return 0
	}
	return slowFactor * p.slowWrite(ticks[c.accept-1])
}

// isStall reports whether a disk counts as stalled if a write takes the given ticks.
func (p *proposer) isStall(ticks uint64) bool {
	return ticks >= uint64(p.c.StallTicks) && ticks >= p.slowTicks()
}

// checkDisk detects a stalled disk. Its node can still send heartbeats, but nothing that it accepts becomes durable.
func (r *Replica) checkDisk() {
	waited := r.disk.waited(r.now)
	if r.disk.stalled || !r.proposer.isStall(waited) || plant.Is(plant.StalledDiskLeads) {
		return
	}
	r.disk.stalled = true
	r.event(Event{Kind: EventDiskStall, Ballot: r.election.ballot})
	const why = "its disk stalls"
	if l := r.proposer.leading; l != nil {
		l.resign(resignation{reason: why, degraded: true})
	} else if r.election.role != Follower && r.election.role != Proposer {
		r.proposer.stepDown(why)
	}
}

// measureDisk writes one more record if the disk is idle after a slow write. That write may have been a single stall.
// Timeouts are derived from the last write, so they would stay long until the next, which may itself wait for one of them.
func (r *Replica) measureDisk() {
	if d := &r.disk; !d.busy() && r.slowWrite(d.took) != 0 && d.durable != d.probe {
		d.probe = r.acceptor.renew()
	}
}

// ProbeDisk makes an idle leader write a record. The replica sees only writes, so it would not notice that its disk hangs
// in a read, and the peer that needs the values would wait until a client writes.
func (r controls) ProbeDisk() {
	r.begin()
	if r.proposer.leading != nil && !r.disk.busy() {
		r.acceptor.renew()
	}
}
