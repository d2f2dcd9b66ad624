package datadir

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/numbering"
	"github.com/paxbench/paxbench/engine/internal/session"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/offline"
	"github.com/paxbench/paxbench/wire"
)

func (p *refounding) Write() error {
	c := p.newConfig()
	if c.FS != nil { // offline.NewDir stages only real directories
		return p.writeDir(&c)
	}
	stage, err := offline.BeginNewDir(p.c.Dir)
	if err != nil {
		return fmt.Errorf("engine: %w", err)
	}
	defer stage.Close()
	c.Dir = stage.Data()
	if err := p.writeDir(&c); err != nil {
		return err
	}
	if err := stage.Commit(); err != nil {
		return fmt.Errorf("engine: %w", err)
	}
	return nil
}

// CheckFinished returns an error if Write has begun to fill dir, but has not finished.
func CheckFinished(dir string) error {
	if err := offline.CheckFinished(dir); err != nil {
		return fmt.Errorf("engine: %w", err)
	}
	return nil
}

// newConfig returns the settings of the new node that its data directory records.
func (p *refounding) newConfig() Settings {
	c := p.sys.at(p.c.Dir)
	c.Node, c.Cluster, c.Members, c.Mode, c.Quorums = p.Node, p.Cluster, p.c.Members, p.config().Mode, p.Quorums
	c.Auxiliary, c.Groups, c.GroupsFixed = p.Auxiliary, len(p.Groups), p.Fixed > 1
	for _, s := range p.dirs {
		c.StateMachineVersion = max(c.StateMachineVersion, s.version)
	}
	if len(c.Members) == 0 {
		c.Members = map[wire.NodeID]string{p.Node: ""}
	}
	return c
}

// alone reports whether the new cluster has only one member.
func (p *refounding) alone() bool { return len(p.c.Members) <= 1 }

// writeDir writes the new node's files to c.Dir.
func (p *refounding) writeDir(c *Settings) error {
	if err := c.DirFS().MkdirAll(c.SnapDir()); err != nil {
		return fmt.Errorf("engine: make directory: %w", err)
	}
	wc := c.WAL(p.sys.Tuning)
	wc.Bootstrap = true
	log, err := wal.Open(wc)
	if err != nil {
		return err
	}
	uuid := p.sys.Random() | wire.FoundingMin
	if err := errors.Join(p.writeGroups(c, log, uuid), log.Close()); err != nil {
		return err
	}
	if !p.alone() {
		return c.writeOrigin(p.origin(), p.StateMachineName)
	}
	if err := p.copyConfirmed(c); err != nil {
		return err
	}
	// The new UUID serves as the origin too.
	return errors.Join(c.writeOrigin(uuid, p.StateMachineName),
		identity.Create(c.DirFS(), filepath.Join(c.Dir, IdentityFile), uuid, p.sys.Random()|1))
}

// copyConfirmed keeps each group's latest confirmed hash that the new log leads to, so that the first start refuses a build
// that computes another state. The check is skipped if writeLog has replaced a recent value by a no-op, because the log checksum
// then differs.
func (p *refounding) copyConfirmed(c *Settings) error {
	var kept []Confirmed
	for _, g := range p.Groups {
		latest := Confirmed{Slot: g.Snapshot}
		for _, s := range p.dirs {
			for _, x := range s.confirmed {
				if x.Group == g.Group && x.Slot > latest.Slot && x.Slot <= g.Last {
					latest = x
				}
			}
		}
		if latest.Slot > g.Snapshot {
			latest.Diverged = 0 // the operator has chosen this state
			kept = append(kept, latest)
		}
	}
	if len(kept) == 0 {
		return nil
	}
	return WriteConfirmed(c.DirFS(), c.Dir, kept)
}

