package sim

import (
	"bytes"
	"cmp"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine/internal/inspect"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/wire"
)

// This file runs the last phase of a schedule. The faults stop, a random quorum stays up, and the cluster must make
// progress within fixed time limits.

// endFaults stops injecting faults and checks the liveness properties. A minority of nodes may stay down, or keep a
// stalled disk, for the rest of the schedule.
func (w *world) endFaults() {
	w.note(0, 0, "the faults end", 0, 0, 0)
	w.nemesis.over, w.allReachable = true, true
	w.net.calm = true
	w.net.heal()
	w.sampleFeatures()
	w.retireUnrecoverable()
	toLose := w.rng.IntN(w.k.spare() + 1)
	if w.awaitsBootstrap() {
		toLose = 0 // an initial member that missed the bootstrap may need an answer from every peer
	}
	order := w.rng.Perm(len(w.procs))
	for i, at := range order { // often move the leader to the front, among the nodes that stay down
		if p := w.procs[at]; p.leads() && w.chance(2) {
			order[0], order[i] = order[i], order[0]
		}
	}
	for _, at := range order {
		p := w.procs[at]
		p.clearFaults()
		if p.lost {
			continue
		}
		if toLose > 0 && w.tolerates(p) {
			p.lost, toLose = true, toLose-1
		}
		p.resume()
		// Do not leave a joining node running with a hang. The leader would wait for it for an hour, so the operator
		// stops it instead.
		halfAlive := p.lost && p.d != nil && !p.joining()
		switch {
		case halfAlive && w.chance(4):
			p.hungUntil = int64(1 << 62)
			w.injected("state machines hung for ever")
		case halfAlive && w.chance(2):
			p.stalledUntil = int64(1 << 62) // the process stays up, but its disk hangs forever
			w.injected("disks stalled for ever")
		case p.lost:
			p.runID++ // cancel any pending restart
			if p.d != nil {
				p.crash(false)
			}
			w.injected("nodes lost for ever")
		default:
			if p.d == nil {
				p.start(false)
			}
		}
		p.poke()
	}
	// Sometimes leave only some links up.
	partial := !w.needsAllLinks() && !w.awaitsBootstrap() && len(w.procs) > 2 &&
		(w.chance(3) || w.features&recoveringNode != 0) && w.net.partial()
	w.linksGone = partial
	// Keep the clients busy in only half of the schedules. Recovery must be tested under load, but load makes the
	// simulation much slower.
	w.clientsActive = w.chance(2) && w.linksOutrunClients()
	// Messages that are still in flight count as part of the fault phase.
	w.runUntil(max(w.net.last, w.now+int64(100*time.Millisecond)), nil)
	w.awaitRecovery()
	w.awaitConnections()
	w.faultsOver, w.clientsActive = true, true
	w.checkHungLeader()
	if partial {
		w.checkProgress("L2", 12)
		w.net.heal()
	}
	w.checkProgress("L1", 4)
	w.checkChangesEnd()
	w.checkChangeSucceeds()
	w.checkStalledLeader()
	w.checkReplies()
	w.checkCallsEnd()
	w.checkCaughtUp()
	w.checkAddresses()
	w.checkCatchUpEnds()
	w.checkRoomForClients()
	w.checkCaughtUp() // a node restarts if the version has risen beyond its build meanwhile
}

// awaitConnections runs for the time that L1 adds after a start.
func (w *world) awaitConnections() {
	w.clientsActive = false
	w.runUntil(max(w.now, w.connectedBy()), nil)
}

// connectedBy returns when the node that started last stops waiting for its handshakes, and for a voter that stays silent.
func (w *world) connectedBy() int64 {
	wait := 8 * w.k.RoundTrip
	absent := w.linksGone || slices.ContainsFunc(w.procs, func(p *proc) bool { return p.lost || p.d == nil && p.hasVoted() })
	// A node on an empty directory may exchange no frames until its peers have a leader.
	empty := slices.ContainsFunc(w.procs, func(p *proc) bool { return p.d != nil && p.lossState.unaware })
	// A node that is left on an outdated build fails the handshake, although its port accepts connections.
	outdated := slices.ContainsFunc(w.procs, func(p *proc) bool { return p.d != nil && p.lost && p.outdated() })
	silent := w.k.silentOutages && absent
	if empty || outdated || silent {
		wait = 3 * time.Second * 100 / 95 // by the slowest clock
	}
	return w.lastStart + int64(wait)
}

