// Package handover decides when a degraded leader transfers its leadership. A Watch measures the node for a Judge, which
// has no clock, goroutine, lock or I/O. Safety depends on neither. docs/internals/handover.md explains the design.
//
// In each step, every voter measures how long the votes of a quorum take to reach it, and reports that commit time to
// the others. A leader hands over once its commit time is much longer than both its own best and a peer's.
package handover

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/paxbench/paxbench/internal/units"
	"github.com/paxbench/paxbench/wire"
)

// Interval is the usual mean time between two steps.
const Interval = 200 * time.Millisecond

// Numbers of samples. Noise that hits all nodes alike hardly ever spoils most of one node's samples and spares another's.
const (
	window = 15 // samples that a series keeps
	most   = 12 // slow samples that cause a move
	few    = 3  // slow samples that start a trial, and the fewest from which a median is taken
)

// leastGain is the smallest gain in latency that is worth a transfer.
const leastGain = 5 * time.Millisecond

// muchSlower returns the time beyond which a node is much slower than d.
func muchSlower(d time.Duration) time.Duration { return 2*d + leastGain }

// Sample is what a node has measured since its previous step.
type Sample struct {
	Now    int64         // monotonic nanoseconds
	Peers  []wire.NodeID // the other voters that can lead
	Quorum int           // votes that choose a value
	Leads  bool          // the node leads a group
	Moved  bool          // it has handed over a group

	Wrote bool
	Write time.Duration // the mean time of a write of the log, if Wrote is set
	Late  time.Duration // how long this step has waited for a CPU
	CPU   time.Duration // CPU time that the process has used, per second
	Limit time.Duration // CPU time that it may use per second, or 0 if there is no limit
	Rate  float64       // bytes per second that it has sent to its clients and over its busiest link

	Backlogged bool // commands have waited for room in the log's queue, or for memory
}

// Verdict tells a node to hand over the groups that it leads.
type Verdict struct {
	Successors []wire.NodeID // nearest first; empty if the node keeps its groups
	Reason     string
}

// Judge holds one node's view of the voters' speeds.
type Judge struct {
	interval time.Duration
	since    int64 // when the Judge was created
	now      int64 // when the latest step began
	peers    []peer

	machine   machine
	commits   history
	diskWaits series // the samples of commits that this node's own disk has set, and 0 for the others
	own       Report // the fields that are the same for all peers
	led       int    // steps in a row in which this node has led
	padded    int    // steps in a row in which it has padded its reports
	unpadded  int    // steps in a row in which it has not

	trial      trial
	selfTest   selfTest
	hold       hold
	quarantine int // healthy steps that this node needs after a handover or a stall, before it may be given leadership
	displaced  displaced

	verdict Verdict
	moving  int // steps for which further transfers still belong to the last move
}

// New returns the Judge of a node that calls Step about once in each interval.
func New(now int64, interval time.Duration) *Judge { return &Judge{interval: interval, since: now} }

// Receive takes a report that has arrived at time now. It ignores a node that is not in Sample.Peers.
func (j *Judge) Receive(from wire.NodeID, r Report, now int64) {
	p := j.peer(from)
	if p == nil || p.stale(r, now, j.interval) {
		return
	}
	if r.Moved && !p.last.Moved {
		j.hold.start(p.commits.median())
		j.displaced.handedOver(from)
	}
	if r.Leads && !p.last.Leads {
		j.displaced.elected(from)
	}
	p.receive(r, now, j.since)
}

func (j *Judge) peer(id wire.NodeID) *peer {
	if i := slices.IndexFunc(j.peers, func(p peer) bool { return p.id == id }); i >= 0 {
		return &j.peers[i]
	}
	return nil
}

// Report returns the report to send to one of Sample.Peers after a step.
func (j *Judge) Report(to wire.NodeID, now int64) Report {
	p := j.peer(to)
	r := j.own
	r.Stamp = now
	r.Echoes = p.heard
	r.Echo = p.last.Stamp
	r.Held = time.Duration(now - p.heardAt)
	if p.full() {
		r.Padding = 0
	}
	return r
}

// Degraded returns the peers that must not be given leadership.
func (j *Judge) Degraded() (ids []wire.NodeID) {
	for i := range j.peers {
		if p := &j.peers[i]; p.last.Degraded {
			ids = append(ids, p.id)
		}
	}
	return ids
}

// Displaced returns the first of the displaced leaders that is healthy again, or 0 if its clients would gain little from
// its return. They probably run near that peer, and now pay for the round trip to this node.
func (j *Judge) Displaced() wire.NodeID {
	for _, id := range j.displaced.before(self) {
		p := j.peer(id)
		if p == nil || !p.measured || p.last.Degraded {
			continue
		}
		if p.trips.best+j.commits.best <= p.commits.rank(0)+leastGain {
			return 0
		}
		return id
	}
	return 0
}