// writeGroups writes each group's snapshot and log. It writes uuid only for a single-node cluster. A larger cluster
// chooses its UUID when it bootstraps (see PlanRestore).
func (p *refounding) writeGroups(c *Settings, log *wal.Log, uuid uint64) error {
	if err := log.Replay(nil); err != nil {
		return err
	}
	for i := range p.Groups {
		g := &p.Groups[i]
		if c.IsAuxiliary() { // without a promise, it would drop the main nodes' ballots if the data is ahead of the clock
			if err := p.writePromise(log, g.Group, p.jumpTarget(g), 0); err != nil {
				return err
			}
			continue
		}
		if f := p.snapshot(g.Group); f != nil {
			if err := p.writeSnapshot(c, f); err != nil {
				return err
			}
			// The trim record makes the node refuse to start if the snapshot is lost.
			if err := log.Trim(g.Group, g.Snapshot+1); err != nil {
				return err
			}
		}
		var err error
		if p.alone() {
			err = p.writeLog(log, g, uuid)
		} else {
			err = p.writeFirstVote(log, g)
		}
		if err != nil {
			return err
		}
	}
	_, err := log.Sync()
	return err
}

// writeFirstVote writes the log of a member of a larger cluster: a vote for a jump, in the slot after the snapshot. Each
// member votes for its own clock's target, at a ballot of its own. No such vote is chosen, and every promise reports one,
// so the first leader must propose one of them before any command.
//
// The votes must be below every ballot that any member will prepare, or one could displace the chosen value. Their counter
// is therefore 1, which is also a classic ballot in mode fast.
func (p *refounding) writeFirstVote(log *wal.Log, g *api.RefoundedGroup) error {
	target := p.jumpTarget(g)
	if target != 0 {
		jump := batchOf(numbering.Entry(target))
		if err := appendRecord(log, p.record(wire.KindAccept, g.Group, g.Snapshot+1, wire.NewBallot(1, p.Node), jump)); err != nil {
			return err
		}
	}
	return p.writePromise(log, g.Group, target, g.Snapshot)
}

// writePromise writes a member's first promise, with its chosen prefix. The slots jump to target.
func (p *refounding) writePromise(log *wal.Log, g wire.GroupID, target, chosen wire.Slot) error {
	return appendRecord(log, wire.PromiseRecord(p.Cluster, g, p.Node, p.firstPromise(g, target), chosen, nil))
}

// appendRecord appends r, and releases its frame.
func appendRecord(log *wal.Log, r wire.Record) error {
	defer r.Frame.Release()
	_, err := log.Append([]wire.Record{r})
	return err
}

// record returns the record of a value that follows a chosen slot.
func (p *refounding) record(kind wire.Kind, g wire.GroupID, slot wire.Slot, b wire.Ballot, value wire.Batch) wire.Record {
	m := wire.Message{Kind: kind, Group: g, From: p.Node, Ballot: b, Slot: slot, Chosen: slot - 1, Value: value}
	return wire.Record{Kind: kind, Group: g, Ballot: b, Slot: slot, Chosen: slot - 1, Frame: m.Encode(p.Cluster)}
}

// writeSnapshot copies the snapshot f to the new directory, replacing its membership with the new cluster's.
//
// For a single-node cluster, the snapshot keeps the old cluster UUID and the client sessions, because replaying the old
// log needs them. An entry at the end of that log then replaces the UUID and closes the sessions. The members of a larger
// cluster start without a log, so their snapshots must contain neither.
func (p *refounding) writeSnapshot(c *Settings, f *snapshot.File) error {
	file, err := f.Open()
	if err != nil {
		return err
	}
	defer file.Close()
	body := bufio.NewReaderSize(file, 1<<16)
	_, uuid, version, err := apply.ReadMembers(body)
	if err != nil {
		return err
	}
	c.StateMachineVersion = max(c.StateMachineVersion, version) // for writeOrigin
	m := f.Meta
	m.Cluster = c.Cluster
	if !p.alone() {
		uuid, m.Ballot = apply.UUID{}, 0
	}
	_, _, err = snapshot.Write(c.SnapshotFS, c.SnapDir(), m, func(w io.Writer) error {
		if _, err := w.Write(apply.AppendMembers(nil, c.Paxos(m.Group).Founding(), uuid, version)); err != nil {
			return err
		}
		if !p.alone() {
			if err := copySessions(w, body, false); err != nil {
				return err
			}
		}
		for _, s := range p.dirs {
			if sm := s.stores[f]; sm != nil {
				if err := copySessions(w, body, true); err != nil {
					return err
				}
				return writeState(w, sm) // a checkpoint ends after its sessions
			}
		}
		_, err := io.Copy(w, body)
		return err
	})
	return err
}