// linksOutrunClients reports whether a link carries more than the clients write. Only then can a node catch up under load.
func (w *world) linksOutrunClients() bool { return w.k.Bandwidth == 0 || w.k.Bandwidth > 1e6 }

// needsAllLinks reports whether a node is down for good or has lost data. A node that has lost data must reach a
// majority of the voters to recover, even if it is only a read replica.
func (w *world) needsAllLinks() bool {
	return slices.ContainsFunc(w.procs, func(p *proc) bool {
		return p.lost || p.needsPeers() || p.lossState.olderCopy
	})
}

// allUp reports whether every node is running, except those that are permanently down. A node can still crash shortly
// after the fault phase, from a fault that was armed earlier.
func (w *world) allUp() bool {
	return !slices.ContainsFunc(w.procs, func(p *proc) bool { return p.d == nil && !p.lost })
}

// partial cuts most links but leaves at least one node connected to a quorum (docs/reference/faults.md F4). The
// remaining links form a star, a star with random extra links, or a chain. In a star only the center reaches a quorum,
// so a leader on any other node has to step down.
//
// The center must be able to lead every group. partial reports whether there is such a node.
func (n *network) partial() bool {
	k, size := &n.w.k, len(n.w.procs)
	order, kind := slices.Clone(n.w.procs), n.w.rng.IntN(3)
	n.w.rng.Shuffle(size, func(i, j int) { order[i], order[j] = order[j], order[i] })
	center := slices.IndexFunc(order, (*proc).mayLeadAll)
	if center < 0 {
		return false
	}
	order[0], order[center] = order[center], order[0]
	if kind == 1 && (k.Changes || len(k.Auxiliary) > 0 || k.Quorums != paxos.Quorums{}) {
		kind = 0 // use a star, because a chain connects only a majority, which may not be a quorum here
	}
	n.w.injected("partial connectivity at the end")
	for i := range size {
		for j := range i {
			up := j == 0
			switch kind {
			case 1:
				up = i-j <= (size/2+1)/2 // the middle node of the chain reaches a majority
			case 2:
				up = j == 0 || n.w.chance(3)
			}
			a, b := order[i].id-1, order[j].id-1
			n.cut[a][b], n.cut[b][a] = !up, !up
		}
	}
	return true
}

// mayLeadAll reports whether p is eligible to lead every group, whether or not the pending membership changes take
// effect.
func (p *proc) mayLeadAll() bool {
	for _, o := range p.w.oracles {
		if slices.ContainsFunc(o.needed(), func(m wire.Membership) bool { return !m.Has(p.id) }) ||
			slices.ContainsFunc(o.openRequests(), func(q *request) bool { return q.Remove == p.id }) {
			return false
		}
	}
	return !p.auxiliary()
}

// timeout returns the longest possible election timeout, as measured by the slowest clock.
func (w *world) timeout() time.Duration {
	return time.Duration(float64(2*w.k.ElectionTicks) * float64(w.k.Tick) / 0.95)
}

// grownTimeout is like timeout, but allows for the elections without progress that have lengthened it so far.
func (w *world) grownTimeout() time.Duration {
	ticks := w.k.ElectionTicks
	for _, p := range w.procs {
		for i := 0; p.d != nil && i < len(p.reps); i++ {
			ticks = max(ticks, p.reps[i].d.Status().ElectionTicks)
		}
	}
	return w.timeout() * time.Duration(ticks/w.k.ElectionTicks)
}

