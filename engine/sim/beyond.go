package sim

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// This file implements Options.Beyond, in which more disks lose acknowledged records than the cluster can recover. The
// cluster must then halt instead of carrying on (docs/reference/faults.md F24, F25):
//
//   - All safety properties still hold. For example, no chosen slot is overwritten with a no-op.
//   - Each node that lost data either stays in recovery or refuses to start, with an error that names the file and
//     offset or the remedy.
//   - Nothing new is chosen while too many nodes are affected.

// disaster is a kind of data loss that the cluster cannot survive.
type disaster struct {
	name string
	all  bool // whether all nodes are damaged, rather than just enough to leave no intact quorum
	do   func(w *world, hit []*proc)
}

var disasters = []disaster{
	{"the ends of all logs damaged", true, (*world).damageEnds},
	{"a quorum's logs damaged", false, func(w *world, hit []*proc) {
		for _, p := range hit {
			w.damageRecord(p, func(all []record) int { return w.rng.IntN(len(all)) })
		}
	}},
	{"a quorum's directories emptied", false, func(w *world, hit []*proc) {
		for _, p := range hit {
			p.empty(w.chance(2))
		}
	}},
	{"logs exchanged", false, (*world).exchange},
	{"the same slot damaged on all", true, (*world).damageSlot},
	{"other slots damaged on each", true, func(w *world, hit []*proc) {
		for i, p := range hit {
			w.damageRecord(p, func(all []record) int { return len(all) * (i + 1) / (len(hit) + 1) })
		}
	}},
}

// record describes one log record: its position on disk, its kind and its slot.
type record struct {
	file   string
	offset int64
	length int
	kind   wire.Kind
	group  wire.GroupID
	slot   wire.Slot
}

// records lists the records in p's log.
func (w *world) records(p *proc) (all []record) {
	_, err := wal.InspectFS(p.disk.mem, p.disk.wal, func(e *wal.Entry) error {
		r := &e.Record
		all = append(all, record{filepath.Join(p.disk.wal, filepath.Base(e.File)), e.Offset, r.Frame.Len(), r.Kind,
			r.Group, r.Slot})
		return nil
	})
	if err != nil {
		w.fail("S15", p.id, 0, "the log is unreadable before any damage was injected: %v", err)
	}
	return all
}

// damageRecord flips a bit in one log record of a stopped node.
func (w *world) damageRecord(p *proc, which func(all []record) int) {
	if all := w.records(p); len(all) > 0 {
		w.flip(p, all[which(all)])
	}
}

func (w *world) flip(p *proc, r record) {
	at, bit := r.offset+w.rng.Int64N(int64(r.length)), w.rng.IntN(8)
	p.disk.mem.Corrupt(r.file, func(b []byte) []byte { b[at] ^= 1 << bit; return b })
}

func (w *world) damageEnds(hit []*proc) {
	for _, p := range hit {
		w.damageRecord(p, func(all []record) int { return len(all) - 1 })
	}
}

// damageSlot picks a slot that appears in every log and damages all of its records on every node (F25).
func (w *world) damageSlot(hit []*proc) {
	type place struct {
		group wire.GroupID
		slot  wire.Slot
	}
	logs, in := make([][]record, len(hit)), map[place]int{}
	var common []place
	for i, p := range hit {
		logs[i] = w.records(p)
		seen := map[place]bool{}
		for _, r := range logs[i] {
			at := place{r.group, r.slot}
			if r.slot == 0 || r.kind == wire.KindRecTrim || seen[at] {
				continue
			}
			seen[at] = true
			if in[at]++; in[at] == len(hit) {
				common = append(common, at)
			}
		}
	}
	if len(common) == 0 { // no slot is in every log, so damage the last records instead
		w.damageEnds(hit)
		return
	}
	at := common[w.rng.IntN(len(common))]
	for i, p := range hit {
		for _, r := range logs[i] {
			if (place{r.group, r.slot}) == at && r.kind != wire.KindRecTrim {
				w.flip(p, r)
			}
		}
	}
}

// exchange rotates the logs of the given nodes, so that each node gets the log of the next one.
func (w *world) exchange(hit []*proc) {
	logs := make([]map[string][]byte, len(hit))
	for i, p := range hit {
		logs[i] = map[string][]byte{}
		for _, name := range w.list(p, p.disk.wal) {
			content, err := vfs.ReadFile(p.disk.mem, filepath.Join(p.disk.wal, name))
			if err == nil { // Skip unreadable files; the node does not need them.
				logs[i][name] = content
			}
		}
	}
	for i, p := range hit {
		p.empty(false)
		for name, content := range logs[(i+1)%len(hit)] {
			p.disk.mem.WriteFile(filepath.Join(p.disk.wal, name), content)
		}
	}
}

