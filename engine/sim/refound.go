package sim

import (
	"errors"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/internal/numbering"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/wire"
)

// This file simulates disasters (Knobs.Disasters). All nodes stop, and the operator recovers some of their directories,
// or a backup, as a new cluster. The schedule continues with that cluster, which new nodes then join.

// disaster replaces the cluster with a recovered one, and runs another fault phase. If the recovery is refused, the old
// cluster carries on instead.
func (w *world) disaster() {
	w.note(0, 0, "disaster", 0, 0, 0)
	for _, p := range w.procs {
		p.crash(w.chance(4))
		p.restartLater()
	}
	var survivors []*proc
	for _, i := range w.rng.Perm(len(w.procs))[:1+w.rng.IntN(len(w.procs))] {
		p := w.procs[i]
		p.disk.clearFaults()
		survivors = append(survivors, p)
	}
	backup, k := w.chance(2), w.k
	k.Nodes, k.Quorums, k.Auxiliary, k.Learn = 1, paxos.Quorums{}, nil, paxos.LearnOne
	if backup && w.chance(2) {
		k.Nodes = 3
	}
	k.Standing, k.Upgrade, k.MissedJoin, k.Changes = true, false, false, k.Mode == paxos.ModeMulti
	k.Most, k.IDs, k.ReplicaFirst = k.Nodes+3, nil, k.Changes && w.chance(3)
	for id := range wire.NodeID(k.Most) {
		k.IDs = append(k.IDs, id+1)
	}
	k.grows = k.grows && !k.ReplicaFirst
	k.pickOrder(w.o.Seed)

	jumps := w.chance(2) // releases up to v0.9.0 wrote no jump
	var disks []*disk
	members, complete := map[wire.NodeID]string{}, false
	for _, id := range k.IDs[:k.Nodes] {
		members[id] = initialAddr(id)
	}
	for _, id := range k.IDs[:k.Nodes] {
		d := newDisk(w, id)
		plan, err := w.planRecovery(d, survivors, backup, jumps, members)
		if err != nil {
			w.counts["recoveries refused"]++
			if !backup && !slices.ContainsFunc(survivors, (*proc).doubtful) {
				w.fail("S15", 0, 0, "intact directories cannot be recovered: %v", err)
			}
			return
		}
		if err := errors.Join(plan.Write(), plan.Close()); err != nil {
			w.fail("S15", id, 0, "the recovery fails: %v", err)
		}
		if len(plan.Groups) != k.Groups {
			return // a group has no data yet, and the simulator cannot change the number of groups
		}
		// The plan assumes the default Alpha, so it may misjudge which of the simulator's changes took effect.
		complete = !backup && plan.Missing == "" && !w.votersChanged && !slices.ContainsFunc(survivors, (*proc).doubtful)
		disks = append(disks, d)
	}
	w.counts[map[bool]string{false: "clusters refounded", true: "clusters restored"}[backup]]++
	if d := disks[0]; k.Nodes == 1 && w.chance(4) { // ba983e5 wrote neither file
		must(errors.Join(d.mem.Remove(d.root+"/standing"), d.mem.Remove(d.root+"/descriptor")))
		if k.Versions {
			w.build = max(w.build, 1) // build 0 holds the upgrade, which is refused below the lowest level
		}
	}

	w.linearizable()
	w.close()
	old := w.oracles
	*w = world{o: w.o, k: k, rng: w.rng, now: w.now, events: w.events, hash: w.hash, counts: w.counts, pairs: w.pairs,
		oldUUIDs: slices.Concat(w.oldUUIDs, old[0].model.uuids), generation: w.generation + 1,
		build: w.build, reached: w.build}
	w.populate()
	for i, p := range w.procs {
		p.disk, disks[i].copied, p.awaitsPeers = disks[i], false, k.Nodes > 1
	}
	for i, o := range w.oracles {
		o.inherit(old[i], complete)
	}
	w.start()
	w.chaos()
}

func must(err error) {
	if err != nil {
		panic("BUG: sim: " + err.Error())
	}
}

// doubtful reports whether the node's directory may be damaged, an older copy, or empty for some group.
func (p *proc) doubtful() bool {
	return p.hasDamage() || p.lossState.olderCopy ||
		slices.ContainsFunc(p.disk.known, func(k durable) bool { return k.highest() == 0 })
}