// checkProgress checks that every group chooses a new slot within the given number of election timeouts. The property
// is L1 if all links are up, and L2 otherwise. L2 allows more time, because leadership may first have to move to a node
// that is up to date and can reach a quorum.
func (w *world) checkProgress(property string, timeouts int) {
	begun := w.now
	for _, o := range w.oracles {
		o.begun = o.prefix
	}
	stuck := func(o *oracle) bool { return o.prefix == o.begun }
	limit := time.Duration(timeouts)*w.grownTimeout() + 40*(w.k.Delay+w.k.Sync+w.k.Turn+w.k.Apply)
	limit += time.Duration(w.replayBacklog()) * w.k.Apply
	limit += 2 * w.undecidedTransfer() // a new leader gets these values in promises, and sends them again
	if w.k.Mode == paxos.ModeBasic {   // Allow for several proposers backing off in turn, and for filling holes.
		limit += time.Duration(400+8*w.k.HoleTicks) * w.k.Tick
	}
	if w.k.Mode == paxos.ModeFast { // allow for filling holes one at a time
		limit += time.Duration(8*(w.k.HoleTicks+w.k.RetransmitTicks)) * w.k.Tick
	}
	restarts := 0 // limited, so that a crash loop fails the check
	for {
		var applied []map[wire.NodeID]wire.Slot
		for _, o := range w.oracles {
			applied = append(applied, o.appliedBy(o.workingVoter))
		}
		tornTails := w.counts["unfinished writes discarded"]
		deadline := max(w.now, w.connectedBy()) + int64(limit) // a node may have restarted since the faults ended
		if w.runUntil(deadline, func() bool { return !slices.ContainsFunc(w.oracles, stuck) }) {
			return
		}
		if w.counts["unfinished writes discarded"] > tornTails && restarts < len(w.procs) {
			restarts++
			w.awaitRecovery() // a fault that was armed earlier has restarted a node, which waits for absent members again
			continue
		}
		for i, o := range w.oracles {
			// The quorum may need a node that replays its log, with a read of the disk for each slot.
			// It may also need a snapshot, whose sender retries far more slowly than elections take.
			sending := o.sendsSnapshot() && w.now-begun < int64(10*inspect.TransferRetry)
			if stuck(o) && !o.voterAppliedSince(applied[i]) && !sending {
				w.fail(property, 0, o.prefix, "group %d: nothing was chosen for %v after the faults had stopped: %s", o.g,
					time.Duration(w.now-begun), w.roles())
			}
		}
	}
}

// undecidedTransfer returns how long a link takes to carry the votes that a working node holds above its chosen prefix.
func (w *world) undecidedTransfer() time.Duration {
	if w.k.Bandwidth == 0 {
		return 0
	}
	var most int64
	for _, p := range w.procs {
		if !w.working(p) {
			continue
		}
		var bytes int64
		for _, r := range p.reps {
			bytes += r.d.Status().AheadBytes
		}
		most = max(most, bytes)
	}
	return time.Duration(most) * time.Second / time.Duration(w.k.Bandwidth)
}

// sendsSnapshot reports whether a working node sends a snapshot while a working voter lags.
func (o *oracle) sendsSnapshot() bool {
	sends := func(p *proc) bool { return o.w.working(p) && p.reps[o.g-1].d.Transfers() > 0 }
	lags := func(p *proc) bool { return o.workingVoter(p) && p.reps[o.g-1].applied < o.prefix }
	return slices.ContainsFunc(o.w.procs, sends) && slices.ContainsFunc(o.w.procs, lags)
}

// workingVoter reports whether p works, and the group may need its vote.
func (o *oracle) workingVoter(p *proc) bool {
	return o.w.working(p) && slices.ContainsFunc(o.needed(), func(m wire.Membership) bool { return m.Has(p.id) })
}

// appliedBy returns the last slot that each of the selected nodes has applied. They must be running.
func (o *oracle) appliedBy(selected func(*proc) bool) map[wire.NodeID]wire.Slot {
	applied := map[wire.NodeID]wire.Slot{}
	for _, p := range o.w.procs {
		if selected(p) {
			applied[p.id] = p.reps[o.g-1].applied
		}
	}
	return applied
}