// cloggedSteps is the longest delay of a leader's reports that leaves enough time for a trial and a transfer.
const cloggedSteps = 7

// Clogged returns the peers whose connections must be replaced, each only once. If a link suddenly becomes slow, its
// connection may hold many seconds of data, which neither the request for a trial nor a Resign can overtake.
func (j *Judge) Clogged() (ids []wire.NodeID) {
	limit := cloggedSteps * j.interval
	switch {
	case j.trial.padding == 0:
		return nil
	case len(j.verdict.Successors) > 0: // no node leads while the Resign waits
		limit = few * j.interval
	case !slices.ContainsFunc(j.faster(few), func(p *peer) bool { return p.last.FastLinks }):
		return nil
	}
	for i := range j.peers {
		p := &j.peers[i]
		clogged := p.measured && max(p.last.Held, p.roundTrip-p.trips.best) > limit
		if clogged && !p.reconnected {
			p.reconnected = true
			ids = append(ids, p.id)
		}
	}
	return ids
}

// Step takes a sample, and decides whether this node hands over. It repeats a verdict while groups are left to move.
func (j *Judge) Step(s Sample) Verdict {
	j.now = s.Now
	j.setPeers(s.Peers)
	j.machine.add(&s)
	j.estimate(&s)
	j.noteLeadership(&s)
	j.backOff(&s)

	fast := j.commits.slowSamples() < few
	if fast {
		j.machine.usualCPU = j.machine.cpu.median()
		for i := range j.peers {
			j.peers[i].reconnected = false
		}
	}
	if fast || !s.Leads || j.hold.left > 0 {
		j.trial = trial{}
	} else {
		j.trial.step(!j.recovered() && len(j.faster(few)) > 0, s.Rate)
	}
	j.pad()
	groupsLeft := j.quarantine > 0 && j.own.Slow && len(j.verdict.Successors) > 0
	repeats := s.Leads && (j.moving > 0 || groupsLeft)
	if !repeats {
		j.verdict = j.decide()
	}
	return j.verdict
}

// setPeers drops this node's estimates if the voters have changed, because the distance to a quorum changes with them.
func (j *Judge) setPeers(ids []wire.NodeID) {
	if slices.EqualFunc(j.peers, ids, func(p peer, id wire.NodeID) bool { return p.id == id }) {
		return
	}
	j.commits = history{}
	peers := make([]peer, len(ids))
	for i, id := range ids {
		peers[i].id = id
		if p := j.peer(id); p != nil {
			peers[i] = *p
		}
	}
	j.peers = peers
}

// estimate records how long a commit would take if this node led. Its own disk is one vote among the others.
func (j *Judge) estimate(s *Sample) {
	type vote struct {
		took, queue time.Duration
		full        bool
	}
	votes := append(make([]vote, 0, wire.NodesMax), vote{took: j.machine.disk})
	for i := range j.peers {
		p := &j.peers[i]
		if trip, ok := p.sample(s.Now, j.interval); ok {
			if j.unpadded > window {
				p.floor = p.trips.rank(0)
			}
			votes = append(votes, vote{trip + p.last.Disk, max(trip-max(p.trips.best, p.floor), 0), p.full()})
		}
	}
	j.own.Disk = j.machine.disk
	j.own.HasCommit = len(votes) >= s.Quorum && j.machine.writes.n > 0
	if !j.own.HasCommit {
		j.commits.series = series{}
		return
	}
	slices.SortFunc(votes, func(a, b vote) int { return cmp.Compare(a.took, b.took) })
	last := votes[s.Quorum-1]
	j.own.Commit = max(last.took, s.Late)
	if s.Backlogged { // commands wait for the disk, even if the quorum does not
		j.own.Commit = max(j.own.Commit, j.machine.disk)
	}
	j.own.Queue = last.queue
	j.commits.add(j.own.Commit)
	if j.own.Commit == j.machine.disk {
		j.diskWaits.add(j.machine.disk)
	} else {
		j.diskWaits.add(0)
	}

	// The padding can make the other links slower than the leader's, whose steady queue must not pass the trial for them.
	padded := slices.DeleteFunc(votes, func(v vote) bool { return v.full })
	if len(padded) >= s.Quorum {
		j.own.Queue = max(j.own.Queue, padded[s.Quorum-1].queue)
	}
}

