package sim

import (
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// This file measures the simulator's coverage, by counting how often each fault occurs while each engine feature is in
// use. A fault counts only if it takes effect. A pair of a fault and a feature that never occurs is a blind spot.

// feature is a bit set of engine features, such as leases or auxiliary nodes.
type feature uint32

const (
	modeMulti feature = 1 << iota
	modeBasic
	modeFast
	flexibleQuorums
	manyLearners
	auxiliaries
	leaseHeld
	severalGroups
	quiescent
	preferredLeader
	compression
	changeUnderWay
	votersChanged
	readReplica
	promotion
	gapsInIDs
	mixedBuilds
	relaxedFsync
	evictedValues
	snapshotTransfer
	recoveringNode
	diskStore
	forwarding
	leaderJob
	refounded
)

// features holds the heading and the meaning of each feature, in the order of the constants.
var features = [...]struct{ heading, meaning string }{
	{"multi", "mode multi"},
	{"basic", "mode basic"},
	{"fast", "mode fast"},
	{"quorums", "flexible quorums"},
	{"learn", "more than one learner"},
	{"aux", "auxiliary nodes"},
	{"lease", "a lease is held"},
	{"groups", "several groups"},
	{"quiesce", "a group is quiescent"},
	{"prefer", "a preferred leader is set"},
	{"compr", "compressed batches"},
	{"change", "a membership change is in progress"},
	{"changed", "the voters are not the initial ones"},
	{"replica", "there is a read replica"},
	{"promote", "a read replica is being promoted or has been"},
	{"id gaps", "member IDs are not consecutive"},
	{"upgrade", "a node runs the last release"},
	{"no sync", "fsync policy interval or never"},
	{"evicted", "values are evicted from memory"},
	{"snap", "a snapshot is being sent"},
	{"recover", "a node is recovering"},
	{"store", "a state machine stores its own state"},
	{"forward", "followers forward commands"},
	{"job", "a leader runs a job"},
	{"refound", "the cluster was recovered as a new one"},
}

// fixedMembers is the set of features that rule out membership changes.
const fixedMembers = modeBasic | modeFast | manyLearners | auxiliaries

// faultRow is one row of the coverage table. It holds a fault's counter name, and the features with which that fault is
// not expected to occur.
type faultRow struct {
	name       string
	refused    feature // features with which the engine refuses the operation
	unsurvived feature // features with which, according to docs/reference/faults.md, the fault is not survived
}

// faultRows lists every name that is passed to world.injected.
var faultRows = []faultRow{
	{name: "frames lost"},
	{name: "frames repeated"},
	{name: "frames held back"},
	{name: "frames damaged"},
	{name: "frames replayed late"},
	{name: "senseless frames"},
	{name: "partitions"},
	{name: "partial connectivity at the end"},
	{name: "clogged links"},
	{name: "leaders cut off from clients"},
	{name: "false reports of a death"},
	{name: "pauses"},
	{name: "leaders paused"},
	{name: "slow machines"},
	{name: "clock jumps"},
	{name: "hung state machines"},
	{name: "state machines hung for ever"},
	{name: "crashes"},
	{name: "crashes inside a file operation"},
	{name: "orderly stops"},
	{name: "long absences"},
	{name: "restarts of all followers"},
	{name: "nodes lost for ever"},
	{name: "power losses"},
	{name: "power losses of all", unsurvived: relaxedFsync},
	{name: "failed syncs"},
	{name: "full disks"},
	{name: "missing file descriptors"},
	{name: "interrupted preallocations"},
	{name: "failed writes of snapshots"},
	{name: "disk stalls"},
	{name: "disks stalled for ever"},
	{name: "emptied directories refused"},
	{name: "starts on a damaged log"},
	{name: "starts on a damaged snapshot"},
	// Unless every write is synced, the log cannot distinguish damage from a write that a power loss cut short.
	{name: "logs damaged at the end", unsurvived: relaxedFsync},
	{name: "sectors decayed under a running node", unsurvived: relaxedFsync},
	{name: "directories emptied for good"},
	{name: "directories founded again by mistake"},
	{name: "directories rolled back"},
	{name: "directories replaced by a copy"},
	{name: "nodes of other clusters met"},
	{name: "copies of directories started"},
	{name: "leadership transfers", refused: modeBasic | modeFast | changeUnderWay},
	{name: "changes of members", refused: fixedMembers},
	{name: "members that moved", refused: fixedMembers},
}

// faultNames returns the names in faultRows.
func faultNames() (names []string) {
	for _, row := range faultRows {
		names = append(names, row.name)
	}
	return names
}

// Pairs counts how often each fault took effect while each feature was in use. The zero value has no counts.
type Pairs struct{ rows [][len(features)]int }

func (p *Pairs) row(i int) *[len(features)]int {
	if p.rows == nil {
		p.rows = make([][len(features)]int, len(faultRows))
	}
	return &p.rows[i]
}

// Add adds the counts in o to p.
func (p *Pairs) Add(o Pairs) {
	for i := range o.rows {
		for j, n := range o.rows[i] {
			p.row(i)[j] += n
		}
	}
}

// emptyCell marks a combination of a fault and a feature that should have occurred but never did.
const emptyCell = "EMPTY"

func (p *Pairs) cell(fault, column int) string {
	switch row, n := faultRows[fault], p.row(fault)[column]; {
	case n >= 1_000_000:
		return fmt.Sprintf("%dM", n/1_000_000)
	case n >= 10_000:
		return fmt.Sprintf("%dk", n/1000)
	case n > 0:
		return fmt.Sprint(n)
	case row.refused>>column&1 == 1:
		return "refused"
	case row.unsurvived>>column&1 == 1:
		return "unsafe"
	}
	return emptyCell
}

// Empty lists the combinations of a fault and a feature that never occurred, although the engine supports them.
func (p Pairs) Empty() (pairs []string) {
	for i, row := range faultRows {
		for j, f := range features {
			if p.cell(i, j) == emptyCell {
				pairs = append(pairs, row.name+" x "+f.heading)
			}
		}
	}
	return pairs
}

// String formats the counts as a table with a row for each fault, split into two parts to fit a terminal.
func (p Pairs) String() string {
	const perPart = (len(features) + 1) / 2
	var b strings.Builder
	b.WriteString("how often each fault took effect while a feature was in use:\n")
	for first := 0; first < len(features); first += perPart {
		part := features[first:min(first+perPart, len(features))]
		fmt.Fprintf(&b, "\n%-36s", "")
		for _, f := range part {
			fmt.Fprintf(&b, "%8s", f.heading)
		}
		for i, row := range faultRows {
			fmt.Fprintf(&b, "\n%-36s", row.name)
			for j := range part {
				fmt.Fprintf(&b, "%8s", p.cell(i, first+j))
			}
		}
		b.WriteString("\n\n")
		for _, f := range part {
			fmt.Fprintf(&b, "  %-8s %s\n", f.heading, f.meaning)
		}
	}
	fmt.Fprintf(&b, "\nrefused: the engine refuses this by design. unsafe: not survived, see "+
		"docs/reference/faults.md.\n%d of %d pairs never occurred (%s)",
		len(p.Empty()), len(faultRows)*len(features), emptyCell)
	return b.String()
}

// injected counts a fault that has taken effect, together with the features that are in use.
func (w *world) injected(name string) {
	i := slices.IndexFunc(faultRows, func(row faultRow) bool { return row.name == name })
	if i < 0 {
		panic("BUG: sim: faultRows lacks " + name)
	}
	w.counts[name]++
	if w.now >= w.sampledAt+int64(samplePeriod) {
		w.sampleFeatures()
	}
	row := w.pairs.row(i)
	for set := uint32(w.features); set != 0; set &= set - 1 {
		row[bits.TrailingZeros32(set)]++
	}
}

// samplePeriod is how long the simulator reuses its record of which features are in use. Faults such as lost frames are
// too frequent to recompute it for each one.
const samplePeriod = 10 * time.Millisecond

// sampleFeatures records which features are in use. Call it before a fault that may change that, such as a crash.
func (w *world) sampleFeatures() {
	k := &w.k
	w.features, w.sampledAt = 0, w.now
	use := func(f feature, on bool) {
		if on {
			w.features |= f
		}
	}
	use(modeMulti, k.Mode == paxos.ModeMulti)
	use(modeBasic, k.Mode == paxos.ModeBasic)
	use(modeFast, k.Mode == paxos.ModeFast)
	use(flexibleQuorums, k.Quorums != paxos.Quorums{})
	use(manyLearners, k.Learn != paxos.LearnOne)
	use(auxiliaries, len(k.Auxiliary) > 0)
	use(severalGroups, k.Groups > 1)
	use(preferredLeader, w.preferred() != 0)
	use(compression, k.Compress)
	use(mixedBuilds, w.upgrading())
	use(relaxedFsync, w.relaxed())
	use(forwarding, k.Mode == paxos.ModeMulti && (k.Forward || k.Callers > 0))
	use(refounded, w.generation > 0)
	for _, o := range w.oracles {
		m := o.newest()
		use(changeUnderWay, o.changing())
		use(votersChanged, !slices.EqualFunc(m.Members, o.configs[0].Members,
			func(a, b wire.Member) bool { return a.Node == b.Node }))
		use(readReplica, len(m.ReadReplicas) > 0)
		use(promotion, o.promoted || slices.ContainsFunc(o.requests, func(q *request) bool { return q.Promote != 0 }))
		use(gapsInIDs, int(m.Last) > len(m.Members)+len(m.ReadReplicas) && k.hasGaps())
	}
	for _, p := range w.procs {
		if p.d == nil {
			continue
		}
		use(diskStore, p.onDisk())
		use(recoveringNode, p.lossState.recovering != 0)
		for g, r := range p.reps {
			if r.d == nil {
				continue
			}
			_, holds := p.holdsLease(g)
			use(leaseHeld, holds)
			use(leaderJob, r.working)
			use(quiescent, r.d.Rests())
			use(evictedValues, r.evicted > 0)
			use(snapshotTransfer, r.d.Transfers() > 0)
		}
	}
}