// voterAppliedSince reports whether a working voter has got beyond its slot in an earlier result of appliedBy. A sum over
// the voters would fall when one of them stops, and hide the progress of the others.
func (o *oracle) voterAppliedSince(before map[wire.NodeID]wire.Slot) bool {
	for id, slot := range o.appliedBy(o.workingVoter) {
		if slot > before[id] {
			return true
		}
	}
	return false
}

// replayBacklog returns the number of slots that must be applied before every group has a node that may propose. It is
// 0 unless all voters of a group lag by more than ApplyLagMax slots or ApplyBacklog bytes, as they do after a restart
// without a snapshot.
func (w *world) replayBacklog() (slots wire.Slot) {
	for i, o := range w.oracles {
		least := o.prefix
		for _, p := range w.procs {
			if w.working(p) && !p.auxiliary() && o.newest().Has(p.id) {
				least = min(least, p.reps[i].replayBacklog())
			}
		}
		slots = max(slots, least)
	}
	return slots
}

// replayBacklog returns how many slots the replica may have to apply before it can propose.
func (r *replica) replayBacklog() wire.Slot {
	k := &r.p.w.k
	lag := r.o.prefix - min(r.o.prefix, r.applied)
	for _, u := range r.d.Usage() {
		if u.Name == "waiting to be applied, bytes" && u.Used > k.Limits.ApplyBacklog && k.Limits.ApplyBacklog > 0 {
			return lag
		}
	}
	return lag - min(lag, wire.Slot(k.ApplyLagMax))
}

// checkStalledLeader checks that a leader whose disk hangs forever loses leadership, even though it still sends
// heartbeats (L4).
func (w *world) checkStalledLeader() {
	for _, p := range w.procs {
		if p.d == nil || p.stalledUntil <= w.now {
			continue
		}
		limit := 2*w.timeout() + time.Duration(float64(w.k.StallTicks)*float64(w.k.Tick)/0.95) + 2*w.k.Think
		if !w.runUntil(w.now+int64(limit), func() bool { return !p.leads() }) {
			w.fail("L4", p.id, 0, "still leads %v after its disk stalled", limit)
		}
	}
}

// checkHungLeader checks that a leader whose state machine hangs forever loses leadership (L4). It allows eight times
// the configured limit, because the engine waits longer after repeated hangs.
func (w *world) checkHungLeader() {
	for _, p := range w.procs {
		if p.hungUntil <= w.now {
			continue
		}
		w.awaitSuccessors(p)
		limit := time.Duration(float64(8*w.k.hangTicks())*float64(w.k.Tick)/0.95) + 4*w.timeout()
		if !w.runUntil(w.now+int64(limit), func() bool { return !p.leads() }) {
			w.fail("L4", p.id, 0, "still leads %v after its state machine began to hang: %s", limit, w.roles())
		}
	}
}

// awaitSuccessors runs while p leads, until in each group a working voter has applied the slots that are chosen now. L4
// needs a state machine that is current, and the others may first have to replay their logs.
func (w *world) awaitSuccessors(p *proc) {
	for _, o := range w.oracles {
		chosen := o.prefix
		current := func(q *proc) bool { return o.workingVoter(q) && q.reps[o.g-1].applied >= chosen }
		w.runUntil(w.now+int64(time.Minute), func() bool { return !p.leads() || slices.ContainsFunc(w.procs, current) })
	}
}

func (w *world) roles() (s string) {
	for _, p := range w.procs {
		if p.d == nil {
			s += "down "
			continue
		}
		for _, r := range p.reps {
			st := r.d.Status()
			s += st.Role.String() + "@" + st.Ballot.String() + " "
		}
	}
	return s
}

// checkReplies checks that every client request completes (L6).
func (w *world) checkReplies() {
	w.clientsActive = false
	ended := func() bool {
		return !slices.ContainsFunc(w.clients, func(c *client) bool { return len(c.ops) > 0 })
	}
	if !w.runUntil(w.now+int64(time.Minute), ended) {
		for _, c := range w.clients {
			for _, op := range c.ops {
				w.fail("L6", c.guess, c.o.prefix,
					"client %d has no reply to block %d of session %d after %v and %d attempts: %s", c.id, op.first,
					op.session,
					time.Duration(w.now-op.since), op.attempt, w.roles())
			}
		}
	}
}