func writeState(w io.Writer, sm api.StateMachine) error {
	state, err := sm.Snapshot()
	if err != nil {
		return err
	}
	defer state.Release()
	_, err = state.WriteTo(w)
	return err
}

// copySessions reads a session table from r and writes it to w, without its sessions unless keep is set.
func copySessions(w io.Writer, r io.Reader, keep bool) error {
	table, err := session.Decode(r, session.Limits{})
	if err != nil {
		return err
	}
	defer table.Release()
	if !keep {
		empty := session.New(session.Limits{})
		empty.Commands, empty.Time = table.Commands, table.Time
		table = empty
	}
	view := table.View()
	defer view.Release()
	return view.Encode(w)
}

// refoundBytes is the amount of log written between syncs.
const refoundBytes = 4 << 20

// writeLog appends the slots after the group's snapshot as chosen values, followed by the new cluster UUID and
// the jump. The caller must sync the log.
func (p *refounding) writeLog(log *wal.Log, g *api.RefoundedGroup, number uint64) error {
	var recs []wire.Record
	size := 0
	flush := func() error {
		defer func() {
			for _, r := range recs {
				r.Frame.Release()
			}
			recs, size = recs[:0], 0
		}()
		_, err := log.Append(recs)
		return err
	}
	target := p.jumpTarget(g)
	top := p.firstPromise(g.Group, target)
	learn := func(slot wire.Slot, b wire.Ballot, value wire.Batch) error {
		rec := p.record(wire.KindLearn, g.Group, slot, b, value)
		recs = append(recs, rec)
		if size += rec.Frame.Len(); size < refoundBytes {
			return nil
		}
		if err := flush(); err != nil {
			return err
		}
		_, err := log.Sync()
		return err
	}
	noop := emptyBatch()
	err := paxos.Salvage(p.config(), g.Snapshot+1, p.states(g.Group), func(slot wire.Slot, v paxos.Salvaged) error {
		// Slots without a vote, the old membership changes and the jump of an earlier recovery become no-ops.
		if v.Ballot == 0 || v.Value.IsMembers() || numbering.Target(v.Value) != 0 {
			return learn(slot, top, noop)
		}
		return learn(slot, v.Ballot, v.Value)
	})
	if err != nil {
		return err
	}
	uuid := wire.Directive{Kind: wire.DirectiveUUID, Value: number, Arg: uint8(wire.FoundingAnew)}
	last := g.Last + 1
	if err := learn(last, top, batchOf(uuid)); err != nil {
		return err
	}
	if target != 0 {
		last++
		if err := learn(last, top, batchOf(numbering.Entry(target))); err != nil {
			return err
		}
	}
	recs = append(recs, wire.PromiseRecord(p.Cluster, g.Group, p.Node, top, last, nil))
	return flush()
}

// batchOf returns a value that holds only d.
func batchOf(d wire.Directive) wire.Batch {
	blk := d.Append(nil)
	enc := make([]byte, wire.BatchHeaderSize, wire.BatchHeaderSize+len(blk))
	wire.PutBatchHeader(enc, wire.BatchBlocks, wire.CompressNone, 1, 0, len(blk), len(blk))
	value, err := wire.ParseBatch(append(enc, blk...))
	if err != nil {
		panic("BUG: engine: " + err.Error())
	}
	return value
}

// refoundedAs returns the new cluster UUID if v is the value with which writeLog sets it, and otherwise 0.
func refoundedAs(v wire.Batch) uint64 {
	if v.BlockCount() == 1 && !v.Compressed() {
		it := v.Blocks()
		blk, _ := it.Next()
		if uuid, step := blk.Founding(); step == wire.FoundingAnew {
			return uuid
		}
	}
	return 0
}

func emptyBatch() wire.Batch {
	b, err := wire.ParseBatch(wire.AppendNoop(nil))
	if err != nil {
		panic("BUG: engine: " + err.Error())
	}
	return b
}
