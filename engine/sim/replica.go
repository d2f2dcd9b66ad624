package sim

import (
	"context"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/inspect"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// replica is one Paxos group's replica on a node. It is created again each time the node's process starts.
type replica struct {
	p       *proc
	o       *oracle // the group's oracle
	d       inspect.GroupDriver
	state   *kv.KV
	due     [stages]bool // for each stage, whether its next step is already scheduled
	applied wire.Slot    // highest applied slot, as last read from d
	retries bool         // whether the retry timer for snapshot transfers is running

	evicted    int64       // Status.EvictedBytes after the last loop iteration
	candidacy  wire.Ballot // the ballot that was in phase 1 after the last loop iteration, or 0
	trimmed    wire.Slot   // Status.Trimmed after the last loop iteration
	leaseReads uint64      // value of d.LeaseReads when it was last read

	answers   answers
	votesSeen map[wire.NodeID]wire.Slot // the highest slot in which each peer has sent it a vote

	slowUnderLease int // the last event in which the applier met a slow query while the lease held

	leaseRequests []leaseRequest         // lease requests that arrived since the last loop iteration
	grantedAt     map[leaseRequest]int64 // for each earlier lease request, the time at which the loop handled it
	preVotes      []wire.Ballot          // pre-votes that arrived since the last loop iteration
	// heldPreVotes lists the pre-votes that a joining node handled with no lease grant in force, and has not answered.
	heldPreVotes []wire.Ballot
	// inTurn is set while a loop iteration runs. A message that is sent at any other time comes from the syncer.
	inTurn bool

	calls   map[context.Context]context.CancelFunc // the calls of Group.Do that have not returned
	order   *callOrder
	epoch   wire.Ballot // epoch of the last job
	working bool        // that job is still running
}

func (p *proc) newReplicas() (reps []*replica) {
	for _, o := range p.w.oracles {
		reps = append(reps, &replica{p: p, o: o, calls: map[context.Context]context.CancelFunc{},
			votesSeen: map[wire.NodeID]wire.Slot{}})
	}
	return reps
}

// member reports whether the node is a voter or a read replica in the group's newest configuration.
func (r *replica) member() bool { return belongs(r.o.newest(), r.p.id) }

// poke schedules the replica's pending work, such as event loop iterations, applying slots and snapshot transfers.
func (r *replica) poke() {
	k, d := &r.p.w.k, r.d
	if !r.due[stageTurn] && d.TurnDue() {
		r.p.arm(r, stageTurn, k.Turn)
	}
	if !r.due[stageOutput] && d.FlushDue() {
		r.p.arm(r, stageOutput, k.Turn/4)
	}
	if !r.due[stageApply] && d.ApplyDue() {
		r.p.arm(r, stageApply, k.Apply)
	}
	if !r.due[stageReceive] && d.ReceiveDue() {
		r.p.arm(r, stageReceive, k.Sync)
	}
	if !r.due[stageJob] && d.JobDue() {
		r.p.arm(r, stageJob, 20*k.Sync)
	}
	if !r.due[stageQuery] && d.Queries() > 0 {
		r.p.arm(r, stageQuery, 4*(k.Sync+k.Apply))
	}
	if !r.due[stageTransfer] && d.TransferDue() {
		r.p.arm(r, stageTransfer, k.Turn)
	}
	if !r.due[stageDeadline] {
		if at, ok := d.Deadline(); ok {
			wait := float64(at-r.p.skew)/r.p.rate - float64(r.p.w.now)
			r.due[stageDeadline] = true
			r.p.w.step(time.Duration(max(wait, 0))+1, action{p: r.p, r: r, s: stageDeadline, runID: r.p.runID})
		}
	}
}

// checkBounds checks that every queue, buffer and table is within its limit (S17).
func (r *replica) checkBounds() {
	usage := r.d.Usage()
	for i := range usage {
		if u := &usage[i]; u.Used > u.Max || u.Used < 0 {
			r.p.w.fail("S17", r.p.id, r.applied, "group %d: %s: %d, at most %d", r.o.g, u.Name, u.Used, u.Max)
		}
	}
	if r.p.w.k.Limits.Memory != 0 {
		r.checkBudget()
	}
}

// checkBudget checks the node's memory budget (S17).
func (r *replica) checkBudget() {
	for _, u := range r.p.d.Usage() {
		if u.Used > u.Max || u.Used < 0 {
			r.p.w.fail("S17", r.p.id, r.applied, "memory budget: %s: %d, at most %d", u.Name, u.Used, u.Max)
		}
	}
}

// step runs one step of stage s.
func (r *replica) step(s stage) {
	switch s {
	case stageTurn, stageDeadline:
		r.turn(false)
	case stageOutput:
		r.d.Flush()
	case stageApply:
		r.d.Apply()
		r.checkApplied()
	case stageReceive:
		r.d.Receive()
		r.checkApplied()
	case stageJob:
		r.d.Job()
	case stageQuery:
		r.d.Query(r.p.w.rng.IntN(max(r.d.Queries(), 1)))
	case stageTransfer:
		r.d.Transfer(false)
		r.retryTransfers()
	}
}

// turn runs one iteration of the group's event loop.
func (r *replica) turn(tick bool) {
	events := r.d.TurnDue()
	r.startTurn()
	r.d.Step(tick)
	// A worker steps other groups before it flushes, and anything may happen meanwhile. The lease checks need to know the
	// iteration that produced a message, so schedules with leases always flush at once.
	if w := r.p.w; w.k.Lease > 0 || w.o.Seed%2 == 0 {
		r.d.Flush()
	}
	r.endTurn()
	// A mere tick changes neither the promise nor the log, and Status is costly. A failed node has only an old status.
	if events && r.p.d.Err() == nil {
		st := r.d.Status()
		r.checkPromise(&st)
		r.checkEviction(&st)
	}
	if r.p.d.Err() == nil && r.d.Overlooked() {
		r.p.w.fail("L10", r.p.id, 0, "group %d: a value could be proposed now but waits for the next tick", r.o.g)
	}
}

// retryTransfers keeps the retry timer running while snapshot transfers are in progress.
func (r *replica) retryTransfers() {
	p, runID := r.p, r.p.runID
	if r.retries || r.d.Transfers() == 0 {
		return
	}
	r.retries = true
	p.w.after(time.Duration(inspect.TransferRetry), func() {
		r.retries = false
		if p.runID == runID && p.d != nil && p.d.Err() == nil {
			p.w.note(p.id, r.o.g, "transfer retry", 0, 0, 0)
			r.d.Transfer(true)
			r.retryTransfers()
			p.poke()
		}
	})
}

// checkApplied compares the replica's state with the state that other replicas had at the same slot.
func (r *replica) checkApplied() {
	if r.p.onDisk() && r.p.d.Err() != nil {
		return // the store may have failed halfway through a slot or a restore, and its state is never used again
	}
	if g := r.d.Digest(); g.Applied != r.applied {
		r.o.applied(r.p, r.applied, g)
		r.applied = g.Applied
	}
}

// checkPromise checks that the core's promise is not lower than the promise on its disk (S5).
func (r *replica) checkPromise(st *paxos.Status) {
	if k := r.o.known(r.p.disk); st.Promised < k.promise {
		r.p.w.fail("S5", r.p.id, 0, "the promise in memory, %v, is lower than the promise on disk, %v", st.Promised,
			k.promise)
	}
}

// checkEviction checks that a candidate evicts no value during phase 1, which needs the candidate's own votes (S4).
func (r *replica) checkEviction(st *paxos.Status) {
	candidacy := wire.Ballot(0)
	if st.Role == paxos.Preparing {
		candidacy = st.Ballot
	}
	evicts := st.EvictedBytes > r.evicted && st.Trimmed == r.trimmed // a trim corrects the index's estimate of the bytes
	if candidacy != 0 && candidacy == r.candidacy && evicts {
		r.p.w.fail("S4", r.p.id, st.Applied, "evicts its own votes during phase 1 of ballot %v", st.Ballot)
	}
	r.evicted = st.EvictedBytes
	r.trimmed = st.Trimmed
	r.candidacy = candidacy
}

func groupOf(d inspect.GroupDriver) *engine.Group { return d.Group().(*engine.Group) }