// checkRoomForClients checks that requests for which no client waits do not fill a node for good (L6). On slow links,
// abandoned attempts and the node's own read barriers outlast the replies, and the node would refuse the final scan.
func (w *world) checkRoomForClients() {
	full := func(p *proc) bool {
		return w.working(p) && w.member(p) && !p.auxiliary() && slices.ContainsFunc(p.reps, (*replica).isBusy)
	}
	for deadline := w.now + int64(time.Minute); ; w.runUntil(w.now+int64(100*time.Millisecond), nil) {
		i := slices.IndexFunc(w.procs, full)
		if i < 0 {
			return
		}
		if w.now > deadline {
			w.fail("L6", w.procs[i].id, 0, "still holds requests that no client waits for")
		}
	}
}

// isBusy reports whether the replica's requests take half of their limit, or it refuses a scan for lack of room.
func (r *replica) isBusy() (busy bool) {
	halfFull := func(u inspect.Usage) bool { return u.Name == "clients waiting, bytes" && u.Used > u.Max/2 }
	if slices.ContainsFunc(r.d.Usage(), halfFull) {
		return true
	}
	r.scan(func(a *wire.Answer) { busy = a.Status == wire.StatusBusy })
	r.p.poke()
	return busy
}

// scan reads the replica's entire state at once, outside the schedule.
func (r *replica) scan(answered func(*wire.Answer)) {
	r.d.Ask(kv.AppendQueryScan(nil, 0, 0, true), wire.QueryStale, answered)
	for r.d.ApplyDue() {
		r.d.Apply()
	}
}

// checkCaughtUp checks that every node with a working disk reaches the same slot (L5, L7). This includes a node that is
// briefly down because an earlier fault took effect after the fault phase.
func (w *world) checkCaughtUp() {
	same := func() bool {
		for _, p := range w.procs {
			if working := w.working(p); !working && !p.lost || working && p.behind() != nil {
				return false
			}
		}
		return w.engagedReplica() == nil
	}
	if !w.runWhileApplying(same) {
		for _, p := range w.procs {
			if !w.working(p) {
				if !p.lost {
					w.fail("L5", p.id, 0, "did not restart: %s", w.roles())
				}
				continue
			}
			if r := p.behind(); r != nil {
				w.fail("L5", p.id, r.applied, "group %d is still at slot %d, but the chosen prefix is %d: %s %+v",
					r.o.g, r.applied, r.o.prefix, w.roles(), r.d.Status())
			}
		}
		if r := w.engagedReplica(); r != nil {
			w.fail("L9", r.p.id, r.o.prefix,
				"group %d: all nodes are up, but auxiliaries still hold votes or are asked to vote: %s %+v", r.o.g,
				w.roles(), r.d.Status())
		}
	}
}

// runWhileApplying waits a minute for done. The smallest queues and the duels of mode basic work off a backlog more
// slowly, so they get up to three minutes while slots are still being applied.
func (w *world) runWhileApplying(done func() bool) bool {
	l := &w.k.Limits
	smallBudget := l.Memory != 0 && l.Memory <= 64<<10 // each part of such a budget is a queue of a few KiB
	smallQueues := min(l.SyncBacklog, l.ApplyBacklog, int64(l.PeerBytes)) <= 4<<10 || smallBudget
	if w.k.Mode != paxos.ModeBasic && !smallQueues {
		return w.runUntil(w.now+int64(time.Minute), done)
	}
	applied := func() (sum wire.Slot) {
		for _, o := range w.oracles {
			for _, slot := range o.appliedBy(w.working) {
				sum += slot
			}
		}
		return sum
	}
	for begun := w.now; w.now-begun < int64(3*time.Minute); {
		before := applied()
		if w.runUntil(w.now+int64(20*time.Second), done) {
			return true
		}
		if w.now-begun >= int64(time.Minute) && applied() == before {
			break
		}
	}
	return false
}