// beyond runs the last phase of a schedule when Options.Beyond is set. It destroys more data than the cluster can
// recover, and checks that the cluster stops choosing values.
func (w *world) beyond() {
	w.stabilize()
	kind := disasters[w.rng.IntN(len(disasters))]
	hit := w.procs
	if !kind.all {
		order := w.rng.Perm(len(w.procs))
		hit = nil
		for _, i := range order[:w.k.Nodes-w.majority()+1+w.rng.IntN(w.majority())] {
			hit = append(hit, w.procs[i])
		}
	}
	w.counts["beyond: "+kind.name]++
	w.note(0, 0, kind.name, uint64(len(hit)), 0, 0)
	for _, p := range hit {
		p.crash(w.chance(2))
	}
	kind.do(w, hit)
	w.unsurvivable = true
	for _, p := range hit {
		p.markDataLoss()
		p.rejoin, p.staysDown = false, false
		p.restartLater()
	}
	// Wait until in-flight messages have arrived and any leader without a quorum has resigned.
	w.runUntil(max(w.net.last, w.now+int64(2*time.Second+3*w.timeout())), nil)
	if w.healthy() >= w.majority() {
		w.counts["beyond: survived"]++ // a majority can still vote despite the damage
		return
	}
	before := w.prefixes()
	w.runUntil(w.now+int64(2*time.Second), nil)
	if after := w.prefixes(); after != before {
		w.fail("S15", 0, 0, "only %d of %d nodes have intact logs, but slots are still being chosen: %s", w.healthy(),
			w.k.Nodes, w.roles())
	}
	w.counts["beyond: halted"]++
	for _, p := range hit {
		w.checkLossReported(p)
	}
}

// prefixes returns the number of slots that have been chosen without a gap, summed over all groups.
func (w *world) prefixes() (n wire.Slot) {
	for _, o := range w.oracles {
		n += o.prefix
	}
	return n
}

// stabilize stops the faults and waits until every node is up and able to vote.
func (w *world) stabilize() {
	w.note(0, 0, "the faults end", 0, 0, 0)
	w.nemesis.over = true
	w.net.calm = true
	w.net.heal()
	for _, p := range w.procs {
		p.clearFaults()
		p.resume()
		if p.lossState.lostData && p.lossState.recovering == 0 && p.d != nil {
			p.crash(false) // restart the node so that it detects its damaged sector
			p.restartLater()
		} else if p.d == nil {
			p.start(false)
		}
		p.poke()
	}
	w.runUntil(max(w.net.last, w.now+int64(100*time.Millisecond)), nil)
	w.runUntil(w.now+int64(time.Minute), func() bool {
		return !slices.ContainsFunc(w.procs, func(p *proc) bool { return p.lossState.lostData }) && w.allUp()
	})
	w.awaitRecovery()
	w.runUntil(w.now+int64(w.between(0, time.Second)), nil)
}

func (w *world) majority() int { return w.k.Nodes/2 + 1 }

// healthy returns the number of nodes that are up and allowed to vote.
func (w *world) healthy() (n int) {
	for _, p := range w.procs {
		if p.d != nil && p.lossState.recovering == 0 && !p.lossState.lostData {
			n++
		}
	}
	return n
}

// checkLossReported checks that a node that lost data reports the loss, either by refusing to start or through its
// status. The text of a refusal is checked separately, by refusedBeyond.
func (w *world) checkLossReported(p *proc) {
	switch {
	case !p.lossState.lostData:
	case p.d == nil && p.staysDown:
		w.counts["beyond: nodes refused"]++
	case p.d == nil:
		w.fail("S15", p.id, 0, "is down although it did not refuse to start")
	default:
		for _, r := range p.reps {
			if why := r.d.Status().Suspect; why == "" {
				w.fail("S15", p.id, 0, "has lost promises, but group %d does not report that it is recovering", r.o.g)
			}
		}
		w.counts["beyond: nodes suspect"]++
	}
}

// refusedBeyond checks the error of a node that refused to start after the cluster lost more data than it can recover.
// Half of the time, it then arranges for the node to restart with the Rejoin option. The node must still not vote,
// because there is no intact majority to recover from.
func (p *proc) refusedBeyond(err error) {
	if p.d == nil && !isRefusal(err) {
		p.w.fail("S15", p.id, 0, "failed to start with an unexpected type of error: %v", err)
	}
	var corrupt *wal.CorruptError
	text := err.Error()
	foreign := errors.As(err, new(*wal.IdentityError)) && strings.Contains(text, "not of node")
	if errors.As(err, &corrupt) && !(strings.Contains(text, corrupt.File) && strings.Contains(text, "offset")) {
		p.w.fail("S15", p.id, 0, "refused to start, but the error does not name the file and offset: %v", err)
	}
	p.w.counts["beyond: refusals"]++
	p.disk.mem.Reboot()
	p.rejoin = !foreign && p.w.chance(2)
	p.staysDown = !p.rejoin
}