// planRecovery plans to write a new directory to disk d. It reads the survivors' directories, or takes the first
// survivor's snapshots for a backup.
func (w *world) planRecovery(d *disk, survivors []*proc, backup, jumps bool, members map[wire.NodeID]string) (
	*engine.Refounding, error) {
	d.copied = true // the oracle of the old cluster must not see the writes
	must(d.mem.MkdirAll(d.root))
	// The trailing slash distinguishes the new directory from the old one of the same node.
	c := engine.RefoundConfig{Dir: d.root + "/", Node: d.id}
	files := func(path string) *diskFS {
		on := d
		for _, p := range survivors {
			if path != c.Dir && strings.HasPrefix(path+"/", p.disk.root+"/") {
				on = p.disk
			}
		}
		return &diskFS{FS: on.mem, d: on, calm: true}
	}
	sys := datadir.System{
		Files:  func(dir string) (wal.FS, snapshot.FS) { return files(dir), snapFS{files(dir)} },
		Random: w.rng.Uint64, Tuning: wal.Config{SegmentBytes: w.k.SegmentBytes, Foreground: true, Salt: w.rng.Uint64},
	}
	if jumps {
		sys.Jump = w.jumpTarget
	}
	if !backup {
		for _, p := range survivors {
			c.From = append(c.From, p.disk.root)
		}
		c.NewStore = func(g wire.GroupID) engine.DiskStateMachine {
			return oldStore{&store{machine: &observed{KV: kv.New(), versioned: w.k.Versions}, g: g}, files}
		}
		return sys.PlanRefounding(c)
	}
	backups, names := make([]engine.Backup, w.k.Groups), make([]string, w.k.Groups)
	for i, o := range w.oracles {
		backups[i] = engine.Backup{Cluster: clusterID, Group: o.g, Groups: w.k.Groups, Node: survivors[0].id,
			Mode: w.k.Mode.String(), Founders: w.k.IDs[:w.k.Nodes]}
		dir := survivors[0].disk.snap
		if f, err := snapshot.Latest(snapFS{files(dir)}, dir, clusterID, o.g); err == nil {
			backups[i].Slot, names[i] = f.Meta.Slot, f.Path
		}
	}
	c.Members = members
	return sys.PlanRestore(c, backups, names)
}

// oldStore is the store of any survivor.
type oldStore struct {
	*store
	files func(path string) *diskFS
}

func (s oldStore) Open(dir string) (string, error) {
	s.fs = s.files(dir)
	return s.store.Open(dir)
}

// inherit gives the oracle of a recovered cluster the slots that it starts with: the old cluster's up to the snapshot,
// and then those in the new log. If the recovery claimed to be complete, no chosen command may be missing (S6).
func (o *oracle) inherit(old *oracle, complete bool) {
	add := func(e applied) {
		if e.value != nil {
			v, err := wire.ParseBatch(e.value)
			must(err)
			o.prefix++
			hash := hashBytes(e.value)
			*o.slot(o.prefix) = slotTruth{chosen: true, hash: hash, ballot: 1}
			o.model.apply(o.w, o.prefix, v)
			o.jumps[hash] = numbering.Target(v)
			o.skipJumped()
		}
		if e.restored {
			o.model.restored()
		}
	}
	d := o.w.procs[0].disk
	snap := o.snapshotIn(d.mem, d)
	for _, e := range old.model.log[:snap] {
		add(e)
	}
	for _, p := range o.w.procs {
		o.known(p.disk).snap = snap
	}
	if o.w.k.Nodes > 1 && snap > 0 {
		o.model.restored()
	}
	_, err := wal.InspectFS(d.mem, d.wal, func(e *wal.Entry) error {
		if r := &e.Record; r.Group == o.g && r.Kind == wire.KindLearn {
			add(applied{value: wire.TrustedValue(r.Frame).Bytes()})
		}
		return nil
	})
	must(err)
	o.inherited = o.prefix
	for s := snap + 1; complete && s <= old.prefix; s++ {
		was := old.slots[s].hash
		dropped := old.changes[was] != nil || old.jumps[was] != 0 || old.slots[s].skipped
		if !dropped && (s > o.prefix || o.slots[s].hash != was) {
			o.w.fail("S6", 0, s, "the recovery reports that nothing is missing, but lost the slot: %s", old.ballotsOf(s))
		}
	}
}