// engagedReplica checks that auxiliary nodes are idle while all nodes are up (L9). It returns an auxiliary replica that
// still holds votes, or a leader that still asks auxiliary nodes to vote. It returns nil if there is neither.
func (w *world) engagedReplica() *replica {
	if len(w.k.Auxiliary) == 0 || !w.allWorking() {
		return nil
	}
	for _, p := range w.procs {
		for _, r := range p.reps {
			if st := r.d.Status(); st.Engaged || st.Auxiliary && st.LogBytes > 0 {
				return r
			}
		}
	}
	return nil
}

// checkCatchUpEnds checks that catch-up traffic stops (L7): snapshot transfers finish, and up-to-date nodes stop
// fetching slots. The wait also gives nodes time to trim their logs up to the last installed snapshot.
func (w *world) checkCatchUpEnds() {
	sent := func() bool {
		return !w.allWorking() || !slices.ContainsFunc(w.procs, func(p *proc) bool {
			return slices.ContainsFunc(p.reps, func(r *replica) bool { return r.d.Transfers() > 0 })
		})
	}
	// A sender gives up on a silent peer after 15 s, and on a file that has decayed after 11 attempts of up to 2.5 s
	// each (see restartsMax in package snapshotter).
	if !w.runUntil(w.now+int64(30*time.Second), sent) {
		w.fail("L7", 0, 0, "a snapshot is still being sent to a node that has caught up")
	}
	// A node that is stuck fetching slots would cause Learn frames every RetransmitTicks. So wait for a longer period
	// in which none is sent. Try several periods, because a removed node or a client's retry can still cause a
	// legitimate fetch.
	while := 3*time.Duration(float64(w.k.RetransmitTicks)*float64(w.k.Tick)/0.95) + 6*(w.k.Delay+w.k.Turn+w.k.Sync)
	for until := w.now + max(int64(10*time.Second), 10*int64(while)); ; {
		learnFrames := w.learnFrames
		w.runUntil(w.now+int64(while), nil)
		if w.learnFrames == learnFrames {
			return
		}
		if w.now > until {
			w.fail("L7", 0, 0, "all nodes have caught up, but %d Learn frames were sent in the last %v",
				w.learnFrames-learnFrames, while)
		}
	}
}

// allWorking reports whether every node is up and has a working disk. If not, a snapshot transfer to the failed node
// may legitimately stay pending for a while.
func (w *world) allWorking() bool {
	return !slices.ContainsFunc(w.procs, func(p *proc) bool { return !w.working(p) })
}

// leads reports whether the node leads any group.
func (p *proc) leads() bool {
	return p.d != nil && slices.ContainsFunc(p.reps, func(r *replica) bool {
		role := r.d.Status().Role
		return role == paxos.Leader || role == paxos.Proposer
	})
}

// behind returns a replica of p that has not applied every chosen slot, or nil if there is none.
func (p *proc) behind() *replica {
	for _, r := range p.reps {
		if !r.member() {
			continue
		}
		if p.auxiliary() { // an auxiliary node does not learn values
			if r.d.Status().Suspect != "" && !p.w.mainLost() {
				return r
			}
			continue
		}
		if r.applied < r.o.prefix {
			return r
		}
		if st := r.d.Status(); p.w.k.Mode != paxos.ModeMulti && (st.Last > st.Chosen || st.InFlight > 0) {
			return r // a slot is still undecided
		}
	}
	return nil
}

func (w *world) working(p *proc) bool { return p.d != nil && max(p.stalledUntil, p.hungUntil) <= w.now }

// checkEnd compares the final state with the reference model (S11) and checks for leftover files (S17).
func (w *world) checkEnd() {
	w.linearizable()
	for _, o := range w.oracles {
		o.checkDurability()
		w.counts["slots"] += int(o.prefix)
	}
	for _, p := range w.procs {
		if !w.working(p) || !w.member(p) {
			continue
		}
		for _, r := range p.reps {
			if p.auxiliary() {
				w.checkStateless(r)
			} else if r.member() {
				w.compareState(r)
			}
		}
		w.checkFiles(p)
	}
}