func (j *Judge) noteLeadership(s *Sample) {
	j.led++
	if !s.Leads {
		j.led = 0
	}
	j.moving = max(j.moving-1, 0)
	if s.Moved && j.moving == 0 {
		j.moving = window
		j.hold.start(j.commits.median())
		j.quarantine = window
		j.displaced.handedOver(self)
	}
	if j.led == 1 {
		j.displaced.elected(self)
	}
	j.displaced.step()
	j.own.Leads = s.Leads
	j.own.Moved = j.moving > 0
}

// backOff advances the hold and the quarantine.
func (j *Judge) backOff(s *Sample) {
	j.own.Slow = j.commits.slow()
	leaderSlow := j.own.Leads && j.own.Slow && !j.hold.improved(j.commits.median())
	linkSlow := false // a throttled follower's other links are idle, and look fast
	for i := range j.peers {
		if p := &j.peers[i]; p.last.Leads {
			stillSlow := p.last.Slow && !j.hold.improved(p.commits.median())
			leaderSlow = leaderSlow || stillSlow
			linkSlow = linkSlow || p.trips.slow() && !p.last.Slow
		}
	}
	outdone := len(j.faster(most)) > 0
	j.hold.step(leaderSlow)
	if j.quarantine > 0 {
		j.quarantine--
		if outdone || linkSlow {
			j.quarantine = window
		}
	}
	if s.Wrote && s.Write > max(few*j.interval, muchSlower(j.own.Commit)) { // idle groups cannot see a stall themselves
		j.quarantine = window
	}
	j.own.Degraded = outdone || j.quarantine > 0
}

// pad sets the fields of the report that belong to this node's trial and its peers' trials.
func (j *Judge) pad() {
	j.own.Request = j.trial.padding
	j.own.Padding = 0
	for i := range j.peers {
		j.own.Padding = max(j.own.Padding, j.peers[i].last.Request)
	}
	j.padded++
	if j.own.Padding == 0 {
		j.padded = 0
	}
	j.own.Padded = j.padded >= paddingSteps

	stuck := slices.ContainsFunc(j.peers, func(p peer) bool { return p.stuck })
	j.own.Padding = max(j.own.Padding, j.selfTest.step(stuck, j.own.Queue))
	j.own.FastLinks = j.selfTest.passed
	j.unpadded++
	if j.own.Padding != 0 {
		j.unpadded = 0
	}
}

// faster returns the healthy peers that outdo this node in at least the given number of its samples. A sample counts only if
// it is also much slower than this node's best period, so a steady distance never does.
func (j *Judge) faster(samples int) (peers []*peer) {
	if j.commits.slowSamples() < samples {
		return nil
	}
	for i := range j.peers {
		p := &j.peers[i]
		current := p.commits.n >= samples && time.Duration(j.now-p.heardAt) < few*j.interval
		limit := muchSlower(max(j.commits.best, p.commits.high())) + j.machine.loadDelay()
		if current && !p.last.Degraded && j.commits.above(limit) >= samples {
			peers = append(peers, p)
		}
	}
	return peers
}

func (j *Judge) decide() (v Verdict) {
	if j.hold.left > 0 {
		return v
	}
	peers := j.faster(most)
	if !j.diskBound() { // the peers' disks carry the same load, so they need no trial
		peers = slices.DeleteFunc(peers, func(p *peer) bool { return !j.trial.passed(p) })
	}
	if len(peers) == 0 || j.led < most || j.recovered() {
		return v
	}
	// The clients probably run near this node, so a write will cost them the round trip to the successor and its commit.
	cost := func(p *peer) time.Duration { return p.trips.best + p.commits.median() }
	slices.SortStableFunc(peers, func(a, b *peer) int { return cmp.Compare(cost(a), cost(b)) })
	for _, p := range peers {
		if cost(p) <= cost(peers[0])+leastGain {
			v.Successors = append(v.Successors, p.id)
		}
	}
	v.Reason = fmt.Sprintf("%s: it needs %s for a commit, and node %d needs %s", j.cause(),
		units.Duration(int64(j.commits.median())), peers[0].id, units.Duration(int64(peers[0].commits.median())))
	return v
}

// recovered reports whether the latest sample was fast. The load may have ended, so a trial would be too easy.
func (j *Judge) recovered() bool { return j.own.Commit <= muchSlower(j.commits.best) }

// diskBound reports whether this node's own disk explains most of its estimates.
func (j *Judge) diskBound() bool { return j.diskWaits.median() > j.commits.median()/2 }

// cause names the largest part of this node's estimates. A wait for the CPU comes first, since it lengthens the others.
func (j *Judge) cause() string {
	switch commit := j.commits.median(); {
	case j.machine.late.above(commit/3) >= window/3:
		return "it is short of CPU time"
	case j.diskBound():
		return "its disk is slow"
	}
	return "its links to a quorum are slow"
}