// compareState scans a replica's entire state and compares it with the reference model.
func (w *world) compareState(r *replica) {
	rows, want, id, m := 0, -1, r.p.id, &r.o.model
	r.scan(func(a *wire.Answer) {
		page, err := kv.DecodeScanPage(a.Body)
		want = m.rows(a.Slot)
		for err == nil {
			row, ok := page.Next()
			if !ok {
				err = page.Err()
				break
			}
			if bytes.HasPrefix(row.Key, []byte("\xff\xff")) { // receipts
				continue
			}
			rows++
			v := m.at(string(row.Key), a.Slot)
			if row.Present != v.present || row.Version != v.version || row.Slot != v.slot ||
				string(row.Value) != v.value {
				w.fail("S11", id, a.Slot, "key %s is %+v, expected %+v", row.Key, row, v)
			}
		}
		if err != nil || a.Status != wire.StatusOK || page.NextRow != 0 {
			w.fail("S11", id, a.Slot, "scan: %v %v", a.Status, err)
		}
		if a.Slot < r.o.acked {
			w.fail("S11", id, a.Slot, "the final state lacks acknowledged slot %d", r.o.acked)
		}
	})
	if rows != want {
		w.fail("S11", id, 0, "%d keys, expected %d", rows, want)
	}
}

// checkFiles checks that a node keeps no unneeded files (S17):
//
//   - The oldest log segment must hold a slot above its group's trim mark, unless the segment was still being written
//     when the last mark was recorded.
//   - There may be wal.SparesDefault spare segments, and as many again from a log that was set aside.
//   - Each group may have three snapshots and two partial ones.
func (w *world) checkFiles(p *proc) {
	d, oldest, needed := p.disk, "", false
	segments, marked := 0, 0 // marked is the number of the segment that holds the latest trim record
	marks := make([]wire.Slot, w.k.Groups)
	last := ""
	_, err := wal.InspectFS(d.mem, d.wal, func(e *wal.Entry) error {
		if e.File != last {
			segments, last = segments+1, e.File
		}
		oldest = cmp.Or(oldest, e.File)
		r, ok := witness(e.Record.Frame.Bytes())
		switch {
		case ok && r.kind == wire.KindRecTrim && r.slot > marks[r.group-1]:
			marks[r.group-1], marked = r.slot, segments
		case ok && e.File == oldest && (r.kind != wire.KindRecPromise || r.single) && r.kind != wire.KindRecTrim &&
			r.slot > d.known[r.group-1].trim:
			needed = true
		}
		return nil
	})
	if err != nil && (p.lossState.newLoss || p.disk.mem.Bad()) {
		return // an injected fault damaged the log, so a refusal is expected
	}
	if err != nil {
		w.fail("S15", p.id, 0, "its log would be refused: %v", err)
	}
	if marked > 2 && !needed {
		w.fail("S17", p.id, 0, "segment %s is obsolete but was not removed", oldest)
	}
	spares, aside, snaps, copies := 0, 0, 0, 0
	names := append(w.list(p, d.wal), w.list(p, d.snap)...)
	for _, name := range names {
		_, _, snap := snapshot.ParseName(name)
		switch {
		case strings.HasPrefix(name, "spare-") && filepath.Ext(name) == ".lost":
			aside++
		case strings.HasPrefix(name, "spare-"):
			spares++
		case snap:
			snaps++
		case filepath.Ext(name) == ".part" || filepath.Ext(name) == ".tmp":
			copies++
		}
	}
	if g := w.k.Groups; max(spares, aside) > wal.SparesDefault || snaps > 3*g || copies > 2*g {
		w.fail("S17", p.id, 0, "%d spare segments and %d set aside (limit %d each), %d snapshots (limit %d), "+
			"%d partial snapshots (limit %d): %q",
			spares, aside, wal.SparesDefault, snaps, 3*g, copies, 2*g, names)
	}
}

func (w *world) list(p *proc, dir string) []string {
	names, err := p.disk.mem.List(dir)
	if err != nil {
		w.fail("S17", p.id, 0, "%v", err)
	}
	return names
}
